//! Moves the nodes to one side, one at a time.
//!
//! The nodes' labels and the pods' addresses say what is left to do, so a node that joins meanwhile is moved too.

use std::collections::BTreeSet;

use anyhow::Result;
use crds::keys;
use k8s_openapi::api::core::v1::{Node, Pod};
use serde_json::json;

use super::helpers::{self, MIGRATING};
use super::plugin::Plugin;
use super::record::{Record, Side};
use super::{eviction, probes, workloads};
use crate::cluster::wait::Progress;
use crate::cluster::workloads::DAEMON;
use crate::cluster::{Api, MetaExt, NodeExt, PodExt};
use crate::util::output::first_few;

/// Moves up to `limit` nodes, and returns how many remain.
pub(super) fn all_nodes(api: &Api, record: &mut Record, side: Side, limit: Option<usize>) -> Result<usize> {
    helpers::start(api, record)?;
    probes::start(api, record)?;

    let mut moved = 0;
    loop {
        let remaining = retry(api, || remaining(api, record, side))?;
        let Some(node) = remaining.first().filter(|_| limit != Some(moved)) else {
            return Ok(remaining.len());
        };
        let target = if side == Side::Weir { "Weir".into() } else { record.plugin.to_string() };
        eprintln!("Switching node {node} to {target} ({} of {})", moved + 1, moved + remaining.len());

        // A rollback must not wait for the replacements that have failed on Weir.
        if side == Side::Previous {
            record.forget_workloads();
        }
        record.node = Some(node.clone());
        record.save(api)?;

        match side {
            Side::Weir => serve_with_weir(api, record, node)?,
            Side::Previous => serve_with_previous(api, record, node)?,
        }
        eviction::run(api, record, node, side)?;

        record.node = None;
        record.forget_workloads();
        record.save(api)?;
        moved += 1;
    }
}

/// The nodes that are not wholly on this side: an interrupted one first, and the control plane last.
pub(super) fn remaining(api: &Api, record: &Record, side: Side) -> Result<Vec<String>> {
    let pods = workloads::pods(api.cluster)?;
    let leaving = pods.iter().filter(|pod| Side::of_pod(pod) == Some(side.other()));
    let with_pods: BTreeSet<_> = leaving.map(PodExt::node_name).collect();
    let with_daemon = nodes_with_daemon(api)?;

    let is_interrupted = |node: &Node| node.metadata.name == record.node;
    let mut nodes: Vec<Node> = api.cluster.list(&[])?;
    nodes.retain(|node| {
        let name = node.metadata.name();
        let is_served = side == Side::Previous || with_daemon.contains(name);
        is_interrupted(node) || with_pods.contains(name) || (is_served && Side::of_node(node) != side)
    });

    let is_control_plane =
        |node: &Node| node.metadata.label("node-role.kubernetes.io/control-plane").is_some();
    nodes.sort_by_key(|node| (!is_interrupted(node), is_control_plane(node)));
    Ok(nodes.into_iter().filter_map(|node| node.metadata.name).collect())
}

pub(super) fn nodes_with_daemon(api: &Api) -> Result<BTreeSet<String>> {
    let pods: Vec<Pod> = api.cluster.list(&[&format!("--selector=app={}", DAEMON.app())])?;
    Ok(pods.iter().map(|pod| pod.target_node().to_owned()).collect())
}

/// The nodes whose pods a switched pod could not reach, since that takes Weir's daemon at both ends.
pub(super) fn without_daemon<'a>(pods: &'a [Pod], with_daemon: &BTreeSet<String>) -> Vec<&'a str> {
    let running = pods.iter().filter(|pod| Side::of_pod(pod).is_some());
    let nodes: BTreeSet<_> = running.map(PodExt::node_name).collect();
    nodes.into_iter().filter(|node| !with_daemon.contains(*node)).collect()
}

fn wait_for_daemons(api: &Api) -> Result<()> {
    api.wait("Weir to run on every node that has pods", || {
        let pods = workloads::pods(api.cluster)?;
        let missing = without_daemon(&pods, &nodes_with_daemon(api)?);
        if missing.is_empty() {
            return Ok(Progress::Done(()));
        }

        Ok(Progress::pending(format!(
            "{DAEMON} has no pod on {}; check that agent.tolerations and ovs.tolerations cover the taints there",
            first_few(&missing, 3)
        )))
    })
}

/// Gives the node's new pods to Weir. If a probe then fails, the previous plugin gets them again.
fn serve_with_weir(api: &Api, record: &Record, node: &str) -> Result<()> {
    wait_for_daemons(api)?;

    retry(api, || api.run(&["taint", "node", node, "--overwrite", &format!("{MIGRATING}:NoSchedule")]))?;
    retry(api, || api.run(&["label", "node", node, "--overwrite", &format!("{}=true", keys::MIGRATED)]))?;

    let checked = helpers::run(api, node, &["expect_configuration"])
        .and_then(|_| probes::move_to(api, node, Side::Weir))
        .and_then(|probe| probes::check(api, &probe));
    if let Err(error) = checked {
        let outcome = match serve_with_previous(api, record, node) {
            Ok(()) => format!("its new pods use {} again", record.plugin),
            Err(error) => format!("it could not be returned to {} ({error:#})", record.plugin),
        };
        return Err(error.context(format!("node {node} failed its check, and {outcome}")));
    }

    if record.plugin == Plugin::K3s {
        helpers::run(api, node, &["copy_to_standard_directories"])?;
    }
    retry(api, || make_schedulable(api, node, Side::Weir))
}

fn serve_with_previous(api: &Api, record: &Record, node: &str) -> Result<()> {
    retry(api, || api.run(&["label", "node", node, &format!("{}-", keys::MIGRATED)]))?;
    helpers::run(api, node, &["remove_configuration"])?;
    if record.plugin == Plugin::K3s {
        helpers::run(api, node, &["remove_from_standard_directories"])?;
    }

    retry(api, || make_schedulable(api, node, Side::Previous))?;
    probes::move_to(api, node, Side::Previous).map(drop)
}

pub(super) fn has_taint(node: &Node, key: &str) -> bool {
    node.spec.iter().flat_map(|spec| &spec.taints).flatten().any(|taint| taint.key == key)
}

/// Removes the taint. On the previous side, also the condition with which Weir's daemon has reported a failure.
fn make_schedulable(api: &Api, name: &str, side: Side) -> Result<()> {
    let node = api.cluster.find::<Node>("", name)?.unwrap_or_default();

    if has_taint(&node, MIGRATING) {
        api.run(&["taint", "node", name, &format!("{MIGRATING}-")])?;
    }
    if side == Side::Previous && node.has_daemons_condition() {
        let condition = json!({"type": "NetworkUnavailable", "status": "False", "reason": "PreviousPlugin", "message": ""});
        let patch = format!("--patch={}", json!({"status": {"conditions": [condition]}}));
        api.run(&["patch", "node", name, "--subresource=status", &patch])?;
    }
    Ok(())
}

/// Repeats requests until they succeed, since the API server may be briefly unreachable.
fn retry<T>(api: &Api, mut requests: impl FnMut() -> Result<T>) -> Result<T> {
    api.wait("the API server", || requests().map(Progress::Done))
}
