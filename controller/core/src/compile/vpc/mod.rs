//! A Vpc: its router, the routes and policies of its accepted spec, its half of each peering,
//! finalizer and status.

pub(crate) mod bfd;
pub(super) mod external;
mod peerings;
mod policies;
pub(crate) mod routes;
mod tables;
mod topology;
mod uplink;

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::BfdPortStatus;
use serde_json::json;

use super::build::accepted_spec;
use super::build::rows;
use super::conntrack;
use super::tenants::service_link;
use crate::compile::view::View;
use crate::model::compiled::{Column, Facts, Fields, Gate, Kind, ObjectRef, Table};
use crate::model::projected::{Balancer, VpcView};
use crate::model::validate;
use topology::Topology;

/// The reason of conditions and events about invalid entries.
const INVALID: &str = "ValidateVpcFailed";
/// Condition reason: deletion is waiting for its subnets.
const IN_USE: &str = "SubnetsExist";
/// Condition reason: an external network is not ready.
const NO_EXTERNAL: &str = "ExternalNetworkNotReady";
/// Condition reason: OVN ignores a route or policy.
const INERT: &str = "RouteNotEffective";

/// Problems with the spec in effect.
#[derive(Default)]
struct Findings {
    invalid: Vec<String>,
    /// Missing prerequisites of external networks.
    missing: Vec<String>,
    inert: Vec<String>,
    notes: Vec<String>,
}

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let default = *name == view.config().cluster_router;
    let (vpc, object) = (view.vpc(name), ObjectRef::cluster(Kind::Vpc, name.clone()));
    match &vpc {
        // The default router outlives its Vpc: all pods depend on it, and the globals unit recreates the
        // object at once.
        None if !default => return facts,
        Some(vpc) if vpc.mirrored => return facts,
        Some(vpc) if vpc.never_accepted => {
            rows::kube(&mut facts, &object, &vpc.uid, Gate::Now, Fields::Finalizer(false));
            conditions(view, &object, vpc, Findings::default(), &mut facts);
            return facts;
        }
        _ => {}
    }
    let spec = vpc.as_ref().map(|vpc| vpc.spec.clone()).unwrap_or_default();
    router(view, name, &spec, &mut facts);
    super::meters::of_vpc(view, name, Table::LogicalRouter, name, &mut facts);
    if view.config().enable_lb {
        Balancer::permanent(view, name).iter().for_each(|balancer| balancer.add(view, &mut facts));
    }
    let outcome = vpc.as_ref().map(|vpc| external::rows(view, name, vpc, &mut facts)).unwrap_or_default();
    let mut found = Findings { missing: outcome.missing.clone(), ..Findings::default() };
    found.invalid.extend(validate::summary(&validate::vpc::problems(name, &spec)));
    let topology = Topology::of(view, name, &spec);
    let routes = routes::collect(&spec, (&topology, &outcome), &mut found.inert);
    routes::rows(view, (name, &spec), &topology, &routes, &mut facts);
    policies::rows(view, (name, &spec), &topology, &mut found.inert, &mut facts);
    found.notes =
        [peerings::rows(view, name, &spec, &mut facts, &mut found.invalid), outcome.notes.clone()].concat();
    if default {
        peerings::bypass_gateways(name, &topology, &routes, &mut facts);
    }
    service_link::compile(view, name, &mut facts);
    let bfd = bfd::rows(view, name, &spec, &mut facts, &mut found.invalid);
    if !bfd.name.is_empty() {
        found.notes.push("bfdPort has no effect on stock OVN; a gateway's bfd works without it".into());
    }
    if let Some(vpc) = vpc {
        status(view, &object, &vpc, &bfd, &outcome, &mut facts);
        found.invalid.extend(default_subnet(view, &object, &vpc));
        conditions(view, &object, &vpc, found, &mut facts);
        super::capacity::warn_of_datapaths(view, &object, &vpc.uid, &mut facts);
    }
    facts
}

fn router(view: &dyn View, name: &str, spec: &crds::VpcSpec, facts: &mut Facts) {
    // With peers, or an underlay that it routes for, a router must learn neighbors from all ARP requests. On an external
    // network, that would give each router a binding for every other. Announcements update existing bindings in any case.
    let subnets = view.vpc_subnets(name);
    let learns = !spec.vpc_peerings.is_empty()
        || subnets.iter().any(|s| view.subnet(s).is_some_and(|s| s.spec.u2o_interconnection));
    let options = [("mac_binding_age_threshold", "300"), ("dynamic_neigh_routers", "true")];
    const LEARNING: &str = "always_learn_from_arp_request";
    let limit = conntrack::of_router(view, name).map(|limit| limit.to_string());
    let options = options
        .into_iter()
        .chain((!learns).then_some((LEARNING, "false")))
        .chain(limit.as_deref().map(|limit| (conntrack::LIMIT, limit)));

    let options = Column::map_without(options, &[LEARNING, conntrack::LIMIT]);
    rows::root(Table::LogicalRouter, name).ids(&[]).column("options", options).add(facts);
}

fn status(
    view: &dyn View,
    object: &ObjectRef,
    vpc: &VpcView,
    bfd: &BfdPortStatus,
    outcome: &external::Outcome,
    facts: &mut Facts,
) {
    let config = view.config();
    let default = object.name == config.cluster_router;
    let subnets = view.vpc_subnets(&object.name);
    let used = !subnets.is_empty();
    rows::kube(facts, object, &vpc.uid, Gate::Now, Fields::Finalizer(used || !vpc.deleting));
    accepted_spec::record(view, object, &vpc.uid, &*vpc.spec, vpc.rejected.is_some(), facts);
    let first = if default { &*config.default_ls } else { &*vpc.spec.default_subnet };
    let peers: std::collections::BTreeSet<&str> =
        vpc.spec.vpc_peerings.iter().map(|peering| &*peering.remote_vpc).collect();
    let switch = &config.external_gateway_switch;
    let extra: Vec<&str> = vpc
        .spec
        .extra_external_subnets
        .iter()
        .map(|name| &**name)
        .filter(|name| outcome.connected.contains(*name))
        .collect();
    let fields = [
        ("enableExternal", json!(vpc.spec.enable_external && outcome.connected.contains(switch))),
        ("extraExternalSubnets", json!(extra)),
        ("enableBfd", json!(outcome.bfd)),
        ("standby", json!(true)),
        ("default", json!(default)),
        ("defaultLogicalSwitch", json!(first)),
        ("router", json!(&*object.name)),
        ("subnets", json!(*subnets)),
        ("vpcPeerings", json!(peers)),
        ("bfdPort", json!({ "name": bfd.name, "ip": bfd.ip, "nodes": bfd.nodes })),
    ];
    let mut fields: BTreeMap<_, _> = fields.into_iter().map(|(field, value)| (field.into(), value)).collect();
    for balancer in Balancer::standard(&object.name) {
        let name = if config.enable_lb { balancer.row(config).key } else { "".into() };
        fields.insert(balancer.status_field().into(), json!(name));
    }
    rows::kube(facts, object, &vpc.uid, Gate::Committed, Fields::Status(fields));
}

fn conditions(view: &dyn View, object: &ObjectRef, vpc: &VpcView, found: Findings, facts: &mut Facts) {
    let say = |facts: &mut Facts, gate, kind, status, why| {
        rows::condition(facts, object, &vpc.uid, gate, (kind, status), why);
    };
    let invalid: Vec<String> = vpc.rejected.iter().map(ToString::to_string).chain(found.invalid).collect();
    let problems = [
        (INVALID, invalid.join("; ")),
        (NO_EXTERNAL, found.missing.join(". ")),
        (INERT, validate::summary(&found.inert).unwrap_or_default()),
    ];
    let wrong = problems
        .iter()
        .find(|(_, message)| !message.is_empty())
        .map(|(reason, message)| (*reason, &**message));
    let validated = wrong.filter(|_| !invalid.is_empty()).unwrap_or(("ValidateVpcSuccess", ""));
    say(facts, Gate::Now, "Validated", invalid.is_empty(), validated);
    rows::error(facts, object, &vpc.uid, wrong, "ReconcileSuccess");
    let subnets = view.vpc_subnets(&object.name);
    let in_use = (vpc.deleting && !subnets.is_empty()).then(|| {
        let names = subnets.iter().map(|name| &**name).collect::<Vec<_>>().join(", ");
        format!("Vpc deletion is waiting for its subnets {names}; delete them")
    });
    let notes = found.notes.join("; ");
    match in_use.as_deref().map(|message| (IN_USE, message)).or(wrong) {
        Some((reason, message)) => {
            say(facts, Gate::Now, "Ready", false, (reason, message));
            rows::warning(facts, object, &vpc.uid, reason, message);
        }
        None => say(facts, Gate::Committed, "Ready", true, ("ReconcileSuccess", &notes)),
    }
    if let Some(warning) =
        validate::summary(&validate::fields::namespaces(&vpc.spec.namespaces).collect::<Vec<_>>())
    {
        rows::warning(facts, object, &vpc.uid, rows::NO_EFFECT, &warning);
    }
}

/// Checks that `defaultSubnet` exists and belongs to the VPC.
fn default_subnet(view: &dyn View, object: &ObjectRef, vpc: &VpcView) -> Option<String> {
    let name = &*vpc.spec.default_subnet;
    if name.is_empty() {
        return None;
    }
    match view.subnet(name) {
        None => Some(format!("defaultSubnet: Subnet {name} does not exist; create it or use another")),
        Some(subnet) if *subnet.spec.vpc != *object.name => Some(format!(
            "defaultSubnet: Subnet {name} is in Vpc {}; use a subnet of this Vpc",
            subnet.spec.vpc
        )),
        Some(_) => None,
    }
}
