//! A Subnet: its switch, router ports, policies, spec defaults, finalizer, conditions and status. `world`
//! normalizes the spec and detects conflicts.

pub(super) mod acls;
mod checks;
pub(crate) mod gateway;
pub(super) mod localnet;
pub(crate) mod querier;
pub(super) use localnet::network_problem;
pub(super) mod replies;
mod spec;
mod status;
mod topology;
pub(crate) mod u2o;

use std::sync::Arc;

use crds::routed::is_segment;
use crds::{keys, names};
use serde_json::json;

use super::build::accepted_spec;
use super::build::{report, rows};
use super::tenants::routed;
use super::{balancer, capacity, dhcp, meters};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, ObjectRef, Table};
use crate::model::cost;
use crate::model::projected::{AllocationStatus, SubnetView, Usage};
use crate::model::validate::subnet::{INVALID, INVALID_ACL};
use crate::model::validate::{self, accepted};

/// Problems found while compiling the rows.
#[derive(Default)]
struct Outcome {
    /// Entries of `acls` that match nothing.
    acls: Vec<String>,
    gateway: gateway::Gateway,
    querier: querier::Querier,
    /// Why the router port of an underlay subnet has no address.
    u2o: Option<String>,
}

/// The reason and message of a condition.
type Problem = (&'static str, String);

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let config = view.config();
    let Some(subnet) = view.subnet(name) else {
        // The globals unit recreates the subnets that flags name.
        if *name == config.node_switch || *name == config.default_ls {
            topology::keep(config, &config.cluster_router, name, &[], &mut facts);
        }
        return facts;
    };
    let object = ObjectRef::cluster(Kind::Subnet, name.clone());
    let usage = view.usage(name);
    if subnet.is_ovn() && !subnet.never_accepted {
        meters::of_vpc(view, &subnet.spec.vpc, Table::LogicalSwitch, name, &mut facts);
    }
    if is_segment(name) {
        routed::class::collect_segment(view, name, &mut facts);
    }
    let mut outcome = Outcome::default();
    if subnet.has_switch() {
        outcome.querier = querier::rows(view, name, &subnet, &mut facts);
        let other_config =
            localnet::limit_broadcasts(view, name, &subnet.spec, outcome.querier.config.clone());
        topology::switch(config, name, other_config, &mut facts);
        if subnet.has_logical_gateway() {
            topology::logical_gateway(view, name, &subnet, &usage, &mut facts);
            replies::rows(view, name, &subnet, &mut facts);
        }
        if !subnet.spec.vlan.is_empty() {
            localnet::rows(view, name, &subnet.spec, &mut facts);
        }
        outcome.u2o = u2o::rows(view, &object, &subnet, &mut facts);
        balancer::attach_permanent(view, name, &subnet.spec, &mut facts);
        topology::vips(view, name, &subnet, &usage, &mut facts);
        dhcp::rows(view, name, &subnet, &mut facts);
        if is_segment(name) {
            outcome.acls.extend(routed::isolation::rows(view, name, &subnet.spec, &mut facts));
        } else {
            outcome.acls = acls::rows(view, name, &subnet.spec, &mut facts);
            super::audit::record_defaults(view, name, &subnet.spec, &mut facts);
        }
        if gateway::centralized(view, &subnet) {
            outcome.gateway = gateway::rows(view, name, &subnet, &mut facts);
        }
    } else if subnet.external && subnet.invalid.is_none() {
        topology::switch(
            config,
            name,
            localnet::limit_broadcasts(view, name, &subnet.spec, None),
            &mut facts,
        );
        localnet::rows(view, name, &subnet.spec, &mut facts);
    } else if subnet.is_ovn() {
        topology::keep(config, &subnet.spec.vpc, name, &subnet.spec.vips, &mut facts);
        u2o::keep(name, &subnet, &mut facts);
    }
    if let Some((reason, message)) = &subnet.invalid {
        reject(&object, &subnet, (reason, message), &mut facts);
        if subnet.never_accepted {
            rows::kube(&mut facts, &object, &subnet.uid, Gate::Now, Fields::AcceptedSpec(json!({})));
        }
        if subnet.deleting {
            finalizer(&object, &subnet, &usage, &mut facts);
        }
        return facts;
    }
    object_fields(view, &object, &subnet, &usage, &outcome, &mut facts);
    if let Some(warning) = checks::warnings(&subnet.spec) {
        rows::warning(&mut facts, &object, &subnet.uid, rows::NO_EFFECT, &warning);
    }
    let flows = subnet.spec.acls.iter().map(|acl| cost::of_match(&acl.r#match)).sum();
    report::cost(view, &mut facts, &object, &subnet.uid, flows);
    conditions(view, &object, &subnet, &usage, outcome, &mut facts);
    capacity::warn_of_ports(view, &object, &subnet.uid, &mut facts);
    facts
}

/// Reports that the subnet has no spec in effect.
fn reject(object: &ObjectRef, subnet: &SubnetView, (reason, message): (&str, &str), facts: &mut Facts) {
    for kind in ["Validated", "Ready"] {
        rows::condition(facts, object, &subnet.uid, Gate::Now, (kind, false), (reason, message));
    }
    rows::error(facts, object, &subnet.uid, Some((reason, message)), "");
    rows::warning(facts, object, &subnet.uid, reason, message);
}

/// The finalizer holds a deleted subnet until none of its addresses is in use.
fn finalizer(object: &ObjectRef, subnet: &SubnetView, usage: &Usage, facts: &mut Facts) {
    // The router port of an underlay subnet serves the last pod and is deleted with the subnet.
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
    accepted_spec::record(view, object, uid, &*subnet.spec, subnet.rejected.is_some(), facts);
    // Defaults of the accepted spec would overwrite a rejected edit.
    if !subnet.deleting && subnet.rejected.is_none() {
        rows::kube(facts, object, uid, Gate::Now, Fields::Spec(spec::defaults(config, &object.name, subnet)));
    }
    rows::kube(facts, object, uid, Gate::Now, Fields::Status(status::counters(usage)));
    let active = outcome.gateway.active.as_deref();
    let network = status::network(view, &object.name, subnet, active, &outcome.querier);
    rows::kube(facts, object, uid, Gate::Committed, Fields::Status(network));
}

/// `Validated` says whether the object's spec is in effect, `Ready` whether all of it works.
fn conditions(
    view: &dyn View,
    object: &ObjectRef,
    subnet: &SubnetView,
    usage: &Usage,
    outcome: Outcome,
    facts: &mut Facts,
) {
    let (uid, named) = (&subnet.uid, |problem: String| format!("subnet {}: {problem}", object.name));
    let rejected = subnet.rejected.as_ref().map(|(reason, message)| {
        let reason = if **reason == *INVALID_ACL { INVALID_ACL } else { INVALID };
        (reason, format!("{message}. {}", accepted::STAYS_IN_EFFECT))
    });
    let invalid: Option<Problem> = rejected.or_else(|| {
        let waiting = checks::gateway_conflict(subnet, usage)
            .or_else(|| checks::vip_conflict(usage))
            .or(outcome.u2o)
            .or(outcome.querier.problem);
        Some((INVALID, subnet.problem.as_deref().map(str::to_owned).or(waiting.map(named))?))
    });
    let tolerated =
        subnet.tolerated.first().map(validate::subnet::reason).zip(validate::summary(&subnet.tolerated));
    let vlan = subnet.is_ovn().then(|| network_problem(view, &subnet.spec)).flatten();
    let unready = [
        tolerated,
        vlan.map(|problem| (localnet::INVALID_VLAN, problem)),
        validate::summary(&outcome.acls).map(|problem| (INVALID_ACL, problem)),
    ];
    let unready = unready.into_iter().flatten().map(|(reason, problem)| (reason, named(problem)));
    let mut problems: Vec<Problem> =
        invalid.iter().cloned().chain(unready).chain(outcome.gateway.problem).collect();
    for (reason, message) in &problems {
        rows::warning(facts, object, uid, reason, message);
    }
    // Daemons that predate `acceptedSpec` read from the reason that a subnet is pinned.
    if let Some((reason, _)) = problems.first_mut().filter(|_| subnet.stays) {
        let default = *subnet.spec.vpc == *view.config().cluster_router;
        *reason = if default { keys::KEPT_IN_DEFAULT_VPC } else { keys::KEPT_IN_OTHER_VPC };
    }
    let first = problems.first().map(|(reason, message)| (*reason, &**message));
    let validated = first.filter(|_| invalid.is_some()).unwrap_or(("ValidateLogicalSwitchSuccess", ""));
    if invalid.is_none() {
        rows::success(facts, object, uid, Gate::Now, validated.0);
    }
    rows::condition(facts, object, uid, Gate::Now, ("Validated", invalid.is_none()), validated);
    rows::error(facts, object, uid, first, success(subnet));
    let held = status::held(usage).filter(|_| subnet.deleting);
    if let Some(held) = &held {
        rows::warning(facts, object, uid, status::IN_USE, held);
    }
    if let Some(why) = held.as_deref().map(|held| (status::IN_USE, held)).or(first) {
        return rows::condition(facts, object, uid, Gate::Now, ("Ready", false), why);
    }
    // Clients read the router's address from the status as soon as the subnet is ready.
    if subnet.is_u2o() && !matches!(u2o::allocation(view, &object.name, subnet), AllocationStatus::Held(_)) {
        return;
    }
    let note = if subnet.spec.private && subnet.is_ovn() { PRIVATE } else { "" };
    rows::normal(facts, object, uid, Gate::Committed, success(subnet), note);
    let unused = checks::unused_gateway(&subnet.spec).unwrap_or_default();
    rows::condition(facts, object, uid, Gate::Committed, ("Ready", true), (success(subnet), unused));
}

const PRIVATE: &str = "pods of this private subnet reach DNS and the API server only if allowSubnets covers the \
                       endpoints of those Services";

/// The reason of a ready subnet's conditions.
fn success(subnet: &SubnetView) -> &'static str {
    match &*subnet.spec {
        _ if !subnet.is_ovn() => "SetNonOvnSubnetSuccess",
        spec if spec.private => "SetPrivateLogicalSwitchSuccess",
        spec if spec.gateway_type == "centralized" => "ReconcileCentralizedGatewaySuccess",
        _ => "ResetLogicalSwitchAclSuccess",
    }
}
