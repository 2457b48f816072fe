//! `weir nbctl`, `weir nb …` and their southbound twins.

use std::ffi::OsString;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Subcommand;
use ovsdb::unixctl::ClusterStatus;
use serde_json::Value;

use crate::kubectl::{Cluster, Container, field, program};
use crate::print;

/// One of OVN's databases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Database {
    /// `nb` or `sb`.
    pub(crate) short: &'static str,
    pub(crate) name: &'static str,
}

pub(crate) const NORTHBOUND: Database = Database { short: "nb", name: "OVN_Northbound" };
pub(crate) const SOUTHBOUND: Database = Database { short: "sb", name: "OVN_Southbound" };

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

fn central(pod: &str) -> Container {
    Container { pod: pod.to_owned(), container: "ovn-central" }
}

impl Database {
    /// Runs `ovn-nbctl` or `ovn-sbctl` on the leader.
    pub(crate) fn ctl(self, cluster: &Cluster, arguments: &[OsString]) -> Result<ExitCode> {
        cluster.exec(&self.leader(cluster)?, &program(&format!("ovn-{}ctl", self.short), arguments))
    }

    pub(crate) fn run(self, cluster: &Cluster, action: &Action) -> Result<ExitCode> {
        match action {
            Action::Status => self.status(cluster)?,
            Action::Dbstatus => return self.dbstatus(cluster),
            Action::Kick { server } => {
                print(&self.control(
                    cluster,
                    &self.leader(cluster)?,
                    &["cluster/kick", self.name, server],
                )?)?;
            }
            Action::Backup { file } => self.backup(cluster, file.as_deref())?,
            Action::Restore { file: Some(file), .. } => {
                let data =
                    std::fs::read(file).with_context(|| format!("failed to read {}", file.display()))?;
                let restore = ["/kube-ovn/weir-central", "restore", self.short];
                std::io::stdout().write_all(&cluster.run_in(&self.leader(cluster)?, &restore, &data)?)?;
            }
            Action::Restore { file: None, from } => self.rebuild(cluster, from.as_deref())?,
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Runs `ovn-nbctl` or `ovn-sbctl` on the leader and returns its output.
    pub(crate) fn query(self, cluster: &Cluster, arguments: &[&str]) -> Result<String> {
        let program = format!("ovn-{}ctl", self.short);
        let line = [&[program.as_str(), "--timeout=60"], arguments].concat();
        Ok(String::from_utf8(cluster.run_in(&self.leader(cluster)?, &line, b"")?)?)
    }

    pub(crate) fn leader(self, cluster: &Cluster) -> Result<Container> {
        let pod = cluster.pod(&format!("app=ovn-central,ovn-{}-leader=true", self.short), None);
        Ok(central(
            &pod.with_context(|| format!("{} has no leader; see `weir {} dbstatus`", self.name, self.short))?,
        ))
    }

    /// Sends a command to a member's `ovsdb-server`.
    fn control(self, cluster: &Cluster, member: &Container, command: &[&str]) -> Result<String> {
        let socket = format!("--target=/var/run/ovn/ovn{}_db.ctl", self.short);
        let line = [&["ovs-appctl", "--timeout=10", &socket, "--"], command].concat();
        Ok(String::from_utf8(cluster.run_in(member, &line, b"")?)?)
    }

    fn status(self, cluster: &Cluster) -> Result<()> {
        let leader = self.leader(cluster)?;
        let storage = self.control(cluster, &leader, &[STORAGE_STATUS, self.name])?;
        let raft = match self.control(cluster, &leader, &["cluster/status", self.name]) {
            Err(error) if error.to_string().contains("not a valid command") => {
                format!("Name: {}\nStandalone in pod {}\n", self.name, leader.pod)
            }
            raft => raft?,
        };
        Ok(print(&format!("{raft}{storage}"))?)
    }

    fn dbstatus(self, cluster: &Cluster) -> Result<ExitCode> {
        let pods = cluster.pods("app=ovn-central")?;
        ensure!(!pods.is_empty(), "namespace {} has no ovn-central pod", cluster.namespace());
        let mut code = ExitCode::SUCCESS;
        for pod in &pods {
            let member = central(field(pod, "/metadata/name"));
            let ready = cluster.run_in(&member, &["/kube-ovn/weir-central", "probe"], b"");
            let state = ready.and_then(|_| self.control(cluster, &member, &[STORAGE_STATUS, self.name]));
            let state = state.unwrap_or_else(|error| error.to_string());
            if state.trim() != "status: ok" {
                code = ExitCode::FAILURE;
            }
            let state = state.trim_start_matches("kubectl exec failed: ").lines().next().unwrap_or_default();
            print(&format!("{} on {}: {state}\n", member.pod, field(pod, "/spec/nodeName")))?;
        }
        Ok(code)
    }

    fn backup(self, cluster: &Cluster, file: Option<&Path>) -> Result<()> {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
        let file = file.map_or_else(|| format!("ovn{}_db.{time}.backup", self.short).into(), Path::to_owned);
        let data =
            cluster.run_in(&self.leader(cluster)?, &["/kube-ovn/weir-central", "backup", self.short], b"")?;
        let written = std::fs::File::create_new(&file).and_then(|mut file| file.write_all(&data));
        written.with_context(|| format!("failed to create {}", file.display()))?;
        Ok(print(&format!("saved {} to {}\n", self.name, file.display()))?)
    }

    /// Records one member's file as the valid copy. That member starts a new cluster, and the others join it.
    fn rebuild(self, cluster: &Cluster, from: Option<&str>) -> Result<()> {
        let config = |path: &str| {
            cluster.output(&[
                "get",
                "configmap",
                "ovn-databases",
                "--output",
                &format!("jsonpath={{{path}}}"),
            ])
        };
        let members = config(".data.members")?;
        let members: Vec<_> = members.split(',').map(str::trim).collect();
        ensure!(
            members.len() >= 3 || from.is_some(),
            "a single member has no cluster to rebuild; give a FILE to restore"
        );
        let address = |pod: &Value| {
            let mut addresses = pod["status"]["podIPs"].as_array()?.iter().map(|entry| field(entry, "/ip"));
            addresses.find(|ip| members.contains(ip)).map(str::to_owned)
        };
        let has_data = |pod: &Value| {
            let report =
                field(pod, &format!("/metadata/annotations/ovn.kubernetes.io~1{}-member", self.short));
            let storage = &serde_json::from_str::<Value>(report).unwrap_or_default()["storage"];
            *storage == "standalone" || storage.get("clustered").is_some()
        };
        let progress = |pod: &Value| {
            let status =
                self.control(cluster, &central(field(pod, "/metadata/name")), &["cluster/status", self.name]);
            Some(ClusterStatus::parse(&status.ok()?).ok()?.log.1)
        };
        let pods = cluster.pods("app=ovn-central")?;
        let mut candidates =
            pods.iter().filter(|pod| has_data(pod)).filter_map(|pod| Some((pod, address(pod)?)));
        let (pod, address) = match from {
            Some(node) => candidates
                .find(|(pod, _)| field(pod, "/spec/nodeName") == node)
                .with_context(|| format!("node {node} is not a member with a readable {}", self.name))?,
            None => {
                let best =
                    candidates.filter_map(|it| Some((progress(it.0)?, it))).max_by_key(|(index, _)| *index);
                best.context("no member answers; choose one with --from NODE")?.1
            }
        };
        print(&format!("rebuilding {} from node {}\n", self.name, field(pod, "/spec/nodeName")))?;
        let key = format!("ovn.kubernetes.io/{}-source", self.short);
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
        let deadline = Instant::now() + Duration::from_secs(300);
        while !config(&format!(".metadata.annotations.{}", key.replace('.', "\\.")))?.starts_with("cluster:")
        {
            if Instant::now() > deadline {
                bail!("the new cluster has not started; see the log of pod {}", field(pod, "/metadata/name"));
            }
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok(print(&format!(
            "the new cluster runs; `weir {} status` shows the members as they join\n",
            self.short
        ))?)
    }
}
