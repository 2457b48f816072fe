//! Packet marks, matches and targets shared by desired and obsolete rules, in `iptables-save` notation.

use super::sets::set_name;
use crate::host::firewall::{Family, Rule};

pub(super) const NAT: &str = "0x90001/0x90001";
pub(super) const FORWARD: &str = "0x90002/0x90002";
pub(super) const MASQUERADE: &str = "0x4000/0x4000";
/// The `portmap` plugin sets it to masquerade a hostPort's clients in the pod's own subnet.
pub(super) const PORTMAP: &str = "0x2000/0x2000";
pub(super) const LOCAL_ONLY: &str = "0x80000/0x80000";
/// OVN sets it on a pod's UDP replies; see the controller's `compile/subnet/replies.rs`.
pub(super) const REPLY: &str = "0x20/0x20";
pub(super) const CLEAR: &str = "-j MARK --set-xmark 0x0/0xffffffff";

/// What a counter's comment begins with; the subnet's name follows.
pub(super) const COUNTER: &str = "ovn-subnet-gateway,";

/// The names of the managed ipsets of one family.
pub(super) struct Names {
    pub(super) services: String,
    pub(super) subnets: String,
    pub(super) nat: String,
    pub(super) nat_policy: String,
    pub(super) distributed: String,
    pub(super) other_node: String,
    pub(super) other_node_addr: String,
    pub(super) underlay_pods: String,
    pub(super) underlay_hosts: String,
}

impl Names {
    pub(super) fn new(family: Family) -> Self {
        let name = |id: &str| set_name(family, id);
        Self {
            services: name("services"),
            subnets: name("subnets"),
            nat: name("subnets-nat"),
            nat_policy: name("subnets-nat-policy"),
            distributed: name("subnets-distributed-gw"),
            other_node: name("other-node"),
            other_node_addr: name("other-node-addr"),
            underlay_pods: name("underlay-pods"),
            underlay_hosts: name("underlay-hosts"),
        }
    }
}

pub(super) fn from(set: &str) -> String {
    format!("-m set --match-set {set} src")
}

pub(super) fn to(set: &str) -> String {
    format!("-m set --match-set {set} dst")
}

pub(super) fn not_from(set: &str) -> String {
    format!("-m set ! --match-set {set} src")
}

pub(super) fn not_to(set: &str) -> String {
    format!("-m set ! --match-set {set} dst")
}

pub(super) fn marked(mark: &str) -> String {
    format!("-m mark --mark {mark}")
}

pub(super) fn set_mark(mark: &str) -> String {
    format!("-j MARK --set-xmark {mark}")
}

pub(super) fn rule(parts: &[&str]) -> Rule {
    Rule::new(parts.join(" "))
}

pub(super) fn accepts(names: &Names) -> Vec<Rule> {
    [from(&names.subnets), to(&names.subnets), from(&names.services), to(&names.services)]
        .iter()
        .map(|expression| rule(&[expression, "-j ACCEPT"]))
        .collect()
}

/// Rejects new connections to Services without endpoints.
pub(super) fn no_end_points(family: Family, names: &Names) -> Rule {
    rule(&[
        "-m mark ! --mark 0x4000/0x4000",
        &to(&names.services),
        "-m conntrack --ctstate NEW",
        &reject(family, "udp"),
    ])
}

pub(super) fn reject(family: Family, protocol: &str) -> String {
    let with = match (protocol, family) {
        ("tcp", _) => "tcp-reset",
        (_, Family::V4) => "icmp-port-unreachable",
        (_, Family::V6) => "icmp6-port-unreachable",
    };
    format!("-j REJECT --reject-with {with}")
}
