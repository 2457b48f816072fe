//! Which namespaces use a network: its own, and those that it lists and that ask to join.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Network, class, consent, peers};
use crate::compile::build::report::{Outcome, conflict, invalid, pending, problem};
use crate::compile::lookup::pods;
use crate::compile::tenants::quota;
use crate::compile::view::View;
use crate::model::compiled::Kind;
use crate::model::watched::TenantNetwork;

pub(super) fn namespaces<'a>(view: &'a dyn View, network: &Network<'a>) -> BTreeSet<&'a str> {
    let reference = network.reference();
    let joins = |namespace: &&String| {
        let guests = view.stores().oldest::<TenantNetwork>(Some(namespace));
        guests.iter().any(|guest| guest.spec.join == reference && host(view, guest).is_ok())
    };
    let guests = network.object.spec.shared_with.iter().filter(joins).map(String::as_str);
    guests.chain([&*network.object.meta.namespace]).collect()
}

pub(super) fn has_joined(host: &Network<'_>, guest: &TenantNetwork) -> bool {
    host.vpc
        .as_ref()
        .is_some_and(|vpc| vpc.spec.namespaces.iter().any(|name| **name == *guest.meta.namespace))
}

/// The network that another may join. The message does not tell whether it exists.
pub(super) fn host<'a>(view: &'a dyn View, guest: &TenantNetwork) -> Outcome<Network<'a>> {
    let (wanted, namespace) = (&guest.spec.join, &guest.meta.namespace);
    if wanted.split('/').next() == Some(namespace) {
        return invalid("join must name a network of another namespace");
    }
    quota::competes(view, Kind::TenantNetwork, &guest.meta)?;
    let lists = |host: &Network<'_>| {
        host.object.spec.shared_with.iter().any(|name| **name == **namespace)
            && consent::holds(view, host.object, namespace)
    };
    let Some(host) = Network::find(view, wanted).filter(lists) else {
        return pending(format!("no TenantNetwork {wanted} has namespace {namespace} in its sharedWith"));
    };
    if !consent::holds(view, guest, wanted) {
        return pending(format!(
            "the namespace of {wanted} was recreated; recreate this network to join it again"
        ));
    }
    if host.object.spec.is_primary() != guest.spec.is_primary() {
        return invalid(format!("role must be the same as that of TenantNetwork {wanted}"));
    }
    if !has_joined(&host, guest) {
        class::of(view, namespace)?;
        if !class::is_shared(view, [namespace, &host.object.meta.namespace]) {
            return problem(class::NOT_ALLOWED, "the two namespaces have different classes");
        }
        check_primary(view, guest)?;
        peers::check_distinct(view, namespace, &host)?;
    }
    Ok(host)
}

/// The network that an object gives its namespace: its own, or one that it has joined.
pub(super) fn in_use<'a>(view: &'a dyn View, network: &'a TenantNetwork) -> Option<Network<'a>> {
    match Network::find(view, &network.spec.join) {
        Some(host) => has_joined(&host, network).then_some(host),
        None => Network::new(view, network).ok().filter(|own| own.vpc.is_some()),
    }
}

/// Checks that a network that is not in use yet can have its role in its namespace.
pub(super) fn check_primary(view: &dyn View, network: &TenantNetwork) -> Outcome {
    let (meta, namespace) = (&network.meta, &network.meta.namespace);
    if !network.spec.is_primary() {
        return Ok(());
    }
    if view.config().secondary {
        return invalid("Weir is a secondary CNI in this cluster; set role to Secondary");
    }
    if let Some(class) = view.stores().class(namespace).filter(|class| class.spec.routed.is_some()) {
        let name = &class.meta.name;
        return problem(
            class::NOT_ALLOWED,
            format!(
                "TenantNetworkClass {name} is routed, and gives the namespace its primary network by itself"
            ),
        );
    }
    let others = view.stores().oldest::<TenantNetwork>(Some(namespace));
    let mut others = others.iter().filter(|other| other.spec.is_primary() && other.meta.uid != meta.uid);
    if let Some(other) = others.find(|other| other.meta.age() < meta.age() || in_use(view, other).is_some()) {
        return conflict(format!(
            "TenantNetwork {} is already the primary network of the namespace",
            other.meta.name
        ));
    }
    let is_foreign = |name: &&Arc<str>| {
        **name != view.config().default_ls && view.stores().tenant_of(Kind::Subnet, name).is_none()
    };
    if let Some(subnet) = view.namespace_subnets(namespace).iter().find(is_foreign) {
        return conflict(format!("an administrator has bound the namespace to Subnet {subnet}"));
    }
    let has_address = |name: &Arc<str>| !pods::allocations(view, namespace, name).is_empty();
    match view.stores().pods_in(namespace).find(has_address) {
        Some(pod) => problem(
            "InUse",
            format!(
                "pod {pod} is on another network; the namespace changes over once its running pods are deleted"
            ),
        ),
        None => Ok(()),
    }
}
