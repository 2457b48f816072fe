//! ACL rows, and the compiler from rules to OVN matches. A rule holds only typed values and
//! names of address sets, so no user's text reaches a match. Tier, priority and action are
//! the caller's, which lets every kind of policy use it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crds::net::Family;
use ipnet::IpNet;
use ovsdb::Value;

use super::rows::{self, RowBuilder};
use crate::model::compiled::{Column, Facts, RowKey, Table};
use crate::model::cost::{ADDRESSES_PER_ACL, PORTS_PER_ACL};
use crate::model::watched::Protocol;

pub(in crate::compile) const FAMILIES: [Family; 2] = [Family::V4, Family::V6];

/// The match field of a family.
pub(in crate::compile) fn ip(family: Family) -> &'static str {
    match family {
        Family::V4 => "ip4",
        Family::V6 => "ip6",
    }
}

/// Adds a pair of address sets that other units fill.
pub(in crate::compile) fn address_sets(name: &str, facts: &mut Facts) {
    for family in FAMILIES {
        rows::root(Table::AddressSet, &rows::address_set(name, family).key).ids(&[]).add(facts);
    }
}

/// An ACL of a logical switch or port group.
pub(in crate::compile) fn row(
    parent: &RowKey,
    direction: &str,
    (tier, priority): (i64, i64),
    matching: &str,
    action: &str,
) -> RowBuilder {
    let key = rows::acl_key(parent.table, &parent.key, direction, tier, priority, matching);
    rows::child(Table::Acl, &key, parent.clone(), "acls")
        .whole("direction", Value::string(direction))
        .whole("priority", Value::integer(priority))
        .whole("match", Value::string(matching))
        .whole("action", Value::string(action))
        .whole("tier", Value::integer(tier))
        .ids(&[("parent", &parent.key)])
}

/// The direction of traffic as a pod sees it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::compile) enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    pub(in crate::compile) fn name(self) -> &'static str {
        if self == Self::Ingress { "ingress" } else { "egress" }
    }

    /// The value of an ACL's `direction` column.
    pub(in crate::compile) fn column(self) -> &'static str {
        if self == Self::Ingress { "to-lport" } else { "from-lport" }
    }

    /// An ACL for this direction. Egress ACLs apply after load balancing, so they see backends, not VIPs.
    pub(in crate::compile) fn acl(
        self,
        parent: &RowKey,
        rank: (i64, i64),
        matching: &str,
        action: &str,
    ) -> RowBuilder {
        match self {
            Self::Ingress => row(parent, "to-lport", rank, matching, action),
            Self::Egress => row(parent, "from-lport", rank, matching, action)
                .column("options", Column::keys([("apply-after-lb", "true")])),
        }
    }

    /// Restricts a match to the ports of a port group.
    pub(in crate::compile) fn of_group(self, group: &RowKey, matching: &str) -> String {
        let port = if self == Self::Ingress { "outport" } else { "inport" };
        format!("{port} == @{} && {matching}", group.key)
    }
}

/// `{a, b}` for the CIDRs of one family; `None` if there are none.
pub(in crate::compile) fn set_of(nets: &[IpNet], family: Family) -> Option<String> {
    let nets: Vec<String> =
        nets.iter().filter(|net| Family::of(&net.addr()) == family).map(ToString::to_string).collect();
    (!nets.is_empty()).then(|| format!("{{{}}}", nets.join(", ")))
}

/// A union of address sets, by their common names, and CIDRs.
#[derive(Clone, Default)]
pub(in crate::compile) struct Addresses {
    pub(in crate::compile) sets: BTreeSet<String>,
    pub(in crate::compile) cidrs: BTreeSet<IpNet>,
}

impl Addresses {
    /// Alternative clauses; none if no address of the family can match.
    fn clauses(&self, family: Family, side: &str) -> Vec<String> {
        let cidrs = self.cidrs.iter().filter(|net| Family::of(&net.addr()) == family);
        if cidrs.clone().any(|net| net.prefix_len() == 0) {
            return vec![ip(family).into()];
        }
        let sets = self.sets.iter().map(|name| format!("${}", rows::address_set(name, family).key));
        let all: Vec<String> = sets.chain(cidrs.map(ToString::to_string)).collect();
        all.chunks(ADDRESSES_PER_ACL)
            .map(|part| format!("{}.{side} == {{{}}}", ip(family), part.join(", ")))
            .collect()
    }
}

/// Every port of a protocol.
pub(in crate::compile) const ALL_PORTS: RangeInclusive<u16> = 0..=u16::MAX;

/// IP traffic whose source is in all `sources`, whose destination is in all `destinations`,
/// and that goes to one of the `ports`, if any are listed.
#[derive(Clone, Default)]
pub(in crate::compile) struct Rule {
    pub(in crate::compile) sources: Vec<Addresses>,
    pub(in crate::compile) destinations: Vec<Addresses>,
    pub(in crate::compile) ports: BTreeMap<Protocol, Vec<RangeInclusive<u16>>>,
}

impl Rule {
    /// One match per family, protocol and part of a long list. Each clause tests one field, so OVN turns it
    /// into a conjunction whose flows are the sum, not the product, of the clauses.
    pub(in crate::compile) fn matches(&self) -> Vec<(Option<Family>, String)> {
        let mut network = Vec::new();
        if self.sources.is_empty() && self.destinations.is_empty() {
            network.push((None, "ip".to_owned()));
        } else {
            for family in FAMILIES {
                let sources = self.sources.iter().map(|addresses| addresses.clauses(family, "src"));
                let destinations = self.destinations.iter().map(|addresses| addresses.clauses(family, "dst"));
                let both = |left: Vec<String>, right: Vec<String>| {
                    left.iter()
                        .flat_map(|left| right.iter().map(move |right| format!("{left} && {right}")))
                        .collect()
                };
                let matches = sources.chain(destinations).reduce(both).unwrap_or_default();
                network.extend(matches.into_iter().map(|matching| (Some(family), matching)));
            }
        }
        if self.ports.is_empty() {
            return network;
        }
        let transport: Vec<String> = self
            .ports
            .iter()
            .flat_map(|(protocol, ranges)| {
                ranges.chunks(PORTS_PER_ACL).map(|part| ports(protocol.name(), part))
            })
            .collect();
        network
            .iter()
            .flat_map(|(family, network)| {
                transport.iter().map(move |ports| (*family, format!("{network} && {ports}")))
            })
            .collect()
    }
}

pub(in crate::compile) fn ports(protocol: &str, ranges: &[RangeInclusive<u16>]) -> String {
    let clause = |range: &RangeInclusive<u16>| match (range.start(), range.end()) {
        (first, last) if first == last => format!("{protocol}.dst == {first}"),
        (first, last) => format!("{first} <= {protocol}.dst <= {last}"),
    };
    match ranges {
        _ if ranges.contains(&ALL_PORTS) => protocol.into(),
        [one] => clause(one),
        _ => format!("({})", ranges.iter().map(clause).collect::<Vec<_>>().join(" || ")),
    }
}
