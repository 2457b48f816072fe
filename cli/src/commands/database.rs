//! `weir nb` and `weir sb`: inspect, back up and restore a database.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use k8s_openapi::api::core::v1::Pod;
use ovsdb::unixctl::ClusterStatus;
use serde_json::Value;

use crate::cluster::database::{CONTAINER, Database, storage};
use crate::cluster::wait::Wait;
use crate::cluster::{Cluster, Container, MetaExt, PodExt};
use crate::util::output::print;

const STORAGE_STATUS: &str = "ovsdb-server/get-db-storage-status";

/// What to do with a database.
#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    /// Show the Raft cluster as its leader sees it
    Status,
    /// Check the database on every member; exits with 1 if one has a problem
    Dbstatus,
    /// Remove a server from the Raft cluster; if it is still a listed member, it joins again
    Kick {
        /// The server's ID, as `status` shows it
        server: String,
    },
    /// Save a snapshot
    Backup {
        /// The file to create [default: a name with the current time]
        file: Option<PathBuf>,
    },
    /// Restore a snapshot, or without FILE rebuild a cluster that has lost its majority
    Restore {
        /// A snapshot from `backup`, or a database file
        file: Option<PathBuf>,
        /// Rebuild from this node's copy [default: the one with the longest log]
        #[arg(long, value_name = "NODE", conflicts_with = "file")]
        from: Option<String>,
    },
}

pub(crate) fn run(cluster: &Cluster, database: Database, action: &Action) -> Result<ExitCode> {
    if !matches!(action, Action::Backup { .. } | Action::Restore { file: Some(_), .. }) {
        let storage = storage(cluster)?;
        ensure!(
            storage.as_deref() != Some("external"),
            "the databases run outside this cluster; `weir status` shows whether they answer"
        );
        ensure!(
            storage.is_none() || !matches!(action, Action::Restore { .. }),
            "a volume holds the only copy; give a FILE to restore"
        );
    }
    match action {
        Action::Status => status(cluster, database)?,
        Action::Dbstatus => return dbstatus(cluster, database),
        Action::Kick { server } => {
            print(&database.control(
                cluster,
                &database.leader(cluster)?,
                &["cluster/kick", database.name, server],
            )?)?;
        }
        Action::Backup { file } => backup(cluster, database, file.as_deref())?,
        Action::Restore { file: Some(file), .. } => {
            let data = std::fs::read(file).with_context(|| format!("failed to read {}", file.display()))?;
            let restore = ["/kube-ovn/weir-central", "restore", database.short];
            std::io::stdout().write_all(&cluster.run_in(&database.leader(cluster)?, &restore, &data)?)?;
        }
        Action::Restore { file: None, from } => rebuild(cluster, database, from.as_deref())?,
    }
    Ok(ExitCode::SUCCESS)
}

fn status(cluster: &Cluster, database: Database) -> Result<()> {
    let leader = database.leader(cluster)?;
    let storage = database.control(cluster, &leader, &[STORAGE_STATUS, database.name])?;
    let raft = match database.control(cluster, &leader, &["cluster/status", database.name]) {
        Err(error) if error.to_string().contains("not a valid command") => {
            format!("Name: {}\nStandalone in pod {}\n", database.name, leader.pod)
        }
        raft => raft?,
    };
    Ok(print(&format!("{raft}{storage}"))?)
}

fn dbstatus(cluster: &Cluster, database: Database) -> Result<ExitCode> {
    let pods = cluster.pods("app=ovn-central")?;
    ensure!(!pods.is_empty(), "namespace {} has no ovn-central pod", cluster.namespace());
    let mut code = ExitCode::SUCCESS;
    for pod in &pods {
        let member = Container::of(pod, CONTAINER);
        let ready = cluster.run_in(&member, &["/kube-ovn/weir-central", "probe"], b"");
        let state = ready.and_then(|_| database.control(cluster, &member, &[STORAGE_STATUS, database.name]));
        let state = state.unwrap_or_else(|error| error.to_string());
        if state.trim() != "status: ok" {
            code = ExitCode::FAILURE;
        }
        let state = state.trim_start_matches("kubectl exec failed: ").lines().next().unwrap_or_default();
        print(&format!("{} on {}: {state}\n", member.pod, pod.node_name()))?;
    }
    Ok(code)
}

fn backup(cluster: &Cluster, database: Database, file: Option<&Path>) -> Result<()> {
    let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
    let file = file.map_or_else(|| format!("ovn{}_db.{time}.backup", database.short).into(), Path::to_owned);
    let data = cluster.run_in(
        &database.leader(cluster)?,
        &["/kube-ovn/weir-central", "backup", database.short],
        b"",
    )?;
    let written = std::fs::File::create_new(&file).and_then(|mut file| file.write_all(&data));
    written.with_context(|| format!("failed to create {}", file.display()))?;
    Ok(print(&format!("saved {} to {}\n", database.name, file.display()))?)
}

/// Records one member's file as the valid copy. That member starts a new cluster, and the others join it.
fn rebuild(cluster: &Cluster, database: Database, from: Option<&str>) -> Result<()> {
    let config = |path: &str| {
        cluster.output(&["get", "configmap", "ovn-databases", "--output", &format!("jsonpath={{{path}}}")])
    };
    let members = config(".data.members")?;
    let members: Vec<_> = members.split(',').map(str::trim).collect();
    ensure!(
        members.len() >= 3 || from.is_some(),
        "a single member has no cluster to rebuild; give a FILE to restore"
    );
    let address = |pod: &Pod| pod.ips().find(|ip| members.contains(ip)).map(str::to_owned);
    let has_data = |pod: &Pod| {
        let report = pod
            .metadata
            .annotation(&format!("ovn.kubernetes.io/{}-member", database.short))
            .unwrap_or_default();
        let storage = &serde_json::from_str::<Value>(report).unwrap_or_default()["storage"];
        *storage == "standalone" || storage.get("clustered").is_some()
    };
    let progress = |pod: &Pod| {
        let status =
            database.control(cluster, &Container::of(pod, CONTAINER), &["cluster/status", database.name]);
        Some(ClusterStatus::parse(&status.ok()?).ok()?.log.1)
    };
    let pods = cluster.pods("app=ovn-central")?;
    let mut candidates = pods.iter().filter(|pod| has_data(pod)).filter_map(|pod| Some((pod, address(pod)?)));
    let (pod, address) = match from {
        Some(node) => candidates
            .find(|(pod, _)| pod.node_name() == node)
            .with_context(|| format!("node {node} is not a member with a readable {}", database.name))?,
        None => {
            let best =
                candidates.filter_map(|it| Some((progress(it.0)?, it))).max_by_key(|(index, _)| *index);
            best.context("no member answers; choose one with --from NODE")?.1
        }
    };
    print(&format!("rebuilding {} from node {}\n", database.name, pod.node_name()))?;
    let key = format!("ovn.kubernetes.io/{}-source", database.short);
    cluster.output(&[
        "annotate",
        "--overwrite",
        "configmap",
        "ovn-databases",
        &format!("{key}=member:{address}"),
    ])?;
    if members.len() < 3 {
        return Ok(());
    }
    let source = format!(".metadata.annotations.{}", key.replace('.', "\\."));
    let started =
        Wait::new(Duration::from_secs(300)).succeeds(|| Ok(config(&source)?.starts_with("cluster:")))?;
    ensure!(started, "the new cluster has not started; see the log of pod {}", pod.metadata.name());
    Ok(print(&format!(
        "the new cluster runs; `weir {} status` shows the members as they join\n",
        database.short
    ))?)
}
