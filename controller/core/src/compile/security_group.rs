//! A SecurityGroup: its port group, ACLs and address sets.
//!
//! A port that names any group is also in the deny-all group, below the groups' rules. Pods put themselves
//! into all of these ([`join`]), in the transaction that creates their port.
//!
//! A group is the port group `ovn.sg.NAME`, and the deny-all group is `ovn.sg.kubeovn_deny_all`. An edit replaces a
//! group's ACLs in one transaction. The `policy` `deny` means the same as `drop`.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::net::{self, Family};
use crds::{SecurityGroupRule, keys, names};
use serde_json::json;

use super::build::acl::{self, Direction, FAMILIES};
use super::build::report::{self, Outcome, conflict, found, invalid};
use super::build::rows::{self, DEFAULT_TIER};
use super::revocation;
use crate::compile::view::View;
use crate::model::compiled::{EntryFact, Facts, Kind, ObjectRef, RowKey, SECURITY_GROUP, Table};
use crate::model::cost;
use crate::model::links::Link;
use crate::model::port_options::{self, PortVip};
use crate::model::projected::{Allocation, PodView, SharedUnit, SubnetView};
use crate::model::settings::access;
use crate::model::validate::summary;
use crate::model::watched::SecurityGroup;

const DENY_ALL: &str = "kubeovn_deny_all";
/// ACL priorities. A rule's is `RULES` minus its own.
const RULES: i64 = 18484;
const BASE: i64 = 2005;
const SAME_GROUP: i64 = 2004;
const DENY: i64 = 2003;

fn port_group(name: &str) -> RowKey {
    RowKey::new(Table::PortGroup, format!("{SECURITY_GROUP}{}", names::dot_form(name)))
}

fn address_set(name: &str, family: Family) -> RowKey {
    let version = if family == Family::V4 { 4 } else { 6 };
    RowKey::new(Table::AddressSet, format!("{}.associated.v{version}", port_group(name).key))
}

/// Checks that the group exists and owns its name in OVN.
fn served<'a>(view: &'a dyn View, name: &str) -> Outcome<&'a Arc<SecurityGroup>> {
    let group = found(view.stores().named::<SecurityGroup>(name), "SecurityGroup", name)?;
    owns_name(view, name).map(|()| group)
}

fn owns_name(view: &dyn View, name: &str) -> Outcome {
    match view.stores().linked::<SecurityGroup>(Link::DotForm(names::dot_form(name).into())).next() {
        Some(first) if *first.meta.name != *name => conflict(format!(
            "SecurityGroups {name} and {} have the same port group name; rename one",
            first.meta.name
        )),
        _ => Ok(()),
    }
}

pub(super) fn compile(view: &dyn View, group: &SecurityGroup, facts: &mut Facts) {
    let served = owns_name(view, &group.meta.name);
    let name = served.is_ok().then(|| port_group(&group.meta.name).key);
    let outcome = served.and_then(|_| rows(view, group, facts));
    let status = json!({
        "portGroup": name.unwrap_or_default(),
        "allowSameGroupTraffic": group.spec.allow_same_group_traffic,
        "ingressLastSyncSuccess": outcome.is_ok(),
        "egressLastSyncSuccess": outcome.is_ok(),
    });
    let rules = group.spec.ingress_rules.len() + group.spec.egress_rules.len();
    report::cost(view, facts, &report::reference(group), &group.meta.uid, cost::ACL * rules as u64);
    report::status(facts, group, &outcome, status);
}

/// Adds the valid rules and reports the others.
fn rows(view: &dyn View, group: &SecurityGroup, facts: &mut Facts) -> Outcome {
    let (name, spec) = (&*group.meta.name, &group.spec);
    let row = port_group(name);
    add_group(name, facts);
    rows::need(facts, SharedUnit::DenyAll);
    for family in FAMILIES {
        rows::root(Table::AddressSet, &address_set(name, family).key).ids(&[("sg", name)]).add(facts);
    }
    let tier = DEFAULT_TIER + i64::from(spec.tier == 1);
    let (mut first, mut problems, mut portless) = (None, Vec::new(), Vec::new());
    for (direction, field, rules) in [
        (Direction::Ingress, "ingressRules", &spec.ingress_rules),
        (Direction::Egress, "egressRules", &spec.egress_rules),
    ] {
        let mut acls = Vec::new();
        for family in FAMILIES.into_iter().filter(|_| spec.allow_same_group_traffic) {
            let peers =
                format!("{}.{} == ${}", acl::ip(family), sides(direction).0, address_set(name, family).key);
            acls.push((SAME_GROUP, peers, "allow-related"));
        }
        for (index, rule) in rules.iter().enumerate() {
            let priority = RULES - i64::from(rule.priority.clamp(1, 16384));
            let (matching, action) = (matching(view, name, direction, rule), action(rule, spec.tier));
            match action.and_then(|action| Ok((matching.clone()?, action))) {
                Ok((matching, action)) => {
                    acls.push((priority, matching, action));
                    if ignores_ports(rule) {
                        portless.push(format!("{field}[{index}]"));
                    }
                }
                Err(problem) => {
                    // A missing group has no members to drop. Any other rule that may have been meant to drop does.
                    let (dropped, effect) = match matching {
                        _ if ["allow", "pass"].contains(&&*rule.policy) => (None, "it is ignored"),
                        Err(problem) if &*problem.reason == "NotFound" => (None, "it is ignored"),
                        Err(_) => (Some("ip".to_owned()), "it drops all traffic"),
                        Ok(matching) => (Some(matching), "it drops what it matches"),
                    };
                    acls.extend(dropped.map(|matching| (priority, matching, "drop")));
                    problems.push(format!("{field}[{index}]: {}, so {effect}", problem.message));
                    first.get_or_insert(problem);
                }
            }
        }
        // Of two rules with the same priority and match, the first stated counts.
        acls.sort_by_key(|(.., action)| *action != "drop");
        for (priority, matching, action) in acls {
            add_acl(&row, direction, (tier, priority), &matching, action, facts);
        }
    }
    if let Some(rules) = summary(&portless) {
        let message = format!("{rules}: ports need protocol tcp or udp, so the rule matches every port");
        rows::warning(facts, &report::reference(group), &group.meta.uid, "IneffectiveValue", &message);
    }
    first.zip(summary(&problems)).map_or(Ok(()), |(first, message)| Err(first.reworded(&message)))
}

/// The match fields of the remote and the local address.
fn sides(direction: Direction) -> (&'static str, &'static str) {
    if direction == Direction::Ingress { ("src", "dst") } else { ("dst", "src") }
}

/// Whether a rule for all protocols lists fewer than all ports. As in Kube-OVN, they do not narrow it.
fn ignores_ports(rule: &SecurityGroupRule) -> bool {
    let ranges = [
        (rule.port_range_min, rule.port_range_max),
        (rule.source_port_range_min, rule.source_port_range_max),
    ];
    matches!(&*rule.protocol, "" | "all")
        && !ranges.iter().all(|range| matches!(range, (0, 0) | (0 | 1, 65535)))
}

fn action(rule: &SecurityGroupRule, tier: i32) -> Outcome<&'static str> {
    match &*rule.policy {
        "allow" => Ok("allow-related"),
        "drop" => Ok("drop"),
        "pass" if tier == 0 => Ok("pass"),
        other => invalid(format!("policy {other:?} is not allow, deny or, in tier 0, pass")),
    }
}

fn matching(view: &dyn View, group: &str, direction: Direction, rule: &SecurityGroupRule) -> Outcome<String> {
    if rule.priority < 1 {
        return invalid("priority must be between 1 and 16384");
    }
    let (family, icmp) = match &*rule.ip_version {
        "ipv4" => (Family::V4, "icmp4"),
        "ipv6" => (Family::V6, "icmp6"),
        other => return invalid(format!("ipVersion {other:?} is not ipv4 or ipv6")),
    };
    let address = |field: &str, text: &str| match rows::parse_net(text) {
        Some(net) if Family::of(&net.addr()) == family => Ok(net.to_string()),
        _ => invalid(format!("{field} {text:?} is not an {family} address or CIDR")),
    };
    let remote = match &*rule.remote_type {
        "address" => address("remoteAddress", &rule.remote_address)?,
        "securityGroup" => {
            // The webhook reviews a group before it is stored.
            if rule.remote_security_group != group {
                served(view, &rule.remote_security_group)?;
            }
            format!("${}", address_set(&rule.remote_security_group, family).key)
        }
        other => return invalid(format!("remoteType {other:?} is not address or securityGroup")),
    };
    let (ip, (far, near)) = (acl::ip(family), sides(direction));
    let mut clauses = vec![format!("{ip}.{far} == {remote}")];
    if !rule.local_address.is_empty() {
        clauses.push(format!("{ip}.{near} == {}", address("localAddress", &rule.local_address)?));
    }
    match &*rule.protocol {
        "" | "all" => {}
        "icmp" => clauses.push(icmp.into()),
        protocol @ ("tcp" | "udp") => {
            let ports = |field: &str, side: &str, first: i32, last: i32| match 1 <= first && first <= last {
                true => Ok(format!("{first} <= {protocol}.{side} <= {last}")),
                false => invalid(format!("{field}Min and {field}Max must be a range within 1 to 65535")),
            };
            clauses.push(ports("portRange", "dst", rule.port_range_min, rule.port_range_max)?);
            let (first, last) = (rule.source_port_range_min, rule.source_port_range_max);
            if (first, last) != (0, 0) {
                clauses.push(ports("sourcePortRange", "src", first, last)?);
            }
        }
        other => return invalid(format!("protocol {other:?} is not all, icmp, tcp or udp")),
    }
    Ok(clauses.join(" && "))
}

fn add_group(name: &str, facts: &mut Facts) {
    rows::root(Table::PortGroup, &port_group(name).key)
        .ids(&[("type", "security_group"), ("sg", name)])
        .add(facts);
}

/// As in Kube-OVN, egress rules apply before load balancing, so they see VIPs.
fn add_acl(
    group: &RowKey,
    direction: Direction,
    rank: (i64, i64),
    matching: &str,
    action: &str,
    facts: &mut Facts,
) {
    acl::row(group, direction.column(), rank, &direction.of_group(group, matching), action).add(facts);
}

/// Drops what no rule allows, except neighbor discovery, DHCP and VRRP.
pub(super) fn deny_all(facts: &mut Facts) {
    let group = port_group(DENY_ALL);
    add_group(DENY_ALL, facts);
    for (direction, discovery, dhcp) in [
        (Direction::Ingress, "130, 134, 135, 136", [("ip4", 67, 68), ("ip6", 547, 546)]),
        (Direction::Egress, "130, 133, 135, 136", [("ip4", 68, 67), ("ip6", 546, 547)]),
    ] {
        let dhcp = dhcp.map(|(ip, from, to)| format!("{ip} && udp.src == {from} && udp.dst == {to}"));
        let discovery = format!("icmp6.type == {{{discovery}}} && icmp6.code == 0 && ip.ttl == 255");
        let allowed = [&dhcp[..], &[discovery, "ip.proto == 112".into()]].concat();
        revocation::pass_to_tier(&group, direction.column(), DEFAULT_TIER, facts);
        for tier in [DEFAULT_TIER, DEFAULT_TIER + 1] {
            add_acl(&group, direction, (tier, DENY), "ip", "drop", facts);
            for matching in &allowed {
                add_acl(&group, direction, (tier, BASE), matching, "allow-related", facts);
            }
        }
    }
}

/// Whether a group leaves some ingress to the groups of tier 1.
pub(super) fn passes(group: &SecurityGroup) -> bool {
    group.spec.ingress_rules.iter().any(|rule| rule.policy == "pass")
}

/// A group that the pods of a namespace can join.
fn usable<'a>(view: &'a dyn View, name: &str, namespace: &Arc<str>) -> Outcome<&'a Arc<SecurityGroup>> {
    report::readable(view, &[Kind::SecurityGroup])?;
    let group = served(view, name)?;
    let granted = access::group_namespaces(group);
    if view.stores().is_restricted(namespace) && granted.lists(namespace) != Some(true) {
        return invalid(format!(
            "SecurityGroup {name} is not granted to the restricted namespace {namespace} by its {}",
            granted.source()
        ));
    }
    Ok(group)
}

/// Puts a port into the groups that its annotation names, and returns whether one of them [`passes`]. A missing
/// group allows nothing.
pub(super) fn join(
    view: &dyn View,
    object: &ObjectRef,
    pod: &PodView,
    (subnet, allocation): (&SubnetView, &Allocation),
    facts: &mut Facts,
) -> bool {
    let list = pod.requests.get(keys::SECURITY_GROUPS).map_or("", |list| &**list);
    let (mut passing, mut problems) = (false, Vec::new());
    for name in BTreeSet::from_iter(crds::spelling::entries(list)) {
        rows::need(facts, SharedUnit::DenyAll);
        facts.members.push(rows::member(&port_group(DENY_ALL).key, &allocation.port));
        match usable(view, name, &object.namespace) {
            Ok(group) => passing |= passes(group),
            Err(problem) => {
                let effect =
                    if problem.is_pending() { "the pod joins no new group" } else { "it allows no traffic" };
                problems.push(format!("{}, so {effect}", problem.message));
                continue;
            }
        }
        facts.members.push(rows::member(&port_group(name).key, &allocation.port));
        // Anything wider would open the rules of all members to hosts that the pod's author chose.
        let nets = net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default();
        let vips = port_options::vips(&pod.requests).flatten().filter_map(PortVip::address);
        for ip in allocation.ips().chain(vips.filter(|ip| nets.contains(ip))) {
            let row = address_set(name, Family::of(&ip));
            facts.entries.push(EntryFact { row, key: ip.to_string().into(), value: None });
        }
    }
    if let Some(problems) = summary(&problems) {
        let message = format!("annotation {}: {problems}", keys::SECURITY_GROUPS);
        rows::warning(facts, object, &pod.uid, "PodSecurityUpdateFailed", &message);
    }
    passing
}
