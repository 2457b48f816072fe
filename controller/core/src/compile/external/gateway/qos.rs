//! QoSPolicies: the bandwidth limits of an IptablesEIP or a VpcNatGateway.

use std::sync::Arc;

use crds::BandwidthLimitRule;
use crds::gateway::{Direction, EXTERNAL_INTERFACE, INTERNAL_INTERFACE, Limit};
use serde_json::json;

use crate::compile::build::report::{self, Outcome, conflict, found, invalid, problem};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind};
use crate::model::links::Link;
use crate::model::projected::Allocation;
use crate::model::watched::{IptablesEip, Meta, Object, QosPolicy, VpcNatGateway};

/// Label of an IptablesEIP or a VpcNatGateway: its QoSPolicy.
pub(super) const LABEL: &str = "ovn.kubernetes.io/qos";

/// Limits with their priorities; the lowest goes first.
type Limits = Vec<(i32, Limit)>;

fn users<'a>(view: &'a dyn View, policy: &Arc<str>) -> impl Iterator<Item = &'a Object> {
    let (stores, link) = (view.stores(), Link::Qos(policy.clone()));
    [Kind::IptablesEip, Kind::VpcNatGateway]
        .into_iter()
        .flat_map(move |kind| stores.linked_objects(kind, link.clone()))
}

/// The unit of a QoSPolicy. Its deletion waits for its users.
pub(in crate::compile) fn compile(view: &dyn View, policy: &QosPolicy, facts: &mut Facts) {
    let user = users(view, &policy.meta.name).next();
    report::finalizer(facts, policy, user.is_some());
    let outcome = match user.filter(|_| policy.meta.deleting_at.is_some()) {
        Some(user) => problem("InUse", format!("QoSPolicy deletion is waiting for {}", user.reference())),
        None => limits(policy),
    };
    report::status(facts, policy, &outcome, json!(policy.spec));
}

fn limits(policy: &QosPolicy) -> Outcome<Limits> {
    if !["EIP", "NATGW"].contains(&&*policy.spec.binding_type) {
        return invalid(format!("QoSPolicy {}: bindingType must be EIP or NATGW", policy.meta.name));
    }
    let limits = policy.spec.bandwidth_limit_rules.iter().map(|rule| match limit(rule) {
        Ok(limit) => Ok((rule.priority, limit)),
        Err(error) => invalid(format!("QoSPolicy {}, rule {:?}: {error}", policy.meta.name, rule.name)),
    });
    limits.collect()
}

fn limit(rule: &BandwidthLimitRule) -> Result<Limit, &'static str> {
    let (direction, usual) = match &*rule.direction {
        "ingress" => (Direction::Ingress, INTERNAL_INTERFACE),
        "egress" => (Direction::Egress, EXTERNAL_INTERFACE),
        _ => return Err("direction must be ingress or egress"),
    };
    let interface = if rule.interface.is_empty() { usual } else { &rule.interface };
    if ![INTERNAL_INTERFACE, EXTERNAL_INTERFACE].contains(&interface) {
        return Err("interface must be eth0 or net1");
    }
    let matched =
        rule.match_value.trim().split_once(' ').and_then(|(side, cidr)| Some((side, rows::parse_net(cidr)?)));
    let (source, destination) = match (&*rule.match_type, matched) {
        ("", _) if rule.match_value.is_empty() => (None, None),
        ("ip", Some(("src", cidr))) => (Some(cidr), None),
        ("ip", Some(("dst", cidr))) => (None, Some(cidr)),
        _ => return Err("matchType must be ip, with `src CIDR` or `dst CIDR` as matchValue"),
    };
    Ok(Limit {
        interface: interface.into(),
        direction,
        source,
        destination,
        bits_per_second: scaled(&rule.rate_max, 1e6)
            .filter(|rate| *rate >= 8)
            .ok_or("rateMax must be above 0")?,
        burst_bytes: scaled(&rule.burst_max, 1024.0 * 1024.0).unwrap_or(0),
    })
}

/// A decimal number in a smaller unit.
pub(super) fn scaled(text: &str, unit: f64) -> Option<u64> {
    format!("{:.0}", text.trim().parse::<f64>().ok()? * unit).parse().ok()
}

/// The limits of the policy that an object names.
fn bound(view: &dyn View, name: &str, user: &Meta, binding: &str) -> Outcome<Limits> {
    if name.is_empty() {
        return Ok(Vec::new());
    }
    let policy = found(view.stores().named::<QosPolicy>(name), "QoSPolicy", name)?;
    if policy.spec.binding_type != binding {
        return invalid(format!("QoSPolicy {name} does not have bindingType {binding}"));
    }
    let kind = if binding == "EIP" { Kind::IptablesEip } else { Kind::VpcNatGateway };
    match users(view, &policy.meta.name).find(|first| first.kind() == kind) {
        Some(first) if !policy.spec.shared && first.meta().uid != user.uid => {
            conflict(format!("QoSPolicy {name} is not shared, and {} already uses it", first.reference()))
        }
        _ => limits(policy),
    }
}

pub(super) fn of_gateway(view: &dyn View, gateway: &VpcNatGateway) -> Outcome<Limits> {
    bound(view, &gateway.spec.qos_policy, &gateway.meta, "NATGW")
}

/// Each rule limits each address of the EIP, on the external interface.
pub(super) fn of_eip(view: &dyn View, eip: &IptablesEip, allocation: &Allocation) -> Outcome<Limits> {
    let mut limits = Vec::new();
    for (priority, limit) in bound(view, &eip.spec.qos_policy, &eip.meta, "EIP")? {
        for ip in allocation.ips() {
            let mut limit = Limit { interface: EXTERNAL_INTERFACE.into(), ..limit.clone() };
            match limit.direction {
                Direction::Ingress => limit.destination = Some(ip.into()),
                Direction::Egress => limit.source = Some(ip.into()),
            }
            limits.push((priority, limit));
        }
    }
    Ok(limits)
}
