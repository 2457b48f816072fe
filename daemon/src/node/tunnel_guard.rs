//! Keeps the pods of another plugin away from the tunnel port, where they could inject packets into any VPC.
//!
//! The daemon's iptables rules cover only Weir's own subnets.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::host::firewall::Result;
use crate::host::nft;

const TABLE: &str = "weir-tunnels";

/// The chains for one tunnel port and the other nodes' addresses.
fn chains(port: u16, nodes: &BTreeSet<IpAddr>) -> String {
    let (mut forward, mut prerouting) = (String::new(), String::new());
    for (ip, ipv6) in [("ip", false), ("ip6", true)] {
        let set: Vec<_> = nodes.iter().filter(|node| node.is_ipv6() == ipv6).map(IpAddr::to_string).collect();
        if set.is_empty() {
            continue;
        }
        let set = set.join(", ");
        // Masquerading would give a pod's packet the node's address.
        forward += &format!("udp dport {port} {ip} daddr {{ {set} }} drop\n");
        // Untracked, so that no host port or external IP can take it.
        prerouting += &format!("udp dport {port} {ip} saddr {{ {set} }} jump from-node\n");
    }
    format!(
        "chain from-node {{\nfib saddr . iif oif missing drop\nfib daddr type local notrack\n}}\n\
         chain prerouting {{\ntype filter hook prerouting priority raw\n{prerouting}}}\n\
         chain forward {{\ntype filter hook forward priority filter\n{forward}}}\n"
    )
}

/// Writes the table unless it is up to date.
pub(super) async fn ensure(
    table: &mut nft::KeptTable,
    port: u16,
    nodes: &BTreeSet<IpAddr>,
) -> anyhow::Result<()> {
    let chains = chains(port, nodes);
    let script =
        format!("table inet {TABLE}\ndelete table inet {TABLE}\ntable inet {TABLE} {{\n{chains}}}\n");
    table.ensure(TABLE, &script).await.map(drop)
}

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    nft::delete_table(TABLE).await
}
