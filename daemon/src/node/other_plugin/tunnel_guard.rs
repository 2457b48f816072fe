//! Keeps the pods of another plugin away from the tunnel port, where they could inject packets into any VPC.
//!
//! The daemon's iptables rules cover only Weir's own subnets.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::host::nft::{Table, set_of};

pub(crate) const TABLE: Table = Table::inet("weir-tunnels");

/// The table for one tunnel port and the other nodes' addresses.
pub(super) fn script(port: u16, nodes: &BTreeSet<IpAddr>) -> String {
    let (mut forward, mut prerouting) = (String::new(), String::new());
    for (ip, ipv6) in [("ip", false), ("ip6", true)] {
        let Some(set) = set_of(nodes, ipv6) else { continue };
        // Masquerading would give a pod's packet the node's address.
        forward += &format!("udp dport {port} {ip} daddr {set} drop\n");
        // Untracked, so that no host port or external IP can take it.
        prerouting += &format!("udp dport {port} {ip} saddr {set} jump from-node\n");
    }
    TABLE.script(&format!(
        "chain from-node {{\nfib saddr . iif oif missing drop\nfib daddr type local notrack\n}}\n\
         chain prerouting {{\ntype filter hook prerouting priority raw\n{prerouting}}}\n\
         chain forward {{\ntype filter hook forward priority filter\n{forward}}}\n"
    ))
}
