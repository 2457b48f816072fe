//! `weir uninstall`: removes Weir and restores the nodes.
//!
//! The workloads are stopped first and deleted last, because their templates are the source of the cleanup pods. An
//! interrupted run can therefore be repeated.

mod generated;
mod nodes;
mod objects;
mod release;
mod workloads;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use k8s_openapi::api::apps::v1::DaemonSet;

use self::workloads::{Installation, Templates};
use crate::cluster::workloads::{CENTRAL, CONTROLLER, DAEMON, IPSEC, Name};
use crate::cluster::{Cluster, Connection, NodeExt, Nodes};
use crate::util::output::say;

/// Options of `uninstall`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Every pod outside the host network loses its connectivity; delete those pods first.")]
pub(crate) struct Options {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Also delete the CRDs with all their objects, the database files and the Secret kube-ovn-tls
    #[arg(long)]
    purge: bool,
    /// Stop Open vSwitch even if a node could not be cleaned, which can cut that node off until it reboots
    #[arg(long)]
    force: bool,
    /// How long to wait for a step that makes no progress
    #[arg(long, value_name = "SECONDS", default_value_t = 120)]
    timeout: u32,
    /// Leave RBAC objects, Services and ConfigMaps for Helm to delete
    #[arg(long, hide = true, conflicts_with = "purge")]
    helm_hook: bool,
}

/// Nodes that were not cleaned, with the reason.
type Failures = BTreeMap<String, String>;

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    cluster.connect(async |connection| uninstall(connection, options).await)
}

async fn uninstall(connection: &Connection<'_>, options: &Options) -> Result<ExitCode> {
    let namespace = connection.namespace;
    let installation = Installation { connection, timeout: options.timeout };
    if options.helm_hook && release::has_failed(&installation).await? {
        return release::keep_network(&installation).await.map(|()| ExitCode::SUCCESS);
    }
    let templates = installation.templates().await?;
    if !options.yes {
        confirm(connection, options.purge).await?;
    }
    // Its pods need the CNI plugin to terminate.
    installation.stop(Name { name: "kube-ovn-pinger", ..DAEMON }, options.force).await?;
    installation.stop(CONTROLLER, options.force).await?;
    generated::delete(&installation).await?;
    installation.stop(DAEMON, options.force).await?;
    if connection.api::<DaemonSet>().get_opt(IPSEC.name).await?.is_some() {
        installation.stop(IPSEC, options.force).await?;
    }
    // By now, a node that has just gone down is known to be unreachable.
    let (reachable, unreachable) = installation.nodes().await?;
    let failures = restore_nodes(&installation, &templates, &reachable, options).await?;
    nodes::remove_metadata(connection).await?;
    objects::remove_finalizers(connection).await?;
    installation.delete().await?;
    release::forget(&installation).await?;
    if !options.helm_hook {
        objects::delete_manifests(connection).await?;
    }
    if options.purge {
        objects::purge(connection, options.timeout).await?;
    }

    for node in &unreachable {
        say(format!("node {node} is unreachable and was not cleaned"));
    }
    for (node, reason) in &failures {
        say(format!("node {node} was not cleaned: {reason}"));
    }
    if !unreachable.is_empty() || !failures.is_empty() {
        say(
            "on each of these nodes, delete the CNI configuration 01-kube-ovn.conflist and the plugin kube-ovn, then reboot",
        );
    }
    say(match options.purge {
        true => "Weir is uninstalled",
        false => "Weir is uninstalled; its CRDs, custom resources and database files remain",
    });
    if let Some(release) = templates.helm_release.filter(|_| !options.helm_hook) {
        say(format!("remove Helm's record with `helm uninstall --namespace {namespace} {release}`"));
    }
    Ok(if failures.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn confirm(connection: &Connection<'_>, purge: bool) -> Result<()> {
    ensure!(std::io::stdin().is_terminal(), "uninstalling disconnects all pods; pass --yes to confirm");
    let (namespace, server) = (connection.namespace, connection.server().await?);
    eprintln!("This removes Weir from namespace {namespace} of {server} and disconnects all pods.");
    if purge {
        eprintln!("It also deletes all kubeovn.io objects and the OVN databases.");
    }
    eprint!("Type \"yes\" to continue: ");
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    ensure!(answer.trim() == "yes", "not confirmed; nothing was changed");
    Ok(())
}

/// Undoes the daemon's work, which needs Open vSwitch, then stops OVS and OVN and removes what they leave.
async fn restore_nodes(
    installation: &Installation<'_>,
    templates: &Templates,
    nodes: &[String],
    options: &Options,
) -> Result<Failures> {
    let mut failures = Failures::new();
    match &templates.daemon {
        // An earlier run got past this step.
        _ if templates.ovs_stopped => {}
        Some(daemon) => {
            failures = nodes::run(installation, "cleanup", &nodes::cleanup_pod(daemon)?, nodes).await?
        }
        None => failures.extend(nodes.iter().map(|node| (node.clone(), format!("{DAEMON} does not exist")))),
    }
    if templates.ovs.is_some() && !failures.is_empty() && !options.force {
        let list: Vec<_> =
            failures.iter().map(|(node, reason)| format!("\n  node {node}: {reason}")).collect();
        bail!(
            "failed to clean some nodes, so Open vSwitch keeps running; fix them and run `weir uninstall`, or \
             continue with `weir uninstall --force`:{}",
            list.concat()
        );
    }
    for switch in &templates.switches {
        installation.stop(*switch, options.force).await?;
    }
    installation.stop(CENTRAL, options.force).await?;
    if options.purge && (templates.ovs.is_none() || templates.central.is_none()) {
        say("the workloads are already gone, so delete the database files on the nodes yourself");
    }
    if let Some(ovs) = &templates.ovs {
        let pod = nodes::switch_pod(ovs, templates.central.as_ref(), options.purge)?;
        for (node, reason) in nodes::run(installation, "cleanup-ovs", &pod, nodes).await? {
            failures.entry(node).or_insert(reason);
        }
    }
    Ok(failures)
}

/// Whether a node exists and its kubelet reports.
fn is_reachable(nodes: &Nodes, name: &str) -> bool {
    nodes.get(name).is_some_and(NodeExt::is_reachable)
}
