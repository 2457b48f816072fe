//! What the logical network does not show: pods without a network, stopped daemons and broken tunnels.

use anyhow::{Context, Result};
use crds::keys;

use super::endpoint::Port;
use super::packet::Packet;
use super::{Report, Verdict};
use crate::cluster::{Cluster, Container, EventExt};
use crate::health::network_warning;

/// A node's `ovs-ovn` container.
struct Switch<'a>(&'a Cluster, Container);

impl<'a> Switch<'a> {
    fn on(cluster: &'a Cluster, node: &str) -> Result<Self> {
        Ok(Self(cluster, cluster.ovs(node)?))
    }

    fn run(&self, program: &[&str]) -> Result<String> {
        Ok(String::from_utf8(self.0.run_in(&self.1, program, b"")?)?)
    }

    /// Sends up to three echo requests.
    fn reaches(&self, address: &str) -> bool {
        self.run(&["ping", "-n", "-q", "-c", "1", "-w", "3", "--", address]).is_ok()
    }

    fn tunnel_address(&self) -> Result<String> {
        let text =
            self.run(&["ovs-vsctl", "--timeout=5", "get", "open", ".", "external_ids:ovn-encap-ip"])?;
        Ok(text.trim().trim_matches('"').split(',').next().unwrap_or_default().to_owned())
    }
}

/// Why a node does not apply changes of the logical network.
fn stalled(cluster: &Cluster, node: &str) -> Option<String> {
    let status = ["ovn-appctl", "--timeout=3", "-t", "ovn-controller", "connection-status"];
    match Switch::on(cluster, node).and_then(|switch| switch.run(&status)) {
        Ok(status) if status.trim() == "connected" => None,
        Ok(_) => Some(format!("ovn-controller on node {node} is not connected to the southbound database")),
        Err(_) => Some(format!("ovn-controller on node {node} is not responding")),
    }
}

/// Why a pod has no working interface.
pub(super) fn without_network(cluster: &Cluster, port: &Port) -> Option<String> {
    let (name, phase) = (&port.name, port.phase.as_str());
    let allocated = !port.annotation(keys::IP_ADDRESS).is_empty();
    if allocated && (port.kind == "Node" || matches!(phase, "Pending" | "Running") && port.has_ip) {
        return None;
    }
    let cause = match phase {
        "Succeeded" | "Failed" => Some("it has ended".to_owned()),
        _ if port.node.is_empty() && allocated => Some("it is not scheduled".to_owned()),
        _ if allocated => stalled(cluster, &port.node).or_else(|| last_warning(cluster, port)),
        _ => last_warning(cluster, port),
    };
    let cause = cause.unwrap_or_else(|| "it is still being set up; see `weir status`".to_owned());
    Some(format!("{} {name} has no {}: {cause}", port.kind, if allocated { "network" } else { "address" }))
}

fn last_warning(cluster: &Cluster, port: &Port) -> Option<String> {
    let events = cluster.warnings(&port.metadata, "--all-namespaces").ok()?;
    Some(network_warning(&port.metadata, events.iter())?.message().to_owned())
}

/// A node sends to the pod network through `ovn0`, and everything else through its own interfaces.
pub(super) fn bypasses_ovn(cluster: &Cluster, packet: &Packet<'_>) -> Option<String> {
    let node = (packet.source.kind == "Node").then_some(&packet.source.node)?;
    let route = Switch::on(cluster, node).ok()?.run(&["ip", "route", "get", &packet.to.to_string()]).ok()?;
    let device = super::logical::between(&route, " dev ", " ").filter(|device| *device != "ovn0")?;
    Some(format!("unknown: node {node} sends this through {device}, so it does not enter OVN there"))
}

/// Adds the source node's own trace, and corrects a verdict that the nodes do not bear out.
pub(super) fn check(cluster: &Cluster, report: &mut Report, packet: &Packet<'_>, target: Option<&Port>) {
    let from = &packet.source.node;
    let to = target.map(|port| &port.node).filter(|node| *node != from);
    for problem in [Some(from), to].into_iter().flatten().filter_map(|node| stalled(cluster, node)) {
        report.warnings.push(format!("{problem}, so the node may still use older rules"));
    }
    match ofproto_trace(cluster, packet) {
        Ok(trace) => report.ofproto_trace = trace,
        Err(error) => report.warnings.push(format!("failed to trace on node {from}: {error:#}")),
    }
    // Pods on one VLAN reach each other without a tunnel.
    let on_vlan = |port: &Port| !port.annotation(keys::PROVIDER_NETWORK).is_empty();
    let tunnelled = !on_vlan(packet.source) && !target.is_some_and(on_vlan);
    if let Some(to) = to.filter(|_| tunnelled && report.verdict == Verdict::Delivered) {
        match broken_tunnel(cluster, from, to) {
            Ok(None) => {}
            Ok(Some(cause)) => {
                report.verdict = Verdict::Dropped;
                report.summary = format!("dropped in the tunnel from node {from} to node {to}: {cause}");
            }
            Err(error) => report.warnings.push(format!("failed to check the tunnel to node {to}: {error:#}")),
        }
    }
}

fn ofproto_trace(cluster: &Cluster, packet: &Packet<'_>) -> Result<String> {
    let switch = Switch::on(cluster, &packet.source.node)?;
    let condition = format!("external_ids:iface-id={}", serde_json::Value::from(&*packet.source.logical));
    let ports = switch.run(&[
        "ovs-vsctl",
        "--timeout=5",
        "--bare",
        "--columns=ofport",
        "find",
        "Interface",
        &condition,
    ])?;
    let port =
        ports.lines().find_map(|line| line.parse().ok()).context("br-int has no port for the source")?;
    switch.run(&["ovs-appctl", "--timeout=10", "ofproto/trace", "br-int", &packet.openflow(port)])
}

/// Pings the other node's `ovn0`, which takes the tunnel, and if that fails its tunnel address, which does not.
fn broken_tunnel(cluster: &Cluster, from: &str, to: &str) -> Result<Option<String>> {
    let (switch, peer) = (Switch::on(cluster, from)?, Port::named(cluster, &format!("node//{to}"))?);
    let join = [false, true].into_iter().find_map(|ipv6| peer.address(keys::IP_ADDRESS, ipv6));
    if switch.reaches(&join.context("it has no address in the join subnet")?.to_string()) {
        return Ok(None);
    }
    let Ok(address) = Switch::on(cluster, to).and_then(|peer| peer.tunnel_address()) else {
        return Ok(Some(format!("Open vSwitch on {to} is not responding")));
    };
    Ok(Some(if switch.reaches(&address) {
        format!(
            "{address} answers pings, but not through the tunnel; check that firewalls pass UDP 6081 (Geneve) or 4789 (VXLAN)"
        )
    } else {
        format!("its tunnel address {address} does not answer")
    }))
}
