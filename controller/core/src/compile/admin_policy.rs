//! An AdminNetworkPolicy, BaselineAdminNetworkPolicy or ClusterNetworkPolicy: its port group and ACLs.
//!
//! They use the ACL tiers before and after that of NetworkPolicies. An ACL's priority follows from its own
//! policy alone, so one policy never rewrites another.

use std::net::IpAddr;

use crds::names;
use ovsdb::Value;

use super::acl::{self, Direction, Rule};
use super::rows::{self, DEFAULT_TIER};
use super::{policy, report};
use crate::compile::View;
use crate::model::facts::{Facts, Kind, ObjectRef, RowKey, Table};
use crate::model::labels::Labels;
use crate::model::objects::{Action, AdminPolicy, AdminRule, AdminSpec, Node, Peer, RANKS};
use crate::model::validate::summary;
use crate::model::view::AllocationStatus;

/// The tier and priority of the last ACL that a packet can match.
pub(crate) const LAST: (i64, i64) = (DEFAULT_TIER + 1, 0);
const HIGHEST_PRIORITY: i64 = 32767;

/// The key of a kind in external_ids and in the names of ACLs.
fn short_name(kind: Kind) -> &'static str {
    match kind {
        Kind::AdminNetworkPolicy => "anp",
        Kind::BaselineAdminNetworkPolicy => "banp",
        _ => "cnp",
    }
}

pub(super) fn port_group(policy: &ObjectRef) -> String {
    names::admin_group(short_name(policy.kind), &policy.name)
}

pub(super) fn compile(view: &dyn View, object: &ObjectRef, policy: &AdminPolicy, facts: &mut Facts) {
    let outcome = if view.config().enable_anp {
        add_rows(view, object, &policy.spec, facts);
        summary(&policy.spec.problems)
            .map_or(Ok(()), |message| report::problem("InvalidNetworkPolicy", message))
    } else {
        let message = "this policy is not enforced: kube-ovn-controller runs without --enable-anp";
        report::problem("NetworkPolicyDisabled", message)
    };
    report::ready(facts, object, &policy.meta.uid, &outcome);
}

fn add_rows(view: &dyn View, object: &ObjectRef, spec: &AdminSpec, facts: &mut Facts) {
    let group = RowKey::new(Table::PortGroup, port_group(object));
    rows::root(Table::PortGroup, &group.key).ids(&[(short_name(object.kind), &object.name)]).add(facts);
    policy::need_address_sets(view, &spec.address_selectors(), facts);
    for (direction, rules) in [(Direction::Ingress, &spec.ingress), (Direction::Egress, &spec.egress)] {
        if !rules.is_empty() {
            // OVN lets replies pass only on switches that have a stateful ACL, and before 25.03.1 it does not
            // track connections that match only `pass` ACLs.
            direction.acl(&group, LAST, &direction.of_group(&group, "ip"), "allow-related").add(facts);
        }
        for rule in rules {
            add_rule(view, (object, spec), &group, direction, rule, facts);
        }
    }
}

fn add_rule(
    view: &dyn View,
    (object, spec): (&ObjectRef, &AdminSpec),
    group: &RowKey,
    direction: Direction,
    rule: &AdminRule,
    facts: &mut Facts,
) {
    for peer in &rule.traffic.peers {
        if let Peer::Nodes(selector) = peer {
            add_nodes(view, selector, facts);
        }
    }
    let tier = if spec.baseline { DEFAULT_TIER + 1 } else { DEFAULT_TIER - 1 };
    let priority = HIGHEST_PRIORITY - i64::from(spec.priority * RANKS + rule.rank);
    let action = match rule.action {
        Action::Deny => "drop",
        Action::Pass if !spec.baseline => "pass",
        // What passes the last tier is allowed.
        Action::Allow | Action::Pass => "allow-related",
    };
    // An ACL's name has at most 63 characters.
    let name = format!("{}/{:.40}/{}/{}", short_name(object.kind), object.name, direction.name(), rule.index);
    let log = spec.logged.contains(&rule.action);
    let meter = (log && spec.log_rate > 0).then(|| policy::meter(group, direction, spec.log_rate, facts));
    let resolved = policy::resolve(view, &spec.subject, direction, &rule.traffic);
    for (_, matching) in resolved.iter().flat_map(Rule::matches) {
        direction
            .acl(group, (tier, priority), &direction.of_group(group, &matching), action)
            .whole("name", Value::optional(Some(&*name)))
            .whole("log", Value::boolean(log))
            .whole("severity", Value::optional((log && rule.action == Action::Deny).then_some("warning")))
            .whole("meter", Value::optional(meter.as_deref()))
            .add(facts);
    }
}

/// Adds the address sets of the selected nodes, with the addresses of their status and of the join subnet.
fn add_nodes(view: &dyn View, selector: &Labels, facts: &mut Facts) {
    let sets = selector.node_set_name();
    acl::address_sets(&sets, facts);
    for node in view.stores().list::<Node>().filter(|node| selector.matches(&node.meta.labels)) {
        let listed = node.internal_ips.iter().chain(&node.external_ips);
        let mut addresses: Vec<IpAddr> = listed.filter_map(|text| text.parse().ok()).collect();
        if let AllocationStatus::Held(join) = view.lease(&names::node_port(&node.meta.name)) {
            addresses.extend(join.ips());
        }
        facts.entries.extend(addresses.into_iter().map(|ip| rows::address(&sets, ip)));
    }
}
