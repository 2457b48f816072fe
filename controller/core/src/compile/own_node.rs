//! The ACLs that keep a NetworkPolicy from separating a pod and its own node, and the way back for what that node forwards.
//!
//! OVN cannot see where the node sends a packet next. The exemption for egress therefore leaves out the ports that
//! the node forwards, and the pod's policies decide about those as they do for any other node.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use crds::names;
use crds::net::{self, DualIps, Family};
use crds::source_ports::{FIRST_CLIENT, FORWARDED, OWN, PRIVILEGED};
use ipnet::IpNet;

use super::admin_policy::LAST;
use super::build::acl::{self, Addresses, Direction, FAMILIES, Rule};
use super::build::rows::{self, DEFAULT_TIER, RULE_OWNER};
use super::external::steering;
use super::policy::{DROP, NODE};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, NODE_SET, RowKey, Table};
use crate::model::links::{Link, UNUSUAL_NODE_PORT};
use crate::model::projected::{Allocation, NodeView, SharedUnit};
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
        for from_node in from_node(view, address) {
            let matching = Direction::Ingress.of_group(&group, &from_node);
            Direction::Ingress.acl(&group, (DEFAULT_TIER, NODE), &matching, "allow-related").add(facts);
        }

        let to_node = Direction::Egress.of_group(&group, &format!("{ip}.dst == {address}"));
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

/// The matches of a node's own connections to its pods.
///
/// An underlay pod also sees the node's address on what the node masquerades. The daemon gives that other source ports.
fn from_node(view: &dyn View, address: IpAddr) -> Vec<String> {
    let source = format!("{}.src == {address}", rows::ip_field(&address));
    let with_vlan =
        view.stores().linked_objects(Kind::Subnet, Link::WithVlan).map(|subnet| &subnet.meta().name);
    let underlay: Vec<IpNet> = with_vlan
        .filter(|name| view.subnet(name).is_some_and(|subnet| !subnet.has_logical_gateway()))
        .flat_map(|name| steering::cidrs(view, name))
        .filter(|cidr| cidr.addr().is_ipv4() == address.is_ipv4())
        .collect();
    if underlay.is_empty() || view.config().secondary {
        return vec![source];
    }

    let everything = IpNet::new(address, 0).map(|net| net.trunc());
    let others = everything.into_iter().flat_map(|all| net::subtract(all, &underlay)).collect();
    let to_others =
        Rule { destinations: vec![Addresses { cidrs: others, ..Addresses::default() }], ..Rule::default() };

    let own_ports = Protocol::ALL.map(|protocol| {
        let port = format!("{}.src", protocol.name());
        format!("{port} <= {} || {} <= {port} <= {}", PRIVILEGED.end(), OWN.start(), OWN.end())
    });
    let icmp = if address.is_ipv4() { "icmp4" } else { "icmp6" };
    let conditions = to_others.matches().into_iter().map(|(_, matching)| matching);
    let conditions = conditions.chain([format!("({} || {icmp})", own_ports.join(" || "))]);
    conditions.map(|condition| format!("{source} && {condition}")).collect()
}

/// The unit of [`SharedUnit::NodeAddresses`]: the sets that [`return_forwarded`] fills.
pub(super) fn address_sets(facts: &mut Facts) {
    for family in FAMILIES {
        rows::root(Table::AddressSet, &rows::address_set(NODE_SET, family).key).ids(&[RULE_OWNER]).add(facts);
    }
}

/// Returns the replies of a node's pods through that node, if it has forwarded another node's connection to them, as for
/// a hostPort. The daemon gives such a connection one of the `FORWARDED` ports, and leaves its address.
pub(super) fn return_forwarded(
    view: &dyn View,
    name: &str,
    node: &NodeView,
    join: &Allocation,
    facts: &mut Facts,
) {
    if view.config().secondary {
        return;
    }
    rows::need(facts, SharedUnit::NodeAddresses);
    let internal = DualIps { v4: node.ipv4, v6: node.ipv6 };
    facts.entries.extend(internal.iter().map(|ip| rows::address(NODE_SET, ip)));

    // Both ranges are prefixes, and a mask costs one flow where a comparison costs many.
    let forwarded = FORWARDED.start();
    let ports = Protocol::ALL.map(|protocol| {
        let protocol = protocol.name();
        format!("({protocol}.src == 0/{FIRST_CLIENT:#x} && {protocol}.dst == {forwarded:#x}/{forwarded:#x})")
    });
    let here = format!("is_chassis_resident({:?})", names::node_port(name));

    for hop in join.ips() {
        let nodes = rows::address_set(NODE_SET, Family::of(&hop)).key;
        let matching =
            format!("{}.dst == ${nodes} && {here} && ({})", rows::ip_field(&hop), ports.join(" || "));
        let ids = [("node", name), RULE_OWNER];
        rows::policy(facts, &view.config().cluster_router, rows::TO_NODE + 1, &matching, Some(hop), &ids);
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
