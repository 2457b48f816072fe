//! Masquerades the connections that this node forwards to a pod, as for a hostPort, whose replies would otherwise take
//! another way and miss the reverse translation.
//!
//! An outside client keeps its address under a distributed gateway, or a centralized one that uses only this node. ECMP
//! with `gatewayNodeSelectors` counts as using other nodes.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::inputs::{Inputs, SubnetInput};
use super::matches::{Names, not_to, rule};
use crate::host::firewall::{Family, Rule};

/// Replies to the node's own addresses come back anyway.
const FORWARDED: &str = "-m addrtype ! --src-type LOCAL";

/// The addresses in both CIDRs.
fn common(a: IpNet, b: IpNet) -> Option<IpNet> {
    if a.contains(&b) { Some(b) } else { b.contains(&a).then_some(a) }
}

/// `rerouted` has the pods whose traffic leaves through a gateway pod or the router's NAT. `translated` matches the
/// connections whose destination the node has changed.
pub(super) fn rules(
    inputs: &Inputs,
    rerouted: &BTreeSet<IpNet>,
    family: Family,
    names: &Names,
    translated: &str,
) -> Vec<Rule> {
    let cidr =
        |subnet: &SubnetInput| subnet.cidrs.iter().copied().find(|net| Family::of(&net.addr()) == family);
    let anyone =
        if family == Family::V4 { IpNet::V4(Default::default()) } else { IpNet::V6(Default::default()) };
    // The router puts what is for these networks on their VLAN.
    let u2o: Vec<_> =
        inputs.subnets.iter().filter(|subnet| subnet.underlay && subnet.u2o).filter_map(cidr).collect();
    let mut rules = Vec::new();
    for subnet in inputs.subnets.iter().filter(|subnet| !subnet.join) {
        let Some(all) = cidr(subnet) else { continue };
        let paths: Vec<_> = if subnet.underlay || subnet.remote_gateway {
            vec![(anyone, all)]
        } else {
            let pods = rerouted.iter().filter_map(|net| common(*net, all));
            pods.map(|pods| (anyone, pods)).chain(u2o.iter().map(|clients| (*clients, all))).collect()
        };
        // A private subnet admits the node, so only clients that it allows are given the node's address.
        let allowed = subnet.private_allows.as_deref().unwrap_or(std::slice::from_ref(&anyone));
        let paths = paths.into_iter().flat_map(|(clients, pods)| {
            allowed.iter().filter_map(move |allowed| Some((common(*allowed, clients)?, pods)))
        });
        for (clients, pods) in paths.collect::<BTreeSet<_>>() {
            // iptables-save prints no source for a /0.
            let mut path =
                if clients == anyone { format!("-d {pods}") } else { format!("-s {clients} -d {pods}") };
            if subnet.underlay {
                path = format!("{path} {}", not_to(&names.other_node_addr));
            }
            rules.push(rule(&[&path, FORWARDED, translated, "-j OVN-MASQUERADE"]));
        }
    }
    rules
}
