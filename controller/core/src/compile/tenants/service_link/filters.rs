//! What may cross a link. The rules apply to each packet of a client, so taking access away also ends open connections.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::names;
use crds::net::Family;
use crds::service_link::SUBNET;
use ipnet::IpNet;
use ovsdb::Value;

use super::target_ports::TargetPorts;
use super::{Link, OWNER, clients, outside, topology};
use crate::compile::build::{acl, rows};
use crate::model::compiled::{Facts, LINK_SET, RowKey, Table};
use crate::model::strings::digest;
use crate::model::watched::Protocol;

/// The priority and action of the router policies. They rank above those of subnets and gateways.
const REVOKE: (i64, &str) = (31_003, "drop");
pub(super) const ALLOW: (i64, &str) = (31_002, "allow");
pub(super) const DROP: (i64, &str) = (31_001, "drop");

pub(super) fn policy(router: &RowKey, (priority, action): (i64, &str), matching: &str, facts: &mut Facts) {
    rows::child(
        Table::Policy,
        &rows::policy_key(&router.key, priority, matching),
        router.clone(),
        "policies",
    )
    .whole("priority", Value::integer(priority))
    .whole("match", Value::string(matching))
    .whole("action", Value::string(action))
    .ids(&[])
    .add(facts);
}

/// Adds a pair of address sets that entries fill. Their common name starts with [`LINK_SET`], or another prefix that has entries.
pub(in crate::compile) fn address_sets(name: &str, facts: &mut Facts) {
    for family in acl::FAMILIES {
        rows::root(Table::AddressSet, &rows::address_set(name, family).key).ids(&[OWNER]).add(facts);
    }
}

/// `vips` are the addresses that the VPC's pods may reach, and `backends` the present and former pods of its exported Services.
pub(super) fn add(link: &Link<'_>, vips: &BTreeSet<IpAddr>, backends: &BTreeSet<IpAddr>, facts: &mut Facts) {
    outbound(link, &Vec::from_iter(vips.iter().copied().map(IpNet::from)), facts);
    inbound(link, backends, facts);
}

fn outbound(link: &Link<'_>, vips: &[IpNet], facts: &mut Facts) {
    let vpc = RowKey::new(Table::LogicalRouter, link.name().clone());
    let switch = link.switch();
    let from_vpc = from_vpc(link);
    let subnets = link.subnets.iter().map(|(name, _)| format!("{:?}", names::router_port(&vpc.key, name)));
    let subnets = Vec::from_iter(subnets).join(", ");
    for ip in link.address.ips() {
        let family = Family::of(&ip);
        let to = |nets: &[IpNet]| Some(format!("{}.dst == {}", acl::ip(family), acl::set_of(nets, family)?));
        let own = IpNet::from(topology::inner_network(ip).addr());
        let Some(to_link) = to(&[vips, &[own]].concat()) else { continue };
        // Peers and hosts on an external network can send packets to the VPC's router too.
        if !subnets.is_empty() {
            policy(&vpc, ALLOW, &format!("inport == {{{subnets}}} && {to_link}"), facts);
        }
        policy(&vpc, DROP, &to_link, facts);
        acl::row(&switch, "from-lport", (0, 1001), &format!("{from_vpc} && {to_link}"), "allow").add(facts);
        // What still has a VIP after load balancing is for a port that the Service lacks.
        if let Some(untranslated) = to(vips) {
            policy(&link.router(), DROP, &untranslated, facts);
        }
    }
    let priority = if link.settings.nat_outgoing { outside::REST } else { 1000 };
    acl::row(&switch, "from-lport", (0, priority), &format!("{from_vpc} && ip"), "drop").add(facts);
}

/// Ends the connections of removed exports to pods that another export still admits.
pub(super) fn revoke(link: &Link<'_>, ports: &TargetPorts, facts: &mut Facts) {
    let router = link.router();
    for protocol in Protocol::ALL {
        let of_protocol = ports.closed().filter(|(other, _)| *other == protocol);
        let ranges: Vec<_> = of_protocol.map(|(_, port)| port..=port).collect();
        if !ranges.is_empty() {
            let ports = acl::ports(protocol.name(), &ranges);
            policy(&router, REVOKE, &format!("{} && !ct.rpl && {ports}", from_default_vpc(&router)), facts);
        }
    }
}

/// The match on the inner switch of what the VPC sends.
pub(super) fn from_vpc(link: &Link<'_>) -> String {
    format!("inport == {:?}", names::switch_port(&link.switch().key, link.name()))
}

fn from_default_vpc(router: &RowKey) -> String {
    format!("inport == {:?}", names::router_port(&router.key, SUBNET))
}

fn inbound(link: &Link<'_>, backends: &BTreeSet<IpAddr>, facts: &mut Facts) {
    let router = link.router();
    let from_default = from_default_vpc(&router);
    policy(&router, DROP, &from_default, facts);
    policy(&router, ALLOW, &format!("{from_default} && ct.rpl"), facts);
    // A change of an address set costs northd little, unlike one of a policy.
    let sets = format!("{LINK_SET}backends_{}", digest(link.name()));
    address_sets(&sets, facts);
    facts.entries.extend(backends.iter().map(|ip| rows::address(&sets, *ip)));
    let rule = acl::Rule {
        sources: vec![clients::addresses(link.view, &link.settings.export_to, facts)],
        destinations: vec![acl::Addresses { sets: [sets].into(), ..acl::Addresses::default() }],
        ..acl::Rule::default()
    };
    for (_, matching) in rule.matches() {
        policy(&router, ALLOW, &format!("{from_default} && {matching}"), facts);
    }
}
