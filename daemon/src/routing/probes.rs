//! The iptables rules that bring the kubelet's connections to pods in custom VPCs to the probe proxy.
//!
//! The rules depend on subnets only. They queue the SYN, and the proxy marks it after looking at the node's pods, so a
//! hook that runs as its container starts never waits for a rule.
//!
//! 1. The chain `OVN-PROBES` of the table `mangle` puts SYNs from root's processes on the node to custom VPCs' CIDRs in
//!    netfilter queue 8102.
//! 2. The daemon lets a SYN go on unchanged unless it is the kubelet's, and a pod on the node has a probe on that
//!    address and port. For a TCP probe it first connects to the pod, and refuses the SYN if that fails.
//! 3. `OVN-PROBES` of the table `nat` redirects the connection to port 8102 on the loopback address, where the daemon
//!    relays it.
//!
//! The rules are removed when the daemon starts with `--enable-tproxy=false`, and by `--cleanup`. Kube-OVN's tproxy chains are
//! removed too; its routing table 10001 stays and has no effect.

use std::collections::BTreeMap;

use ipnet::IpNet;

use super::inputs::prefixes;
use crate::host::firewall::{DesiredTable, Family, Jump, Rule, Table};
use crate::kube::{SubnetView, is_ovn_provider};

/// The proxy's port on the loopback addresses, and the number of its queue.
pub(crate) const PORT: u16 = 8102;
/// The mark of a SYN that goes to the proxy.
pub(crate) const PROXY: u32 = 0x20_0000;
/// The mark of a SYN that is answered with a reset.
pub(crate) const REFUSE: u32 = 0x40_0000;
/// The chain in the tables `mangle` and `nat`.
pub(super) const CHAIN: &str = "OVN-PROBES";

/// Whether nodes have no path to a subnet's pods.
pub(crate) fn is_isolated(subnet: &SubnetView, cluster_router: &str) -> bool {
    is_ovn_provider(&subnet.provider) && !subnet.in_default_vpc(cluster_router) && !subnet.is_underlay()
}

/// The merged CIDRs of all isolated subnets.
pub(super) fn cidrs(subnets: &[&SubnetView], cluster_router: &str) -> Vec<IpNet> {
    let isolated = subnets.iter().filter(|subnet| is_isolated(subnet, cluster_router));
    IpNet::aggregate(&isolated.flat_map(|subnet| prefixes(&subnet.cidr_block)).collect())
}

/// Adds the rules for the CIDRs of one family, or their removal if there are none.
pub(super) fn add_rules(tables: &mut BTreeMap<Table, DesiredTable>, cidrs: &[IpNet], family: Family) {
    // Kube-OVN's chains would divert probes to a listener that no longer exists.
    let mangle = tables.entry(Table::Mangle).or_default();
    mangle.retired.extend(["OVN-OUTPUT", "OVN-PREROUTING", CHAIN].map(str::to_owned));
    tables.entry(Table::Nat).or_default().retired.insert(CHAIN.to_owned());

    // Without the bypass, a node whose own network overlaps a VPC's would depend on the daemon to reach it.
    let queue = |cidr: &IpNet| {
        let to = if cidr.prefix_len() == 0 { String::new() } else { format!("-d {cidr} ") };
        Rule::new(format!(
            "{to}-p tcp -m tcp --tcp-flags FIN,SYN,RST,ACK SYN -m owner --uid-owner 0 \
             -j NFQUEUE --queue-num {PORT} --queue-bypass"
        ))
    };
    let queues: Vec<Rule> =
        cidrs.iter().filter(|cidr| Family::of(&cidr.addr()) == family).map(queue).collect();
    if queues.is_empty() {
        return;
    }
    let redirect = Rule::new(format!("-p tcp -m mark --mark {PROXY:#x} -j REDIRECT --to-ports {PORT}"));
    for (table, rules) in [(Table::Mangle, queues), (Table::Nat, vec![redirect])] {
        let table = tables.entry(table).or_default();
        table.chains.insert(CHAIN.to_owned(), rules);
        let comment = "kube-ovn probe rules".to_owned();
        table.jumps.push(Jump { from: "OUTPUT".into(), to: CHAIN.into(), comment, before: None });
    }
    let refuse = Rule::new(format!("-p tcp -m mark --mark {REFUSE:#x} -j REJECT --reject-with tcp-reset"));
    tables.entry(Table::Filter).or_default().chains.entry("OVN-OUTPUT".to_owned()).or_default().push(refuse);
}
