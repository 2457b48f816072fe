//! Pods that come back from a backup, with the annotations that Weir once wrote.
//!
//! Those annotations are a request like any other, so forging them gains nothing. What has become of the pod's network
//! and address only decides which request it makes.

use std::sync::Arc;

use crds::keys;

use super::attachments;
use crate::ipam::{Error, Request};
use crate::model::compiled::Kind;
use crate::model::owner::is_named_like_tenant_subnet;
use crate::model::reasons::{ADDRESS_REPLACED, MAC_REPLACED};
use crate::model::watched::{Meta, Pod};
use crate::world::World;
use crate::world::addresses::allocations::Owner;
use crate::world::addresses::ip_requests::{Demand, RequestState};
use crate::world::addresses::records;
use crate::world::tenants::holders;
use crate::world::tenants::routed;

/// Why a pod cannot have what its annotations say. The pod's unit removes those that the reason names, and the pod
/// then asks as a new one.
pub(in crate::world) struct Replacement {
    pub(in crate::world) reason: &'static str,
    pub(in crate::world) message: String,
}

/// A running pod cannot change its addresses. The API server sets the phase after the first admission webhooks.
fn is_starting(pod: &Pod) -> bool {
    matches!(&*pod.phase, "" | "Pending")
}

/// The subnets for an interface whose annotations name `named`. A TenantNetwork's Subnet has the network's UID in its
/// name, so a restored pod follows to the network that has taken its place. So it does to its namespace's new block.
pub(in crate::world) fn follow_network(
    world: &World,
    pod: &Meta,
    provider: &str,
    named: Vec<Arc<str>>,
) -> Result<Vec<Arc<str>>, Error> {
    let [former] = &named[..] else { return Ok(named) };
    if !is_named_like_tenant_subnet(former) && !routed::is_shared_by_blocks(former) {
        return Ok(named);
    }
    let was_served = pod.annotations.contains_key(&keys::pod_key(provider, "cidr"));
    let stored = world.stored_pod(&pod.namespace, &pod.name).filter(|it| it.object.meta.uid == pod.uid);
    if !was_served || stored.is_some_and(|stored| !is_starting(&stored.object)) {
        return Ok(named);
    }

    if routed::is_shared_by_blocks(former) {
        let current = world.namespace_subnets(&pod.namespace);
        return Ok(if current.contains(former) { named } else { current.to_vec() });
    }

    let stores = world.stores();
    let is_generated = |subnet: &Arc<str>| stores.tenant_of(Kind::Subnet, subnet).is_some();
    let is_open = |subnet: &Arc<str>| {
        is_generated(subnet)
            && stores.abandonment(subnet).is_none()
            && world.subnet_views.get(subnet).is_some_and(|view| view.invalid.is_none() && !view.deleting)
            && world.refusal(&pod.namespace, &pod.name, subnet).is_none()
    };
    let exists = world.subnet_views.contains_key(former);
    if exists && (!is_generated(former) || is_open(former)) {
        return Ok(named);
    }

    let current: Vec<_> = match provider {
        keys::DEFAULT_PROVIDER => world.namespace_subnets(&pod.namespace).to_vec(),
        _ => world.all_of_provider(provider).cloned().collect(),
    };
    match current.into_iter().find(is_open) {
        Some(subnet) => Ok(vec![subnet]),
        None if exists => Ok(named),
        None => Err(Error::Blocked(format!(
            "subnet {former} belonged to a TenantNetwork; the pod waits for that network in namespace {}",
            pod.namespace
        ))),
    }
}

/// Whether an IP object from a backup would hold a starting pod in the Subnet of a former TenantNetwork.
pub(in crate::world) fn is_of_former_network(world: &World, port: &str, subnet: &str) -> bool {
    let Some(Owner::Pod(namespace, name) | Owner::Attachment(namespace, name, _)) =
        world.allocations.wanted.get(port)
    else {
        return false;
    };
    is_named_like_tenant_subnet(subnet)
        && !world.allocations.has_row(port)
        && world.stored_pod(namespace, name).is_some_and(|pod| is_starting(&pod.object))
        && world.stores().abandonment(subnet).is_some()
}

/// Like [`replacement`], for a stored pod's port that has no address.
pub(in crate::world) fn replacement_of_port(
    world: &World,
    port: &Arc<str>,
    owner: &Owner,
) -> Option<Replacement> {
    let (Owner::Pod(namespace, name) | Owner::Attachment(namespace, name, _)) = owner else { return None };
    if !world.published(port) || world.allocations.has_row(port) {
        return None;
    }

    let stored = world.stored_pod(namespace, name)?;
    let meta = &stored.object.meta;
    let request = Request { port: port.clone(), avoid: world.node_index.ips().clone(), ..Request::default() };
    let asked = match owner {
        Owner::Attachment(_, _, provider) => {
            world.attachment_request((&stored.view, meta), provider, None, request)
        }
        _ => world.pod_request(&stored.view, meta, request),
    };
    let (request, _) = asked.ok()??;
    replacement(world, &stored.object, owner, &request)
}

/// Whether a pod has to give up the addresses in its annotations. It does only if it can have others.
pub(in crate::world) fn replacement(
    world: &World,
    pod: &Pod,
    owner: &Owner,
    request: &Request,
) -> Option<Replacement> {
    let meta = &pod.meta;
    let provider = match owner {
        Owner::Attachment(_, _, provider) => provider,
        _ => keys::DEFAULT_PROVIDER,
    };
    if !attachments::published(meta, provider) || !is_starting(pod) || pod.meta.deleting_at.is_some() {
        return None;
    }

    // A missing grant may still come, and is no reason to give anything up.
    let without_mac = Request { mac: None, ..request.clone() };
    let without_addresses = Request { v4: None, v6: None, ..without_mac.clone() };
    // But a routed namespace that has another block does not get its former one.
    let is_routed = routed::needs_block(request);
    if is_routed && routed::awaits_block(world, &meta.namespace) {
        return None;
    }
    let granted = if is_routed { &without_addresses } else { &without_mac };
    let RequestState::Demand(_) = world.admit(owner, demand(granted)) else { return None };
    let vip = meta.annotations.get(keys::VIP).map(|name| name.trim()).filter(|name| !name.is_empty());
    if let Some(vip) = vip.filter(|_| provider == keys::DEFAULT_PROVIDER) {
        let message = format!("the pod takes its address from Vip {vip} again");
        return Some(Replacement { reason: ADDRESS_REPLACED, message });
    }

    let RequestState::Refuse(error) = attempt(world, owner, request) else { return None };
    let is_soon_free = matches!(&error, Error::Conflict { holder, .. } if is_leftover(world, holder));
    if is_soon_free || is_copy_of_neighbor(world, meta, request) {
        return None;
    }
    // Weir gave out no gateway and nothing outside the subnet, but a TenantNetwork may be back with another CIDR.
    let is_plausible = match &error {
        Error::OutOfRange { .. } | Error::InvalidFamily { .. } => {
            is_routed || request.subnets.iter().all(|subnet| is_named_like_tenant_subnet(subnet))
        }
        Error::Conflict { holder, .. } => world.ipam.lease(holder).is_some(),
        _ => true,
    };
    if !is_plausible {
        return None;
    }

    let is_served = |request: &Request| matches!(attempt(world, owner, request), RequestState::Demand(_));
    let error = holders::hide(world, &meta.namespace, error);
    if is_served(&without_mac) {
        let message = format!("the pod gets a new MAC address instead of its former one: {error}");
        return Some(Replacement { reason: MAC_REPLACED, message });
    }
    is_served(&without_addresses).then(|| Replacement {
        reason: ADDRESS_REPLACED,
        message: format!("the pod gets new addresses instead of its former ones: {error}"),
    })
}

/// The order in which waiting ports are served. Those that name their addresses go first, so that no other takes them.
pub(in crate::world) fn rank(world: &World, port: &str) -> u8 {
    let names_address = match world.allocations.wanted.get(port) {
        Some(Owner::Vip(name)) => world
            .vips
            .objects
            .get(name)
            .is_some_and(|it| !it.spec.v4_ip.is_empty() || !it.spec.v6_ip.is_empty()),
        Some(Owner::Eip(name)) => world
            .eips
            .objects
            .get(name)
            .is_some_and(|it| !it.spec.v4_ip.is_empty() || !it.spec.v6_ip.is_empty()),
        _ => false,
    };
    if world.published(port) { 0 } else { 2 - u8::from(names_address) }
}

fn demand(request: &Request) -> Box<Demand> {
    Box::new(Demand { request: request.clone(), from: None })
}

/// What would become of a request. Nothing changes.
fn attempt(world: &World, owner: &Owner, request: &Request) -> RequestState {
    let state = match world.admit(owner, demand(request)) {
        RequestState::Demand(demand) => world.narrow(owner, demand),
        other => other,
    };
    let RequestState::Demand(demand) = state else { return state };
    match world.ipam.check(&demand.request) {
        Ok(()) => RequestState::Demand(demand),
        Err(error) => RequestState::Refuse(error),
    }
}

/// Whether a port has lost its owner, and nothing keeps its address.
fn is_leftover(world: &World, port: &Arc<str>) -> bool {
    !world.allocations.wanted.contains_key(port)
        && world.kept(port).is_none()
        && world.ips.get(port).is_none_or(|ip| records::is_generated(ip))
}

/// Whether another pod of the namespace has the MAC address. A restored pod would have that one's name and port.
fn is_copy_of_neighbor(world: &World, pod: &Meta, request: &Request) -> bool {
    let only_mac = Request { v4: None, v6: None, ..request.clone() };
    let Err(Error::Conflict { holder, .. }) = world.ipam.check(&only_mac) else { return false };
    let holder = world.allocations.wanted.get(&holder).and_then(|owner| world.owner_meta(owner));
    holder.is_some_and(|holder| holder.namespace == pod.namespace)
}

/// Whether an interface has lost the annotation that marks its address as published.
pub(super) fn is_withdrawn(old: &Meta, new: &Meta) -> bool {
    let mut providers = crate::world::project::published_providers(old).chain([keys::DEFAULT_PROVIDER]);
    old.uid == new.uid
        && providers.any(|it| attachments::published(old, it) && !attachments::published(new, it))
}
