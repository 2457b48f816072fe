//! A Subnet: switch, router ports, policies (contract §4.2, §4.3), defaulted spec,
//! finalizer, conditions, status. Normalisation and what it collides with are the
//! world's business.

mod acls;
mod checks;
pub(crate) mod gateway;
pub(super) mod localnet;
pub(crate) mod querier;
pub(super) use localnet::network_problem;
mod spec;
mod status;
mod topology;
pub(crate) mod u2o;

use std::sync::Arc;

use crds::{keys, names};

use super::{balancer, dhcp, rows};
use crate::facts::{Facts, Fields, Gate, Kind, ObjectRef};
use crate::io::Config;
use crate::view::{SubnetView, Usage, View};

/// What became of the rows that can fail by the spec.
#[derive(Default)]
struct Outcome {
    /// An entry of `acls` that is wrong.
    acl: Option<String>,
    gateway: gateway::Gateway,
    querier: querier::Querier,
    /// Why the router port of an underlay subnet has no address.
    u2o: Option<String>,
}

/// Reason of conditions and events about a spec that is wrong (contract §8.8).
const INVALID: &str = "ValidateLogicalSwitchFailed";

/// Reason of a subnet that has an entry of `acls` which is wrong (contract §8.8).
const WRONG_ACL: &str = "SetLogicalSwitchAclsFailed";

/// Reason of conditions about what is wrong. Nodes go by that of one that stays where it is used.
fn refusal(config: &Config, subnet: &SubnetView) -> &'static str {
    match subnet.stays {
        false => INVALID,
        true if *subnet.spec.vpc == *config.cluster_router => keys::KEPT_IN_DEFAULT_VPC,
        true => keys::KEPT_IN_OTHER_VPC,
    }
}

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let config = view.config();
    let Some(subnet) = view.subnet(name) else {
        // One that flags name is on its way back (unit globals).
        if *name == config.node_switch || *name == config.default_ls {
            topology::keep(config, &config.cluster_router, name, &[], &mut facts);
        }
        return facts;
    };
    let object = ObjectRef::cluster(Kind::Subnet, name.clone());
    let usage = view.usage(name);
    let mut outcome = Outcome::default();
    if subnet.supported && subnet.invalid.is_none() && subnet.is_ovn() {
        outcome.querier = querier::rows(view, name, &subnet, &mut facts);
        topology::switch(config, name, outcome.querier.config.clone(), &mut facts);
        if subnet.has_logical_gateway() {
            topology::logical_gateway(config, name, &subnet, &usage, &mut facts);
        }
        if !subnet.spec.vlan.is_empty() {
            localnet::rows(view, name, &subnet.spec, &mut facts);
        }
        outcome.u2o = u2o::rows(view, &object, &subnet, &mut facts);
        balancer::attach_standard(config, name, &subnet.spec, &mut facts);
        topology::vips(view, name, &subnet, &usage, &mut facts);
        dhcp::rows(view, name, &subnet, &mut facts);
        outcome.acl = acls::rows(view, name, &subnet.spec, &mut facts);
        if gateway::centralized(view, &subnet) {
            outcome.gateway = gateway::rows(view, name, &subnet, &mut facts);
        }
    } else if subnet.external && subnet.invalid.is_none() {
        topology::switch(config, name, None, &mut facts);
        localnet::rows(view, name, &subnet.spec, &mut facts);
    } else if subnet.is_ovn() {
        topology::keep(config, &subnet.spec.vpc, name, &subnet.spec.vips, &mut facts);
        u2o::keep(name, &subnet, &mut facts);
    }
    if let Some((reason, message)) = &subnet.invalid {
        for kind in ["Validated", "Ready"] {
            rows::condition(&mut facts, &object, &subnet.uid, Gate::Now, (kind, false), (reason, message));
        }
        rows::error(&mut facts, &object, &subnet.uid, Some((reason, message)), "");
        rows::warning(&mut facts, &object, &subnet.uid, reason, message);
        if subnet.deleting {
            finalizer(&object, &subnet, &usage, &mut facts);
        }
        return facts;
    }
    let named = |problem: &String| format!("subnet {name}: {problem}");
    let own = || subnet.problem.as_deref().map(str::to_owned);
    // The reason speaks of it.
    let stays = subnet.stays.then(own).flatten();
    let problem = stays
        .or_else(|| checks::check(view, name, &subnet.spec))
        .or_else(own)
        .or_else(|| checks::contested_gateway(&subnet, &usage).as_ref().map(named))
        .or_else(|| checks::contested(&usage).as_ref().map(named))
        .or_else(|| outcome.u2o.as_ref().map(named))
        .or_else(|| outcome.querier.problem.as_ref().map(named));
    match &problem {
        Some(message) => {
            let why = (refusal(config, &subnet), &**message);
            rows::condition(&mut facts, &object, &subnet.uid, Gate::Now, ("Validated", false), why);
            rows::warning(&mut facts, &object, &subnet.uid, INVALID, message);
        }
        None => {
            let why = ("ValidateLogicalSwitchSuccess", "");
            rows::success(&mut facts, &object, &subnet.uid, Gate::Now, why.0);
            rows::condition(&mut facts, &object, &subnet.uid, Gate::Now, ("Validated", true), why);
        }
    }
    object_fields(view, &object, &subnet, &usage, &outcome, &mut facts);
    let acl = outcome.acl.as_ref().map(named);
    let problem = problem.as_deref().map(|problem| (refusal(config, &subnet), problem));
    let vlan = subnet.is_ovn().then(|| network_problem(view, &subnet.spec)).flatten().as_ref().map(named);
    if let Some(message) = &vlan {
        rows::warning(&mut facts, &object, &subnet.uid, localnet::WRONG_VLAN, message);
    }
    let problem = problem.or(vlan.as_deref().map(|message| (localnet::WRONG_VLAN, message)));
    readiness(&object, &subnet, &usage, (problem, acl.as_deref(), &outcome.gateway), &mut facts);
    facts
}

/// Contract §3.7: a subnet on its way out waits until no address of it is used.
fn finalizer(object: &ObjectRef, subnet: &SubnetView, usage: &Usage, facts: &mut Facts) {
    // The router port of an underlay subnet serves the last pod and goes with the subnet.
    let router = names::u2o_interconnection(&subnet.spec.vpc, &object.name);
    let own = usage.holders.iter().filter(|holder| ***holder == *router).count();
    let used = usage.v4_using.max(usage.v6_using) > own as u128 || usage.holders.len() > own;
    rows::kube(facts, object, &subnet.uid, Gate::Now, Fields::Finalizer(used || !subnet.deleting));
}

fn object_fields(
    view: &dyn View,
    object: &ObjectRef,
    subnet: &SubnetView,
    usage: &Usage,
    outcome: &Outcome,
    facts: &mut Facts,
) {
    let (config, uid) = (view.config(), &subnet.uid);
    finalizer(object, subnet, usage, facts);
    if !subnet.deleting {
        rows::kube(facts, object, uid, Gate::Now, Fields::Spec(spec::defaults(config, &object.name, subnet)));
    }
    rows::kube(facts, object, uid, Gate::Now, Fields::Status(status::counters(usage)));
    let active = outcome.gateway.active.as_deref();
    let network = status::network(view, &object.name, subnet, active, &outcome.querier);
    rows::kube(facts, object, uid, Gate::Committed, Fields::Status(network));
}

/// Ready once its rows are in the database, unless the spec asks for what is wrong.
fn readiness(
    object: &ObjectRef,
    subnet: &SubnetView,
    usage: &Usage,
    (problem, acl, gateway): (Option<(&str, &str)>, Option<&str>, &gateway::Gateway),
    facts: &mut Facts,
) {
    let held = status::held(usage);
    let wrong = problem
        .or_else(|| acl.map(|acl| (WRONG_ACL, acl)))
        .or_else(|| gateway.problem.as_ref().map(|(reason, message)| (*reason, message.as_str())));
    rows::error(facts, object, &subnet.uid, wrong, success(subnet));
    let (gate, ready, why) = match (problem, &held) {
        (_, Some(held)) if subnet.deleting => {
            rows::warning(facts, object, &subnet.uid, status::IN_USE, held);
            (Gate::Now, false, (status::IN_USE, &**held))
        }
        (Some(problem), _) => (Gate::Now, false, problem),
        (None, _) if acl.is_some() => {
            let message = acl.unwrap_or_default();
            rows::warning(facts, object, &subnet.uid, WRONG_ACL, message);
            (Gate::Now, false, (WRONG_ACL, message))
        }
        _ if gateway.problem.is_some() => {
            let (reason, message) = gateway.problem.as_ref().map_or((INVALID, ""), |(r, m)| (*r, m.as_str()));
            rows::warning(facts, object, &subnet.uid, reason, message);
            (Gate::Now, false, (reason, message))
        }
        (None, _) => (Gate::Committed, true, (success(subnet), "")),
    };
    if ready {
        rows::success(facts, object, &subnet.uid, gate, why.0);
    }
    rows::condition(facts, object, &subnet.uid, gate, ("Ready", ready), why);
}

/// The reason of a subnet that is ready (contract §8.8).
fn success(subnet: &SubnetView) -> &'static str {
    match &*subnet.spec {
        _ if !subnet.is_ovn() => "SetNonOvnSubnetSuccess",
        spec if spec.private => "SetPrivateLogicalSwitchSuccess",
        spec if spec.gateway_type == "centralized" => "ReconcileCentralizedGatewaySuccess",
        _ => "ResetLogicalSwitchAclSuccess",
    }
}
