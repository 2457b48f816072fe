//! A node on which the plugin from which the cluster is switching still runs.
//!
//! Each plugin would masquerade connections to the other's pods, and policies would then see a node's address. A
//! connection is translated only once, so an earlier chain translates it to its own source address.

use std::net::IpAddr;

use crds::keys;
use ipnet::IpNet;

use crate::host::nft::Table;
use crate::kube::NodeView;
use crate::routing::Inputs;

pub(crate) const TABLE: Table = Table::inet("weir-previous-pods");

/// Whether the node's new pods belong to Weir.
pub(crate) fn has_switched(node: &NodeView) -> bool {
    node.labels.get(keys::MIGRATED).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

pub(super) fn script(ranges: &[IpNet], inputs: &Inputs) -> String {
    let overlays = inputs.subnets.iter().filter(|subnet| !subnet.underlay);
    let subnets = IpNet::aggregate(&overlays.flat_map(|subnet| subnet.cidrs.iter().copied()).collect());
    let nodes: Vec<IpNet> =
        inputs.other_node_ips.union(&inputs.other_node_addresses).map(|ip| (*ip).into()).collect();

    let mut input = String::new();
    let mut forward = String::new();
    let mut postrouting = String::new();
    for range in ranges {
        let ip = if range.addr().is_ipv4() { "ip" } else { "ip6" };
        input += &format!("iif != lo {ip} saddr {range} jump closed-ports\n");
        if let Some(nodes) = set_of_family(&nodes, range.addr()) {
            forward += &format!("{ip} saddr {range} {ip} daddr {nodes} jump closed-ports\n");
        }
        if let Some(subnets) = set_of_family(&subnets, range.addr()) {
            postrouting += &format!("{ip} saddr {range} {ip} daddr {subnets} snat {ip} to {ip} saddr\n");
            postrouting += &format!("{ip} saddr {subnets} {ip} daddr {range} snat {ip} to {ip} saddr\n");
        }
    }

    let mut closed = String::new();
    for (protocol, ports) in [("tcp", &inputs.config.refused_tcp), ("udp", &inputs.config.refused_udp)] {
        for (first, last) in ports {
            closed += &format!("{protocol} dport >= {first} {protocol} dport <= {last} reject\n");
        }
    }

    // kube-proxy sets the mark if the reply has to return through this node.
    TABLE.script(&format!(
        "chain closed-ports {{\n{closed}}}\n\
         chain input {{\ntype filter hook input priority filter\n{input}}}\n\
         chain forward {{\ntype filter hook forward priority filter\n{forward}}}\n\
         chain postrouting {{\ntype nat hook postrouting priority srcnat - 20\n\
         meta mark & 0x4000 != 0 return\n{postrouting}}}\n"
    ))
}

/// The networks of one address's family as an nftables set, which cannot be empty.
fn set_of_family(networks: &[IpNet], like: IpAddr) -> Option<String> {
    let of_family = networks.iter().filter(|network| network.addr().is_ipv4() == like.is_ipv4());
    let texts: Vec<_> = of_family.map(IpNet::to_string).collect();
    (!texts.is_empty()).then(|| format!("{{ {} }}", texts.join(", ")))
}
