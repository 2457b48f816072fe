//! Keeps apart the addresses at which one node probes pods of different VPCs.
//!
//! A kubelet's probe names only an address, so it cannot always be delivered if two pods of the node have that address.
//!
//! A retained address can move to another node, so it is kept apart on all nodes while the subnet has room.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crds::net;

use crate::ipam::{Choice, Error, Request};
use crate::model::watched::Pod;
use crate::stores::Relation;
use crate::world::World;
use crate::world::addresses::allocations::Owner;
use crate::world::addresses::ip_requests::{Demand, RequestState};

/// How many addresses on other nodes one allocation skips in each CIDR, which bounds its work.
const MOST_SKIPPED: usize = 1024;

/// The ports of custom VPCs that are probed, or may be once their pod returns.
#[derive(Default)]
pub(in crate::world) struct ProbedPorts {
    nodes: Relation<Arc<str>, Arc<str>>,
    addresses: Relation<Arc<str>, IpAddr>,
    /// The addresses that outlive their pod, and so can appear on any node.
    retained: Relation<Arc<str>, IpAddr>,
}

/// The pod that the kubelet probes through this owner's port.
fn probed_pod<'a>(world: &'a World, owner: &Owner) -> Option<&'a Pod> {
    let (Owner::Pod(namespace, name) | Owner::Attachment(namespace, name, _)) = owner else { return None };
    let is_primary = matches!(owner, Owner::Pod(..))
        || (!world.config.secondary && !world.interfaces(namespace, name)?.default);
    let pod = &*world.stored_pod(namespace, name)?.object;
    (is_primary && pod.probed).then_some(pod)
}

fn in_custom_vpc(world: &World, subnet: &str) -> bool {
    let view = world.subnet_views.get(subnet);
    view.is_some_and(|view| view.is_ovn() && *view.spec.vpc != *world.config.cluster_router)
}

/// Updates the index after a port's allocation or pod may have changed.
pub(in crate::world) fn index(world: &mut World, port: &Arc<str>) {
    let mut node = None;
    let mut addresses = Vec::new();
    if let Some(allocation) = world.ipam.lease(port).filter(|it| in_custom_vpc(world, &it.subnet)) {
        let pod = world.allocations.wanted.get(port).and_then(|owner| probed_pod(world, owner));
        node = pod.map(|pod| pod.node.clone());
        if pod.is_some() || world.retention.kept.contains_key(port) {
            addresses.extend(allocation.ips());
        }
    }
    let retained = if world.retention.has_record(port) { addresses.clone() } else { Vec::new() };
    let probed = &mut world.allocations.probed;
    let has_left = probed.nodes.keys(port).any(|former| Some(former) != node.as_ref());
    probed.nodes.set(port, node);
    probed.addresses.set(port, addresses);
    probed.retained.set(port, retained);
    if has_left {
        world.allocations.retry_refused();
    }
}

/// Steers a probed pod's request away from the addresses that its node probes in other networks.
pub(in crate::world) fn separate(world: &World, owner: &Owner, mut demand: Box<Demand>) -> RequestState {
    let request = &mut demand.request;
    let keeps_address = demand.from.is_some()
        || world.ipam.lease(&request.port).is_some_and(|held| world.fits(held, request));
    let pod = match probed_pod(world, owner) {
        Some(pod) if !keeps_address && request.subnets.iter().any(|it| in_custom_vpc(world, it)) => pod,
        _ => return RequestState::Demand(demand),
    };
    let restricted = world.stores().is_restricted(&pod.meta.namespace);
    if restricted && pod.node.is_empty() {
        return RequestState::Wait;
    }
    let on_node = probed_on(world, &pod.node, request);
    // The daemon tells apart most probes of equal addresses. That is enough only among users who cooperate.
    let forbidden: BTreeSet<IpAddr> = on_node
        .iter()
        .filter(|(_, of_restricted)| restricted || **of_restricted)
        .map(|(ip, _)| *ip)
        .collect();
    if let Some(ip) = drop_fixed(request, &forbidden) {
        return RequestState::Refuse(Error::Blocked(format!(
            "node {} already probes {ip} in another VPC; use another address or node, or exec probes",
            pod.node
        )));
    }
    let local: BTreeSet<IpAddr> = on_node.into_keys().collect();
    let anywhere = &local | &may_meet_later(world, request);
    if anywhere.is_empty()
        || world.ipam.check(request).is_err()
        || [anywhere, local, forbidden].iter().any(|addresses| avoid(world, request, addresses))
    {
        return RequestState::Demand(demand);
    }
    RequestState::Refuse(Error::Blocked(format!(
        "node {} already probes every free address of subnet {} in another VPC; use another node, a larger CIDR or \
         exec probes",
        pod.node,
        request.subnets.join(", ")
    )))
}

/// The addresses that a node probes in other subnets, and whether each is that of a restricted namespace's pod.
fn probed_on(world: &World, node: &str, request: &Request) -> BTreeMap<IpAddr, bool> {
    let mut found = BTreeMap::new();
    for port in world.allocations.probed.nodes.owners(node).filter(|port| **port != request.port) {
        let allocation = world.ipam.lease(port).filter(|it| request.subnets != [it.subnet.clone()]);
        let pod = world.allocations.wanted.get(port).and_then(|owner| world.owner_meta(owner));
        let Some((allocation, pod)) = allocation.zip(pod) else { continue };
        for ip in allocation.ips() {
            *found.entry(ip).or_default() |= world.stores().is_restricted(&pod.namespace);
        }
    }
    found
}

/// The addresses that can come to share a node with this port, because one of the two moves.
fn may_meet_later(world: &World, request: &Request) -> BTreeSet<IpAddr> {
    let probed = &world.allocations.probed;
    let others = if world.retention.has_record(&request.port) { &probed.addresses } else { &probed.retained };
    let mut found = BTreeSet::new();
    for subnet in request.subnets.iter().filter_map(|name| world.subnet_views.get(name)) {
        for net in net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default().iter() {
            found.extend(
                others.keys_from(net.network()).take_while(|ip| net.contains(*ip)).take(MOST_SKIPPED),
            );
        }
    }
    found
}

/// Removes the forbidden entries of a request's address list. Returns a forbidden address if it cannot do without one.
fn drop_fixed(request: &mut Request, forbidden: &BTreeSet<IpAddr>) -> Option<IpAddr> {
    let conflict = |choice: &Choice| choice.addresses().find(|ip| forbidden.contains(ip));
    let first = request.choices.first().copied().unwrap_or(Choice { v4: request.v4, v6: request.v6 });
    request.choices.retain(|choice| conflict(choice).is_none());
    if request.choices.is_empty() { conflict(&first) } else { None }
}

/// Makes a request skip these addresses if it can still be served then, and returns whether it can.
fn avoid(world: &World, request: &mut Request, addresses: &BTreeSet<IpAddr>) -> bool {
    let narrowed = Request { avoid: Arc::new(&*request.avoid | addresses), ..request.clone() };
    let has_room = world.ipam.check(&narrowed).is_ok();
    if has_room {
        *request = narrowed;
    }
    has_room
}
