//! VPC peerings. Each VPC creates its own router port, which names the other as its peer.
//!
//! In the default VPC, a policy of priority 29001 exempts a peer's destinations from the one that sends pods' traffic
//! to their gateway node.

use std::collections::BTreeSet;

use crds::{VpcSpec, names};
use ipnet::IpNet;
use ovsdb::Value;

use super::routes::Route;
use super::topology::{Kind, Topology};
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::ipam::mac;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::validate;

/// Adds this VPC's ports. Reports invalid entries in `problems`, and returns notes on what the peerings
/// do not connect.
pub(super) fn rows(
    view: &dyn View,
    router: &str,
    spec: &VpcSpec,
    facts: &mut Facts,
    problems: &mut Vec<String>,
) -> Vec<String> {
    let mut waiting = Vec::new();
    for (index, (entry, nets)) in
        spec.vpc_peerings.iter().zip(validate::vpc::peerings(router, spec)).enumerate()
    {
        let Ok(nets) = nets else { continue };
        let place = format!("vpcPeerings[{index}] ({})", entry.remote_vpc);
        let remote = &*entry.remote_vpc;
        let port = names::router_port(router, remote);
        if let Some(subnet) = subnet_of(view, &port) {
            problems.push(format!(
                "{place}: the router port name collides with that of subnet {subnet} ({port}); rename the \
                 subnet or one of the Vpcs"
            ));
            continue;
        }
        let other = view.vpc(remote);
        let back = other
            .as_ref()
            .is_some_and(|vpc| vpc.spec.vpc_peerings.iter().any(|peering| *peering.remote_vpc == *router));
        if !back {
            waiting.push(format!("{place}: Vpc {remote} has no peering back to {router} yet"));
        }
        let mac = mac::format(mac::draw(view.config().seed, &["router port", &port], 0));
        rows::named(Table::LogicalRouterPort, &port, RowKey::new(Table::LogicalRouter, router), "ports")
            .whole("networks", Value::strings(nets.iter().map(ToString::to_string)))
            .whole("peer", Value::optional(Some(names::router_port(remote, router))))
            .initial("mac", Value::string(mac))
            .ids(&[("lr", router)])
            .add(facts);
    }
    if !spec.vpc_peerings.is_empty() {
        let unrouted = view.vpc_subnets(router);
        let unrouted = unrouted.iter().filter_map(|name| steering::check_routed(view, name).err());
        let unrouted: Vec<_> = unrouted.map(|problem| problem.message).collect();
        waiting.extend(
            validate::summary(&unrouted).map(|why| format!("peers cannot reach every subnet: {why}")),
        );
    }
    waiting
}

/// The subnet whose router port has this name, which is `<vpc>-<subnet>`.
fn subnet_of<'a>(view: &dyn View, port: &'a str) -> Option<&'a str> {
    let parts = port.match_indices('-').filter_map(|(at, _)| Some((port.get(..at)?, port.get(at + 1..)?)));
    let of_both = |(vpc, subnet): &(&str, &str)| {
        view.subnet(subnet)
            .is_some_and(|seen| seen.is_ovn() && *seen.spec.vpc == **vpc && seen.invalid.is_none())
    };
    parts.into_iter().find(of_both).map(|(_, subnet)| subnet)
}

/// In the default VPC, a policy sends all traffic of pods to a node. This exempts what is routed to a peer.
pub(super) fn bypass_gateways(router: &str, topology: &Topology, routes: &[Route], facts: &mut Facts) {
    let links = || topology.ports.iter().filter(|port| port.kind == Kind::Peer).flat_map(|port| &port.nets);
    let to_peer =
        routes.iter().filter(|route| !route.source && links().any(|net| net.contains(&route.nexthop)));
    let to = |net: &IpNet| format!("{}.dst == {net}", rows::ip_field(&net.addr()));
    let routed = to_peer.filter_map(|route| topology.in_table(&route.table, &to(&route.prefix)));
    for matching in links().map(to).chain(routed).collect::<BTreeSet<String>>() {
        rows::policy(facts, router, rows::GATEWAY + 1, &matching, None, &[]);
    }
}
