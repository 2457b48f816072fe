//! A temporary pod on each node, which tries the node's network before any workload depends on it.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::{Node, Pod};
use serde_json::json;

use super::helpers::{self, MIGRATING};
use super::record::{Record, Side};
use crate::cluster::wait::Progress;
use crate::cluster::{Api, MetaExt, NodeExt, PodExt};

pub(super) const NAME: &str = "weir-migrate-probe";
const SCRIPT: &str = include_str!("probe.sh");

pub(super) fn start(api: &Api, record: &Record) -> Result<()> {
    let mut probe = helpers::beside_daemon(api, record, NAME)?;
    probe.spec.host_network = Some(false);
    probe.run(SCRIPT, &["probe.sh", "serve"]);
    probe.set_env_from("POD_IPS", "status.podIPs");

    // The namespace may deny all traffic by default.
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": NAME, "labels": {MIGRATING: "true"}},
        "spec": {"podSelector": {"matchLabels": {"app": NAME}}, "ingress": [{}], "egress": [{}]},
    });
    api.apply(&[policy, helpers::daemon_set(probe)])
}

/// Recreates the node's probe until the runtime gives it an address on that side.
pub(super) fn move_to(api: &Api, node: &str, side: Side) -> Result<Pod> {
    api.wait(&format!("a new pod on node {node}"), || {
        let probe = helpers::pods(api, NAME)?.into_iter().find(|pod| pod.target_node() == node);
        let probe = probe.with_context(|| format!("DaemonSet {NAME} has no pod there"))?;
        let name = probe.metadata.name();

        if Side::of_pod(&probe) == Some(side.other()) {
            api.run(&["delete", "pod", "--wait=false", name])?;
            return Ok(Progress::pending(format!("pod {name} still got its address from the other plugin")));
        }
        Ok(match probe.unready() {
            Some(reason) => Progress::pending(format!("pod {name} is {reason}")),
            None => Progress::Done(probe),
        })
    })
}

/// Waits until a probe reaches the API server and DNS, and exchanges large packets with a probe on each side.
pub(super) fn check(api: &Api, probe: &Pod) -> Result<()> {
    api.wait(&format!("the network of node {}", probe.node_name()), || {
        for peer in peers(api, probe)? {
            fetch(api, probe, &peer)?;
            fetch(api, &peer, probe)?;
        }

        run(api, probe, &["api"])?;
        let servers = ["services", "--namespace=kube-system", "--selector=k8s-app=kube-dns"];
        if !api.cluster.export(&servers)?.is_empty() {
            run(api, probe, &["dns"])?;
        }
        Ok(Progress::Done(()))
    })
}

/// A ready probe of another node, for each side that has such nodes.
fn peers(api: &Api, probe: &Pod) -> Result<Vec<Pod>> {
    let nodes: Vec<Node> = api.cluster.list(&[])?;
    let others: Vec<_> = nodes
        .iter()
        .filter(|node| node.is_reachable() && node.metadata.name() != probe.node_name())
        .collect();
    let probes = helpers::pods(api, NAME)?;

    let mut peers = Vec::new();
    for side in [Side::Previous, Side::Weir] {
        let is_on_side = |pod: &&Pod| {
            others.iter().any(|node| node.metadata.name() == pod.target_node() && Side::of_node(node) == side)
        };
        let mut candidates = probes.iter().filter(is_on_side).peekable();
        if candidates.peek().is_some() {
            let ready = candidates.find(|pod| pod.is_ready() && Side::of_pod(pod) == Some(side));
            peers.push(
                ready.with_context(|| format!("DaemonSet {NAME} is not ready on the other nodes"))?.clone(),
            );
        }
    }
    Ok(peers)
}

fn fetch(api: &Api, client: &Pod, server: &Pod) -> Result<()> {
    let arguments: Vec<_> = ["fetch"].into_iter().chain(server.ips()).collect();
    run(api, client, &arguments).with_context(|| {
        format!("a pod on node {} does not reach a pod on node {}", client.node_name(), server.node_name())
    })
}

fn run(api: &Api, probe: &Pod, arguments: &[&str]) -> Result<()> {
    api.exec(probe.metadata.name(), NAME, &[&["sh", "-c", SCRIPT, "probe.sh"], arguments].concat()).map(drop)
}
