//! Gives no address in a subnet whose switch has no room for another port.

use std::collections::HashMap;
use std::sync::Arc;

use super::allocations::Owner;
use crate::ipam::{Error, Request};
use crate::model::capacity::RESERVED_PORTS;
use crate::world::World;

/// The ports that have an address but no row yet.
#[derive(Default)]
pub(in crate::world) struct UnwrittenPorts {
    subnets: HashMap<Arc<str>, Arc<str>>,
    counts: HashMap<Arc<str>, usize>,
}

impl UnwrittenPorts {
    fn set(&mut self, port: &Arc<str>, subnet: Option<Arc<str>>) {
        if let Some(former) = self.subnets.remove(port)
            && let Some(count) = self.counts.remove(&former).filter(|count| *count > 1)
        {
            self.counts.insert(former, count - 1);
        }

        if let Some(subnet) = subnet {
            *self.counts.entry(subnet.clone()).or_default() += 1;
            self.subnets.insert(port.clone(), subnet);
        }
    }
}

/// The addresses of other owners need no port of their own, or one of the reserved ones.
fn needs_port(owner: &Owner) -> bool {
    matches!(owner, Owner::Pod(..) | Owner::Attachment(..) | Owner::Node(_))
}

pub(crate) fn set_max_tunid(world: &mut World, max_tunid: Option<usize>) {
    if world.stores.set_max_tunid(max_tunid) {
        world.allocations.retry_refused();
    }
}

pub(crate) fn set_switch_ports(world: &mut World, switch: &Arc<str>, count: usize) {
    if world.stores.set_ports(switch, count) > count && world.allocations.full_switches.remove(switch) {
        world.allocations.retry_in(switch);
    }
}

/// Called whenever the port's allocation or row may have changed.
pub(super) fn note_unwritten(world: &mut World, port: &Arc<str>) {
    let is_awaited =
        world.allocations.wanted.get(port).is_some_and(needs_port) && !world.allocations.has_row(port);
    let subnet = world.ipam.lease(port).filter(|_| is_awaited).map(|it| it.subnet.clone());
    world.allocations.unwritten.set(port, subnet);
}

/// If some of the request's subnets are full, returns the request without them, and the error for when it fails.
pub(super) fn avoid_full_switches(
    world: &mut World,
    owner: &Owner,
    request: &Request,
) -> Option<(Request, Error)> {
    let is_new = !world.allocations.has_row(&request.port);
    if !is_new || !(needs_port(owner) || matches!(owner, Owner::Vip(_))) {
        return None;
    }

    let limits = world.stores.ovn_limits();
    let is_full = |subnet: &Arc<str>| {
        let unwritten = world.allocations.unwritten.counts.get(subnet).copied().unwrap_or_default();
        world.stores.ports_of(subnet) + unwritten + RESERVED_PORTS >= limits.ports()
            && world.subnet_views.get(subnet).is_some_and(|view| view.is_ovn())
    };
    let full: Vec<_> = request.subnets.iter().filter(|it| is_full(it)).cloned().collect();
    let error = Error::Blocked(format!(
        "subnet {} is full, since {}; delete some of its pods, or use another subnet",
        full.first()?,
        limits.describe_ports()
    ));

    let subnets = request.subnets.iter().filter(|it| !full.contains(it)).cloned().collect();
    world.allocations.full_switches.extend(full);
    Some((Request { subnets, ..request.clone() }, error))
}
