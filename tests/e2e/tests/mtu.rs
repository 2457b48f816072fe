//! The pod MTU fits the tunnel, for both encapsulations and families, and follows the NIC's MTU.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::flow::netns;
use e2e::network::{shell_pod, two_pods, views};
use e2e::settings::{Changed, set_argument};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::probe::PodView;
use lab::plan::{HOST_NODES, Net};
use lab::progress::{Look, say, wait_for};
use lab::state::Node;
use serde_json::json;

/// MTU of the nodes' NICs.
const NIC: usize = 1500;
/// The bridge that has the tunnel's NIC (userspace datapath).
const BRIDGE: &str = "br-phy";
/// The daemon's record of the tunnel NIC (see `daemon::node::underlay`).
const RECORD: &str = "weir-tunnel-nic";
/// IPv6 is disabled on a NIC whose addresses moved to its bridge (docs/operations/nodes.md).
const IPV6_ON: &str = "sysctl -qw net.ipv6.conf.eth1.disable_ipv6=0";
const CONTROLLER: (&str, &str) = ("deployment", "kube-ovn-controller");
const AGENTS: (&str, &str) = ("daemonset", "kube-ovn-cni");

/// Tunnel overhead: outer IP, UDP, the encapsulation with OVN's options and the inner Ethernet header. For
/// Geneve it includes Kube-OVN's extra margin.
fn overhead(kind: &str, outer_v4: bool) -> usize {
    let of_v4 = if kind == "geneve" { 100 } else { 50 };
    if outer_v4 { of_v4 } else { of_v4 + 20 }
}

/// An external id of a node's switch.
fn external_id(cluster: &Cluster, node: &Node, key: &str) -> Result<String> {
    let text = cluster
        .in_switch(node, &["ovs-vsctl", "get", "Open_vSwitch", ".", &format!("external_ids:{key}")])?;
    Ok(text.trim().trim_matches('"').to_owned())
}

/// The MTU of a pod's interface.
fn mtu_of(cluster: &Cluster, pod: &PodView) -> Result<usize> {
    let node = cluster.lab.node(&pod.node)?;
    let inside = netns(cluster, &node, pod)?;
    let show = format!("nsenter --net={inside} ip -o link show eth0 | sed -E 's/.* mtu ([0-9]+) .*/\\1/'");
    let shown = cluster.sh(&node, &show)?;
    shown.trim().parse().with_context(|| format!("no MTU in {shown:?}"))
}

/// Checks that new pods on both nodes have the MTU `expected`: packets of that size pass unfragmented, and
/// larger ones do not.
fn exact(cluster: &Cluster, what: &str, expected: usize) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = two_pods(cluster, "exact")?;
    cluster.settle_flows()?;
    let views = views(&namespace)?;
    for pod in &views {
        let mtu = mtu_of(cluster, pod)?;
        ensure!(mtu == expected, "{what}: pod {} has an MTU of {mtu}, not {expected}", pod.name);
    }
    let inside = netns(cluster, &nodes[0], &views[0])?;
    for v4 in cluster.lab.plan.family.select(true, false) {
        let target = views[1].address(v4)?;
        let headers = if v4 { 28 } else { 48 };
        let passes = |size: usize| -> Result<bool> {
            let ping = format!("ping -n -M do -c 3 -i 0.2 -W 2 -s {size} {target}");
            let script = format!("nsenter --net={inside} {ping} >/dev/null 2>&1 && echo yes || echo no");
            Ok(cluster.sh(&nodes[0], &script)?.trim() == "yes")
        };
        wait_for(&format!("{what}: a packet of {expected} bytes to {target}"), PATIENCE, || {
            Ok(if passes(expected - headers)? { Look::Ready(()) } else { Look::NotYet("no answer".into()) })
        })?;
        ensure!(!passes(expected - headers + 1)?, "{what}: a packet of {} bytes passes", expected + 1);
    }
    say(format!("{what}: the pod MTU is exactly {expected}"));
    namespace.delete_pods(true)
}

/// Restores the encapsulation on drop.
struct Encapsulation<'a>(&'a Cluster);

impl<'a> Encapsulation<'a> {
    fn set(cluster: &'a Cluster, kind: &str) -> Result<Self> {
        let changed = Self(cluster);
        changed.write(kind)?;
        Ok(changed)
    }

    fn write(&self, kind: &str) -> Result<()> {
        for node in self.0.nodes()? {
            let setting = format!("external_ids:ovn-encap-type={kind}");
            self.0.in_switch(&node, &["ovs-vsctl", "set", "Open_vSwitch", ".", &setting])?;
        }
        Ok(())
    }
}

impl Drop for Encapsulation<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.write("geneve") {
            eprintln!("failed to restore the geneve encapsulation: {error:#}");
        }
    }
}

/// Restores the tunnel NICs' addresses on drop.
struct Addresses<'a>(&'a Cluster);

impl Addresses<'_> {
    fn of(&self, node: &Node) -> Vec<String> {
        self.0.lab.plan.prefixes(Net::Underlay, node.host())
    }

    /// An otherwise unused IPv6 address.
    fn spare(&self, node: &Node) -> String {
        format!("{}/64", self.0.lab.plan.v6(Net::Underlay, HOST_NODES + 100 + node.number))
    }

    fn wait_tunnel_over(&self, v4: bool) -> Result<()> {
        for node in self.0.nodes()? {
            wait_for(&format!("tunnels of {} over the other family", node.name), PATIENCE, || {
                let address = external_id(self.0, &node, "ovn-encap-ip")?;
                Ok(if address.contains(':') == v4 { Look::NotYet(address) } else { Look::Ready(()) })
            })?;
        }
        Ok(())
    }

    /// Simulates a reboot after which the tunnel NICs have only IPv6.
    fn leave_ipv6(&self) -> Result<()> {
        for node in self.0.nodes()? {
            let record = external_id(self.0, &node, RECORD)?;
            let boot = self.0.sh(&node, "cat /proc/sys/kernel/random/boot_id")?;
            ensure!(
                record.contains(boot.trim()),
                "the record of {}'s tunnel NIC has no boot: {record}",
                node.name
            );
            // ovs-vsctl accepts the quoting that it prints.
            let before = record.replace(boot.trim(), "before");
            let setting = format!("external_ids:{RECORD}=\"{before}\"");
            self.0.in_switch(&node, &["ovs-vsctl", "set", "Open_vSwitch", ".", &setting])?;
            self.0.sh(&node, &format!("{IPV6_ON}; ip address add {} dev eth1 nodad", self.spare(&node)))?;
            let old: Vec<_> = self.of(&node).into_iter().filter(|net| !net.contains(':')).collect();
            wait_for("IPv6 alone on the bridge", PATIENCE, || {
                let there = self.0.sh(&node, &format!("ip -o address show dev {BRIDGE}"))?;
                let alone =
                    there.contains(&self.spare(&node)) && !old.iter().any(|net| there.contains(&**net));
                Ok(if alone { Look::Ready(()) } else { Look::NotYet(there) })
            })?;
        }
        self.wait_tunnel_over(false)
    }

    fn restore(&self) -> Result<()> {
        for node in self.0.nodes()? {
            let nets = self.of(&node);
            let adds = nets.iter().map(|net| {
                let nodad = if net.contains(':') { "nodad" } else { "" };
                format!("ip address replace {net} dev eth1 {nodad}")
            });
            self.0.sh(&node, &format!("{IPV6_ON}; {}", adds.collect::<Vec<_>>().join(" && ")))?;
            wait_for("the old addresses on the bridge", PATIENCE, || {
                let there = self.0.sh(&node, &format!("ip -o address show dev {BRIDGE}"))?;
                let all =
                    nets.iter().all(|net| there.contains(&**net)) && !there.contains(&self.spare(&node));
                Ok(if all { Look::Ready(()) } else { Look::NotYet(there) })
            })?;
        }
        self.wait_tunnel_over(true)
    }
}

impl Drop for Addresses<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.restore() {
            eprintln!("failed to restore the tunnel addresses: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn the_mtu_fits_each_encapsulation_and_family(cluster: &Cluster) -> Result<()> {
    let plan = cluster.lab.plan.clone();
    for kind in ["geneve", "vxlan"] {
        // Geneve is what the lab was installed with.
        let _changed = if kind == "geneve" {
            None
        } else {
            let set = |arguments: &mut Vec<String>| set_argument(arguments, "network-type", kind);
            Some((
                Changed::arguments(cluster, CONTROLLER, set)?,
                Changed::arguments(cluster, AGENTS, set)?,
                Encapsulation::set(cluster, kind)?,
            ))
        };
        let v4 = plan.family.v4();
        exact(cluster, &format!("{kind} over IPv{}", if v4 { 4 } else { 6 }), NIC - overhead(kind, v4))?;
        // A NIC that also carries the node's address cannot lose IPv4.
        if plan.family.v4() && plan.family.v6() && cluster.lab.tunnel_net() == Net::Underlay {
            let addresses = Addresses(cluster);
            addresses.leave_ipv6()?;
            exact(cluster, &format!("{kind} over IPv6"), NIC - overhead(kind, false))?;
            addresses.restore()?;
        }
    }
    Ok(())
}

/// Restores the tunnel NICs' MTU on drop.
struct NicMtu<'a>(&'a Cluster);

impl NicMtu<'_> {
    fn set(&self, mtu: usize) -> Result<()> {
        for node in self.0.nodes()? {
            self.0.sh(&node, &format!("ip link set eth{} mtu {mtu}", self.0.lab.tunnel_net().number()))?;
        }
        Ok(())
    }
}

impl Drop for NicMtu<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.set(NIC) {
            eprintln!("failed to restore the NICs' MTU: {error:#}");
        }
    }
}

/// The messages of the events with that reason, per node.
fn events(cluster: &Cluster, reason: &str) -> Result<BTreeMap<String, Vec<String>>> {
    let path = format!("/api/v1/events?fieldSelector=reason%3D{reason}");
    let mut events = BTreeMap::<String, Vec<String>>::new();
    for event in api::list(&cluster.lab, &path)? {
        let node = api::text(&event, "/involvedObject/name").to_owned();
        events.entry(node).or_default().push(api::text(&event, "/message").to_owned());
    }
    Ok(events)
}

#[apply(cluster_test)]
fn new_pods_follow_a_changed_nic_mtu(cluster: &Cluster) -> Result<()> {
    const SMALLER: usize = 1460;
    let nodes = cluster.nodes()?;
    let outer_v4 = cluster.lab.plan.family.v4();
    let (before, after) = (NIC - overhead("geneve", outer_v4), SMALLER - overhead("geneve", outer_v4));
    let namespace = Namespace::create(cluster, "shrink")?;
    namespace.apply(&[shell_pod(&namespace, "old", &nodes[0].name, &json!({}))])?;
    namespace.wait_ready(1, PATIENCE)?;
    let nics = NicMtu(cluster);
    nics.set(SMALLER)?;
    let says = |mtu: usize, had: usize| {
        wait_for(&format!("event PodMtuChanged with {mtu} on all nodes"), PATIENCE, || {
            let events = events(cluster, "PodMtuChanged")?;
            let all = nodes.iter().all(|node| {
                let messages = events.get(&node.name).map(Vec::as_slice).unwrap_or_default();
                messages.iter().any(|m| m.contains(&format!("from {had} to {mtu} ")))
            });
            Ok(if all { Look::Ready(()) } else { Look::NotYet(format!("{events:?}")) })
        })
    };
    says(after, before)?;
    exact(cluster, &format!("NIC of {SMALLER}"), after)?;
    let old = views(&namespace)?.remove(0);
    ensure!(mtu_of(cluster, &old)? == before, "the MTU of a running pod changed");
    drop(nics);
    says(before, after)?;
    exact(cluster, &format!("NIC of {NIC} again"), before)?;
    namespace.delete_pods(true)
}
