//! A namespace's use of its TenantNetworkClass's quota.
//!
//! What is generated counts until it is gone, so deleting a network that still has pods frees nothing. Of the objects
//! that are waiting, the oldest go first. A lower quota takes nothing away.

use std::collections::BTreeSet;

use crate::compile::build::report::{Outcome, problem};
use crate::compile::view::View;
use crate::model::compiled::Kind;
use crate::model::links;
use crate::model::owner::GeneratedFor;
use crate::model::watched::{Meta, Object, TenantNetwork, TenantNetworkClass};
use crate::stores::COMPETING;

const EXCEEDED: &str = "QuotaExceeded";

/// Checks that a new object is among those of its namespace that are looked at.
pub(in crate::compile) fn competes(view: &dyn View, kind: Kind, own: &Meta) -> Outcome {
    if view.stores().competes(kind, own) {
        return Ok(());
    }
    problem(EXCEEDED, format!("namespace {} has more than {COMPETING} of these objects", own.namespace))
}

/// Checks that a network may get a Vpc.
pub(in crate::compile) fn network(view: &dyn View, class: &TenantNetworkClass, own: &Meta) -> Outcome {
    let holders = holders(view, own, Kind::Vpc, |_| true);
    let networks = view.stores().oldest::<TenantNetwork>(Some(&own.namespace));
    let wanting = networks.iter().filter(|it| it.spec.join.is_empty()).map(|it| &it.meta);
    check(class, own, (class.spec.quota.networks(), "networks"), holders, wanting)
}

/// Checks that a network's router or a Service may get an address on the external network.
pub(in crate::compile) fn eip(view: &dyn View, class: &TenantNetworkClass, own: &Meta) -> Outcome {
    let connected =
        |vpc: &Object| matches!(vpc, Object::Vpc(vpc) if !vpc.spec.extra_external_subnets.is_empty());
    let holders = &holders(view, own, Kind::Vpc, connected) | &holders(view, own, Kind::Vip, |_| true);
    let networks = view.stores().oldest::<TenantNetwork>(Some(&own.namespace));
    let routers = networks.iter().filter(|it| it.spec.external || it.spec.nat_outgoing).map(|it| &it.meta);
    // A Service needs its router's address, so routers go first.
    let is_router = routers.clone().any(|meta| meta.uid == own.uid);
    let services = view.stores().linked_objects(Kind::Service, links::of_namespace(&own.namespace));
    let services = services.take(if is_router { 0 } else { COMPETING }).map(Object::meta);
    let limit = (class.spec.quota.eips(), "external addresses");
    check(class, own, limit, holders, routers.chain(services))
}

/// The UIDs of the objects for which something of this kind was generated.
fn holders<'a>(
    view: &'a dyn View,
    own: &Meta,
    kind: Kind,
    counts: impl Fn(&Object) -> bool,
) -> BTreeSet<&'a str> {
    let generated = view.stores().linked_objects(kind, links::of_namespace(&own.namespace));
    generated.filter(|it| counts(it)).filter_map(|it| Some(GeneratedFor::of(it.meta())?.uid)).collect()
}

fn check<'a>(
    class: &TenantNetworkClass,
    own: &Meta,
    (limit, what): (u32, &str),
    mut counted: BTreeSet<&'a str>,
    wanting: impl Iterator<Item = &'a Meta>,
) -> Outcome {
    if counted.contains(&*own.uid) {
        return Ok(());
    }
    counted.extend(wanting.take_while(|other| other.uid != own.uid).map(|other| &*other.uid));
    if counted.len() < limit as usize {
        return Ok(());
    }
    let (class, namespace) = (&class.meta.name, &own.namespace);
    problem(
        EXCEEDED,
        format!("namespace {namespace} has used the {limit} {what} that TenantNetworkClass {class} allows"),
    )
}
