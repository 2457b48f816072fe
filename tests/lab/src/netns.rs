//! Builds a lab's namespaces, bridges and veth pairs with `ip`.
//!
//! The bridges are in their own namespace, `net`. The machine's namespace gets only one link, to reach the
//! API server.
//!
//! ```text
//!  machine ──weirlabI── br0 ──┬── cp   eth0      br1 ──┬── out  eth1
//!                             ├── out  eth0            ├── node eth1
//!                             └── node eth0            └── node ...
//! ```
//!
//! `br2` with everybody's eth2 is like `br1`, and also carries VLANs (see [`crate::vlan`]).

use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::sched::{CloneFlags, setns};

use crate::plan::{HOST_CONTROL, HOST_MACHINE, HOST_OUTSIDE, Net, Plan};
use crate::run::{capture, capture_with_input, command, run, succeeds};
use crate::state::Node;
use crate::vlan;

/// Where `ip netns` keeps its names.
const FOLDER: &str = "/run/netns";

/// The file of a named namespace.
pub fn path(name: &str) -> PathBuf {
    Path::new(FOLDER).join(name)
}

/// Moves the calling thread into a named network namespace.
pub fn enter(name: &str) -> Result<()> {
    let path = path(name);
    let file = File::open(&path).with_context(|| format!("no network namespace {name}"))?;
    setns(file, CloneFlags::CLONE_NEWNET).with_context(|| format!("cannot enter {}", path.display()))
}

/// Claims a lab index by creating its `net` namespace, which fails if another lab has it, whatever its state
/// directory.
pub fn claim(plan: &Plan) -> bool {
    !path(&plan.netns("net")).exists() && succeeds("ip", ["netns", "add", &plan.netns("net")])
}

/// Runs a list of `ip` commands in a namespace (none: the machine's own).
pub(crate) fn batch(netns: Option<&str>, lines: &[String]) -> Result<()> {
    let mut ip = command("ip", [""; 0]);
    if let Some(netns) = netns {
        ip.args(["-n", netns]);
    }
    ip.args(["-batch", "-"]);
    let input = lines.join("\n") + "\n";
    capture_with_input(&mut ip, input.as_bytes())
        .map(drop)
        .with_context(|| format!("ip printed no to:\n{input}"))
}

/// Builds the switches, the machine's link, and the namespaces of the control
/// plane and the outside host. The index must have been claimed.
pub fn build(plan: &Plan) -> Result<()> {
    let switches = plan.netns("net");
    let mut lines = vec!["link set lo up".to_owned()];
    for net in Net::ALL {
        // No spanning tree, snooping or forwarding delay is needed here.
        let bridge = format!("br{}", net.number());
        lines.push(format!("link add {bridge} type bridge forward_delay 0 mcast_snooping 0"));
        lines.push(format!("link set {bridge} up"));
    }
    batch(Some(&switches), &lines)?;

    let link = plan.machine_link();
    let mut lines = vec![format!("link add {link} type veth peer name machine netns {switches}")];
    for prefix in plan.prefixes(Net::Management, HOST_MACHINE) {
        lines.push(format!("address add {prefix} dev {link}{}", nodad(&prefix)));
    }
    lines.push(format!("link set {link} up"));
    batch(None, &lines)?;
    batch(Some(&switches), &["link set machine master br0 up".to_owned()])?;

    run("ip", ["netns", "add", &plan.netns("cp")])?;
    attach(plan, "cp", "cp", HOST_CONTROL, &[Net::Management])?;
    run("ip", ["netns", "add", &plan.netns("out")])?;
    attach(plan, "out", "out", HOST_OUTSIDE, &Net::ALL)?;
    vlan::build(plan)
}

/// Makes a node's namespace with its NICs.
pub(crate) fn add_node(plan: &Plan, node: &str, number: u8) -> Result<()> {
    run("ip", ["netns", "add", &plan.netns(node)])?;
    attach(plan, node, &format!("n{number}"), crate::plan::HOST_NODES + number, &Net::ALL)
}

/// Replaces a node's namespace by an empty one, whose NICs are down. A port that was cut stays so.
pub(crate) fn power_off(plan: &Plan, node: &Node) -> Result<()> {
    let member = node.member();
    let were_cut = cut_nets(plan, &member)?;

    remove_node(plan, &node.name, node.number)?;
    run("ip", ["netns", "add", &plan.netns(&node.name)])?;
    add_nics(plan, &node.name, &member, node.host(), &Net::ALL)?;
    cut(plan, &member, &were_cut)
}

/// Configures the NICs after [`power_off`].
pub(crate) fn power_on(plan: &Plan, node: &Node) -> Result<()> {
    batch(Some(&plan.netns(&node.name)), &host_commands(plan, node.host(), &Net::ALL))
}

/// Removes a node's namespace and links.
pub fn remove_node(plan: &Plan, node: &str, number: u8) -> Result<()> {
    for net in Net::ALL {
        let port = port(&format!("n{number}"), net);
        if succeeds("ip", ["-n", &plan.netns("net"), "link", "show", &port]) {
            run("ip", ["-n", &plan.netns("net"), "link", "del", &port])?;
        }
    }
    remove(&plan.netns(node))
}

/// The switch's port of a member: `MEMBER-NET`.
pub(crate) fn port(member: &str, net: Net) -> String {
    format!("{member}-{}", net.number())
}

/// Gives a namespace its NICs and addresses.
fn attach(plan: &Plan, what: &str, member: &str, host: u8, nets: &[Net]) -> Result<()> {
    add_nics(plan, what, member, host, nets)?;
    batch(Some(&plan.netns(what)), &host_commands(plan, host, nets))
}

fn add_nics(plan: &Plan, what: &str, member: &str, host: u8, nets: &[Net]) -> Result<()> {
    let (switches, netns) = (plan.netns("net"), plan.netns(what));
    let mut outer = Vec::new();
    for &net in nets {
        let (port, nic) = (port(member, net), format!("eth{}", net.number()));
        let mac = mac(plan, net, host);
        outer.push(format!("link add {port} type veth peer name {nic} address {mac} netns {netns}"));
        outer.push(format!("link set {port} master br{} up", net.number()));
    }
    batch(Some(&switches), &outer)?;
    for &net in nets.iter().filter(|net| **net != Net::Management) {
        disable_tx_checksum(&netns, &format!("eth{}", net.number()))?;
        disable_tx_checksum(&switches, &port(member, net))?;
    }
    Ok(())
}

/// The MAC of a host's NIC.
pub(crate) fn mac(plan: &Plan, net: Net, host: u8) -> String {
    format!("52:54:00:{:02x}:{:02x}:{host:02x}", plan.index, net.number())
}

/// The `ip` commands that give a host its addresses and routes. The default gateway is the outside host, so that
/// no packet reaches a real network.
fn host_commands(plan: &Plan, host: u8, nets: &[Net]) -> Vec<String> {
    let mut lines = vec!["link set lo up".to_owned()];
    for &net in nets {
        let nic = format!("eth{}", net.number());
        for prefix in plan.prefixes(net, host) {
            lines.push(format!("address add {prefix} dev {nic}{}", nodad(&prefix)));
        }
        lines.push(format!("link set {nic} up"));
    }
    lines.extend(vlan::routes(plan));
    if host != HOST_OUTSIDE {
        let gateways = plan.addresses(Net::Management, HOST_OUTSIDE);
        lines.extend(gateways.iter().map(|gateway| format!("route add default via {gateway}")));
    }
    lines
}

/// Adds a guest's taps, named like a node's ports. Returns the `ip` commands for the guest itself.
pub(crate) fn add_guest(plan: &Plan, node: &Node) -> Result<Vec<String>> {
    let lines = Net::ALL.map(|net| {
        let port = port(&node.member(), net);
        [format!("tuntap add {port} mode tap"), format!("link set {port} master br{} up", net.number())]
    });
    batch(Some(&plan.netns("net")), lines.as_flattened())?;
    Ok(host_commands(plan, node.host(), &Net::ALL))
}

/// A veth leaves checksums unfinished, and the userspace datapath forwards them that way.
pub(crate) fn disable_tx_checksum(netns: &str, nic: &str) -> Result<()> {
    run("ip", ["netns", "exec", netns, "ethtool", "-K", nic, "tx", "off"])
}

/// Skips duplicate address detection, since the addresses are unique by construction.
pub(crate) fn nodad(prefix: &str) -> &'static str {
    if prefix.contains(':') { " nodad" } else { "" }
}

/// Disconnects a member (`n3`, `cp`, `out`) from the given networks. Its link stays up, so packets are
/// dropped silently.
pub fn cut(plan: &Plan, member: &str, nets: &[Net]) -> Result<()> {
    for &net in nets {
        run("ip", ["-n", &plan.netns("net"), "link", "set", &port(member, net), "nomaster"])?;
    }
    Ok(())
}

/// Whether any port of a member is off its bridge.
pub fn is_cut(plan: &Plan, member: &str) -> Result<bool> {
    Ok(!cut_nets(plan, member)?.is_empty())
}

fn cut_nets(plan: &Plan, member: &str) -> Result<Vec<Net>> {
    let links = capture(&mut command("ip", ["-n", &plan.netns("net"), "-o", "link", "show", "nomaster"]))?;
    Ok(Net::ALL.into_iter().filter(|net| links.contains(&format!(": {}@", port(member, *net)))).collect())
}

/// Puts a member's ports back.
pub fn heal(plan: &Plan, member: &str, nets: &[Net]) -> Result<()> {
    for &net in nets {
        let bridge = format!("br{}", net.number());
        run("ip", ["-n", &plan.netns("net"), "link", "set", &port(member, net), "master", &bridge])?;
    }
    Ok(())
}

/// Runs `during` while a member's port on that network drops Geneve and VXLAN packets, and nothing else.
pub fn without_tunnels<T>(
    plan: &Plan,
    member: &str,
    net: Net,
    during: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let nft = |script: &str| run("ip", ["netns", "exec", &plan.netns("net"), "nft", script]);
    let (table, port) = (format!("bridge tunnels-{member}"), port(member, net));
    let drop = "udp dport { 6081, 4789 } drop";

    nft(&format!(
        "table {table} {{ chain forward {{ type filter hook forward priority 0; \
         iifname {port} {drop}; oifname {port} {drop}; }}; }}"
    ))?;
    let result = during();
    nft(&format!("delete table {table}"))?;
    result
}

/// Routes the pod network from the control plane through a node, so that the
/// API server reaches webhooks and aggregated APIs that run in pods.
pub fn route_pods(plan: &Plan, node_host: u8) -> Result<()> {
    use crate::plan::POD_CIDR;
    let gateways = plan.addresses(Net::Management, node_host);
    let cidrs = plan.family.select(POD_CIDR.0, POD_CIDR.1);
    let lines: Vec<_> = cidrs
        .iter()
        .zip(gateways)
        .map(|(cidr, gateway)| format!("route replace {cidr} via {gateway}"))
        .collect();
    batch(Some(&plan.netns("cp")), &lines)
}

/// Removes a named namespace; absent is fine.
pub fn remove(name: &str) -> Result<()> {
    if path(name).exists() { run("ip", ["netns", "del", name]) } else { Ok(()) }
}

/// Whether any lab has its networks on this machine.
pub fn any_lab() -> bool {
    let names = std::fs::read_dir(FOLDER).into_iter().flatten().flatten();
    names.filter_map(|entry| entry.file_name().into_string().ok()).any(|name| is_switches(&name))
}

/// Whether a namespace is one that [`Plan::netns`] calls `net`.
fn is_switches(name: &str) -> bool {
    let index = name.strip_prefix("weir").and_then(|rest| rest.strip_suffix("-net"));
    index.is_some_and(|index| index.parse::<u8>().is_ok())
}

/// Removes every namespace and link of a lab.
pub fn destroy(plan: &Plan) -> Result<()> {
    let prefix = plan.netns("");
    let names = std::fs::read_dir(FOLDER).into_iter().flatten().flatten();
    let mut names: Vec<_> = names.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    names.retain(|name| name.starts_with(&prefix));
    // Remove `net` last, since it is the claim on the index.
    names.sort_by_key(|name| *name == plan.netns("net"));
    let link = plan.machine_link();
    if Path::new("/sys/class/net").join(&link).exists() {
        run("ip", ["link", "del", &link])?;
    }
    names.iter().try_for_each(|name| remove(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Family;

    #[test]
    fn switches_are_known_by_name() {
        let plan = Plan { name: "x".into(), index: 7, family: Family::Dual };
        assert!(is_switches(&plan.netns("net")));
        assert!(!is_switches(&plan.netns("n1")));
        assert!(!is_switches("weir-net"));
    }
}
