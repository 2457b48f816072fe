//! The ACLs that keep a NetworkPolicy from separating a pod and its own node.
//!
//! OVN cannot see where the node sends a packet next. The exemption for egress therefore leaves out the ports that
//! the node forwards, and the pod's policies decide about those as they do for any other node.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use crds::names;
use crds::net::DualIps;

use super::acl::{self, Direction};
use super::admin_policy::LAST;
use super::policy::{DROP, NODE};
use super::rows::{self, DEFAULT_TIER};
use crate::compile::view::View;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::links::{Link, UNUSUAL_NODE_PORT};
use crate::model::projected::{Allocation, NodeView};
use crate::model::watched::{Parsed, Protocol, ServiceSpec};
use crate::stores::StoreReader;

/// The addresses from which a node talks to its pods.
pub(crate) fn addresses(node: &NodeView, join: &Allocation) -> DualIps {
    DualIps { v4: node.ipv4.or(join.v4), v6: node.ipv6.or(join.v6) }
}

pub(super) fn allow(view: &dyn View, node: &str, addresses: impl Iterator<Item = IpAddr>, facts: &mut Facts) {
    // These ACLs outrank other drops too, so a restricted namespace must not be able to switch them on.
    if !view.config().enable_np || !(view.stores().any_policy() || view.stores().any_restricted()) {
        return;
    }
    let group = RowKey::new(Table::PortGroup, names::node_group(node));
    for address in addresses {
        let ip = rows::ip_field(&address);
        // Without the port in a match, every node would install the flows of all nodes' pods.
        let from_node = Direction::Ingress.of_group(&group, &format!("{ip}.src == {address}"));
        let to_node = Direction::Egress.of_group(&group, &format!("{ip}.dst == {address}"));
        Direction::Ingress.acl(&group, (DEFAULT_TIER, NODE), &from_node, "allow-related").add(facts);
        Direction::Egress.acl(&group, LAST, &to_node, "allow-related").add(facts);
        let forwarded = forwarded(view.stores(), node, address);
        // One ACL, because northd rebuilds all ACLs of a switch when one of them changes.
        let listeners =
            Protocol::ALL.map(|protocol| acl::ports(protocol.name(), &others(&forwarded, protocol)));
        let icmp = if address.is_ipv4() { "icmp4" } else { "icmp6" };
        let matching = format!("{to_node} && ({} || {icmp})", listeners.join(" || "));
        Direction::Egress.acl(&group, (DEFAULT_TIER, DROP), &matching, "pass").add(facts);
    }
}

/// Whether the exemption for egress leaves a port out.
pub(crate) fn is_forwarded(
    stores: StoreReader<'_>,
    node: &str,
    address: IpAddr,
    port: (Protocol, u16),
) -> bool {
    ServiceSpec::NODE_PORTS.contains(&port.1) || forwarded(stores, node, address).contains(&port)
}

/// The ports of a node's address that lead to a pod or Service, beside the usual NodePorts. Those are left out as a
/// range, so that a new Service rewrites no ACL.
fn forwarded(stores: StoreReader<'_>, node: &str, address: IpAddr) -> BTreeSet<(Protocol, u16)> {
    let ports = |link| stores.linked::<Parsed<ServiceSpec>>(link).flat_map(|service| &service.spec.ports);
    let external = ports(Link::Address(address)).map(|port| (port.protocol, port.port));
    let node_ports = ports(UNUSUAL_NODE_PORT).filter_map(|port| Some((port.protocol, port.on_node?)));
    stores.host_ports(node).chain(external).chain(node_ports).collect()
}

/// The ports of a protocol that the node does not forward.
fn others(forwarded: &BTreeSet<(Protocol, u16)>, protocol: Protocol) -> Vec<RangeInclusive<u16>> {
    let single = forwarded.iter().filter(|(other, _)| *other == protocol).map(|(_, port)| (*port, *port));
    let holes: BTreeSet<_> = single.chain([ServiceSpec::NODE_PORTS.into_inner()]).collect();
    let (mut ranges, mut next) = (Vec::new(), 0);
    for (first, last) in holes {
        ranges.extend((next < first).then(|| next..=first - 1));
        let Some(after) = last.checked_add(1) else { return ranges };
        next = next.max(after);
    }
    ranges.push(next..=u16::MAX);
    ranges
}
