//! ACLs on a subnet's switch: those of a private subnet, and those of the spec. They change in one
//! transaction, so a private subnet is never open in between.
//!
//! A private subnet drops what goes to any port of its switch. That includes the port to the router,
//! which isolates it in both directions. Nodes may enter with their own addresses too: one ACL per
//! family refers to a set of all of them. What it admits is exempt from that drop and from no other.
//!
//! NetworkPolicies share the tier of these ACLs and outrank most. For the pods of restricted namespaces, the list
//! is therefore repeated in the first tier, where whatever it does not drop passes on.
//!
//! Weir's `pass` ACLs of priority 0 keep a forbidden connection blocked through OVN's tiers, so a subnet ACL of
//! priority 0 is written at 1, and those directly above it move up with it. ACLs that were added with `ovn-nbctl` stay,
//! unless they carry Kube-OVN's `external_ids`.
//!
//! A `drop` or `reject` entry may use `ct.inv` only as `!ct.inv`, and may not use `ct_state`: OVS would refuse its
//! flow, and with it all later flow updates on every node.

use std::collections::{BTreeMap, BTreeSet};

use crds::{SubnetSpec, names, net};
use ipnet::IpNet;
use ovsdb::Value;

use super::super::admin_policy::LAST;
use super::super::{meters, revocation};
use crate::compile::build::acl::{self, Direction};
use crate::compile::build::rows::{self, RowBuilder, VLAN_GROUP};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Keep, RowKey, Table};
use crate::model::projected::SubnetView;
use crate::model::strings::digest;
use crate::model::validate;

/// Traffic within a subnet whose spec has ACLs.
const WITHIN: i64 = 1900;
/// The drop of a private subnet. What it admits is one higher.
const PRIVATE_DROP: i64 = 1000;
/// The tier and priority of the exemptions at the localnet and router ports, ahead of all of the subnet's rules.
const EXEMPT: (i64, i64) = (rows::DEFAULT_TIER - 1, 1000);

const TO_PORT: &str = "to-lport";

/// One ACL.
struct Acl<'a> {
    direction: &'a str,
    priority: i64,
    matching: String,
    action: &'a str,
    /// It is one of `spec.acls`, or `allowEWTraffic`.
    of_spec: bool,
}

impl Acl<'_> {
    fn drops(&self) -> bool {
        matches!(self.action, "drop" | "reject")
    }
}

/// The port group of a subnet's restricted pods.
pub(super) fn restricted_group(subnet: &str) -> RowKey {
    RowKey::new(Table::PortGroup, format!("{}{}", names::RESTRICTED_GROUP, digest(&subnet)))
}

fn has_rules(spec: &SubnetSpec) -> bool {
    spec.private || !spec.acls.is_empty()
}

/// Puts a restricted pod's port under its subnet's rules. An invalid subnet's group keeps its members.
pub(in crate::compile) fn join_restricted(name: &str, subnet: &SubnetView, port: &str, facts: &mut Facts) {
    if has_rules(&subnet.spec)
        && subnet.invalid.is_none()
        && subnet.is_ovn()
        && !crds::routed::is_segment(name)
    {
        facts.members.push(rows::member(&restricted_group(name).key, port));
    }
}

/// The port group of all pods of a subnet that has rules and a VLAN.
fn vlan_group(subnet: &str) -> RowKey {
    RowKey::new(Table::PortGroup, format!("{VLAN_GROUP}{}", digest(&subnet)))
}

pub(in crate::compile) fn join_vlan(name: &str, subnet: &SubnetView, port: &str, facts: &mut Facts) {
    if has_rules(&subnet.spec) && !subnet.spec.vlan.is_empty() && subnet.invalid.is_none() && subnet.is_ovn()
    {
        facts.members.push(rows::member(&vlan_group(name).key, port));
    }
}

/// Between nodes, a packet also passes the localnet port, where no pod's policy or security group outranks the subnet's
/// rules. What comes from a pod or goes to one is exempt there, since that pod's own port decides.
fn exempt_localnet(name: &str, spec: &SubnetSpec, facts: &mut Facts) {
    let (switch, group) = (RowKey::new(Table::LogicalSwitch, name), vlan_group(name));
    rows::root(Table::PortGroup, &group.key).ids(&[("subnet", name)]).add(facts);
    let localnet = names::localnet_port(name);
    for ip in nets(spec).iter().map(|net| rows::ip_field(&net.addr())) {
        for (direction, port, side) in [("from-lport", "inport", "src"), (TO_PORT, "outport", "dst")] {
            let matching = format!("{port} == {localnet:?} && {ip}.{side} == ${}_{ip}", group.key);
            acl::row(&switch, direction, EXEMPT, &matching, "allow").add(facts);
        }
    }
}

/// A connection through a Service to the client's own subnet leaves for the router and comes back. The backend's port
/// decides, as it does without the Service.
fn exempt_router(name: &str, spec: &SubnetSpec, facts: &mut Facts) {
    let (switch, port) = (RowKey::new(Table::LogicalSwitch, name), names::switch_port(name, &spec.vpc));
    let gateways = net::parse_dual_ips(&spec.gateway).unwrap_or_default();
    for (net, gateway) in nets(spec).into_iter().zip(gateways.iter()) {
        let Some(pods) = acl::set_of(&net::subtract(net, &[gateway.into()]), net::Family::of(&gateway))
        else {
            continue;
        };
        let matching = format!("outport == {port:?} && {}.dst == {pods}", rows::ip_field(&gateway));
        acl::row(&switch, TO_PORT, EXEMPT, &matching, "allow").add(facts);
    }
}

/// Adds the ACLs, and returns the entries that refer to a set that does not exist.
pub(super) fn rows(view: &dyn View, name: &str, spec: &SubnetSpec, facts: &mut Facts) -> Vec<String> {
    let (mut acls, mut inert) = (Vec::new(), Vec::new());
    for (index, (acl, parsed)) in spec.acls.iter().zip(validate::subnet::acls(spec)).enumerate() {
        let (direction, priority) = (&*acl.direction, i64::from(acl.priority));
        let Ok(matching) = parsed else {
            // An earlier release may have written it.
            let key = rows::acl_key(
                Table::LogicalSwitch,
                name,
                direction,
                rows::DEFAULT_TIER,
                priority,
                acl.r#match.trim(),
            );
            facts.keeps.push(Keep::Row(RowKey::new(Table::Acl, key)));
            continue;
        };
        inert.extend(rows::missing_set(view, &matching).map(|missing| format!("acls[{index}]: {missing}")));
        acls.push(Acl {
            direction,
            priority,
            matching: matching.to_string(),
            action: &acl.action,
            of_spec: true,
        });
    }
    if !spec.acls.is_empty() && spec.allow_ew_traffic {
        for net in nets(spec) {
            for (direction, action) in [("from-lport", "allow"), (TO_PORT, EXEMPTION)] {
                acls.push(Acl {
                    direction,
                    priority: WITHIN,
                    matching: between(&net, &net),
                    action,
                    of_spec: true,
                });
            }
        }
    }
    if spec.private {
        make_private(view, spec, &mut acls);
    }
    for direction in [Direction::Ingress, Direction::Egress] {
        free_lowest_priority(&mut acls, direction);
        if acls.iter().any(|acl| acl.direction == direction.column() && acl.drops()) {
            revocation::need_on_switch(name, direction, facts);
        }
    }
    add(view, name, spec, &acls, facts);
    if acls.iter().any(|acl| acl.of_spec && acl.direction == TO_PORT && acl.drops()) {
        exempt_router(name, spec, facts);
    }
    if has_rules(spec) && !spec.vlan.is_empty() {
        exempt_localnet(name, spec, facts);
    }
    inert
}

/// The action that exempts inbound traffic from the subnet's drops, but not from a baseline policy's.
const EXEMPTION: &str = "pass";

fn nets(spec: &SubnetSpec) -> Vec<IpNet> {
    net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default().iter().collect()
}

fn between(from: &IpNet, to: &IpNet) -> String {
    let field = rows::ip_field(&from.addr());
    format!("{field}.src == {from} && {field}.dst == {to}")
}

fn make_private(view: &dyn View, spec: &SubnetSpec, acls: &mut Vec<Acl<'_>>) {
    let admitted = admitted(view, spec);
    let hides_drop =
        acls.iter().any(|acl| acl.direction == TO_PORT && acl.drops() && acl.priority <= PRIVATE_DROP + 1);
    let priority = if hides_drop { 0 } else { PRIVATE_DROP };
    if hides_drop {
        make_room_below(acls, &admitted);
    }
    let own =
        |priority, matching, action| Acl { direction: TO_PORT, priority, matching, action, of_spec: false };
    let allows = admitted.into_iter().map(|matching| own(priority + 1, matching, EXEMPTION));
    acls.splice(..0, [own(priority, "ip".into(), "drop")].into_iter().chain(allows));
}

/// Frees the priorities 0 and 1 for a private subnet's own ACLs. Entries that its drop would outrank at the usual
/// priority allow only what it admits.
fn make_room_below(acls: &mut [Acl<'_>], admitted: &BTreeSet<String>) {
    let admitted: String = admitted.iter().map(|matching| format!(" || ({matching})")).collect();
    let mut by_priority: BTreeMap<i64, Vec<&mut Acl<'_>>> = BTreeMap::new();
    for acl in acls.iter_mut().filter(|acl| acl.direction == TO_PORT) {
        by_priority.entry(acl.priority).or_default().push(acl);
    }
    for (lowest, (priority, acls)) in (2..).zip(by_priority) {
        for acl in acls {
            if priority <= PRIVATE_DROP && !acl.drops() {
                acl.matching = format!("({}) && (arp{admitted})", acl.matching);
            }
            acl.priority = priority.max(lowest);
        }
    }
}

/// Raises the ACLs above [`revocation::PRIORITY`], and others as far as needed to keep their order.
fn free_lowest_priority(acls: &mut [Acl<'_>], direction: Direction) {
    let applies = |acl: &Acl<'_>| acl.direction == direction.column();
    let used: BTreeSet<i64> = acls.iter().filter(|acl| applies(acl)).map(|acl| acl.priority).collect();
    let mut first_free = revocation::PRIORITY;
    while used.contains(&first_free) {
        first_free += 1;
    }

    for acl in acls.iter_mut().filter(|acl| applies(acl) && acl.priority < first_free) {
        acl.priority += 1;
    }
}

/// The matches of what a private subnet admits.
fn admitted(view: &dyn View, spec: &SubnetSpec) -> BTreeSet<String> {
    let config = view.config();
    let join = view.subnet(&config.node_switch).filter(|join| join.invalid.is_none());
    let join = join.map_or_else(|| config.node_switch_cidr.to_string(), |join| join.spec.cidr_block.clone());
    let join = net::parse_dual_cidrs(&join).unwrap_or_default();
    let mut matches = BTreeSet::new();
    for net in nets(spec) {
        let (ip, v4) = (rows::ip_field(&net.addr()), net.addr().is_ipv4());
        let same_family = |other: &IpNet| other.addr().is_ipv4() == v4;
        matches.extend(join.iter().filter(same_family).map(|nodes| format!("{ip}.src == {nodes}")));
        // A custom VPC's pods may have an address that is a node's elsewhere.
        if *spec.vpc == *config.cluster_router {
            matches.insert(format!("{ip}.src == ${}", rows::nodes_set(v4)));
        }
        matches.insert(between(&net, &net));
        let allowed = spec.allow_subnets.iter().filter_map(|text| text.parse::<IpNet>().ok());
        for allowed in allowed.map(|net| net.trunc()).filter(same_family) {
            matches.insert(format!("({}) || ({})", between(&net, &allowed), between(&allowed, &net)));
        }
    }
    matches
}

fn add(view: &dyn View, name: &str, spec: &SubnetSpec, acls: &[Acl<'_>], facts: &mut Facts) {
    let switch = RowKey::new(Table::LogicalSwitch, name);
    let meter = spec.private.then(|| meters::log(view, "subnet", name, facts)).flatten();
    let logged = |acl: &Acl<'_>, row: RowBuilder| match acl.drops() && !acl.of_spec {
        true => row
            .whole("log", Value::boolean(true))
            .whole("severity", Value::optional(Some("warning")))
            .whole("meter", Value::optional(meter.as_deref()))
            .whole("name", Value::optional(Some(rows::acl_name(name)))),
        false => row,
    };
    let marks = [("parent", name), ("subnet", name)];
    for acl in acls {
        let row =
            acl::row(&switch, acl.direction, (rows::DEFAULT_TIER, acl.priority), &acl.matching, acl.action);
        logged(acl, row.ids(if acl.of_spec { &marks } else { &marks[..1] })).add(facts);
    }
    // OVN 25.03.0 does not commit a connection that only matched `pass`, and then drops its replies.
    let passing: BTreeSet<_> =
        acls.iter().filter(|acl| acl.action == "pass").map(|acl| acl.direction).collect();
    for direction in passing {
        acl::row(&switch, direction, LAST, "ip", "allow-related").add(facts);
    }
    if !has_rules(spec) || !view.stores().any_restricted() {
        return;
    }
    let group = restricted_group(name);
    rows::root(Table::PortGroup, &group.key).ids(&[("subnet", name)]).add(facts);
    for acl in acls {
        let direction = if acl.direction == TO_PORT { Direction::Ingress } else { Direction::Egress };
        // A pod reaches itself through a Service by another ACL of this tier.
        let matching = direction.of_group(&group, &format!("flags.loopback == 0 && ({})", acl.matching));
        let action = if acl.drops() { acl.action } else { "pass" };
        logged(acl, acl::row(&group, acl.direction, (0, acl.priority), &matching, action)).add(facts);
    }
}
