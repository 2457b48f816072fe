//! Which missing object keeps a request from being served. The webhook asks the API server whether it really is.

use crds::keys;

use super::allocations::Owner;
use super::nat;
use crate::ipam::Error;
use crate::model::compiled::Kind;
use crate::model::review::Missing;
use crate::model::watched::{Meta, Object};
use crate::world::World;

pub(in crate::world) fn vpc(world: &World, name: &str) -> Option<Missing> {
    let is_missing = !name.is_empty() && *name != *world.config.cluster_router && world.vpc(name).is_none();
    is_missing.then(|| Missing::object(Kind::Vpc, name))
}

/// The Subnet, or the Vpc that it waits for.
pub(in crate::world) fn subnet(world: &World, name: &str) -> Option<Missing> {
    match world.subnet_views.get(name) {
        Some(view) => view.invalid.as_ref().and_then(|_| vpc(world, &view.spec.vpc)),
        None => Some(Missing::object(Kind::Subnet, name)),
    }
}

pub(in crate::world) fn pool(world: &World, error: &Error) -> Option<Missing> {
    let Error::NoPool { pool, .. } = error else { return None };
    world.ippool(pool).is_none().then(|| Missing::object(Kind::IpPool, pool))
}

/// What an object that holds an address waits for.
pub(in crate::world) fn of_address(world: &World, object: &Object, error: &Error) -> Option<Missing> {
    if !matches!(error, Error::Blocked(_) | Error::NoSubnet(_)) {
        return None;
    }
    match object {
        Object::Vip(vip) => subnet(world, &vip.spec.subnet),
        Object::OvnEip(eip) => subnet(world, &world.asked_subnet(eip)),
        Object::IptablesEip(eip) => subnet(world, nat::subnet_of(eip)),
        Object::Ip(ip) => subnet(world, &ip.spec.subnet),
        _ => None,
    }
}

/// Finds the missing object that a pod's interface needs for its subnet. That subnet is the one that the pod names, that
/// of its IPPool, or its usual one.
pub(in crate::world) fn subnet_of_pod(world: &World, pod: &Meta, owner: &Owner) -> Option<Missing> {
    let (provider, usual) = match owner {
        Owner::Attachment(_, _, provider) => (&**provider, world.subnets_of_provider(provider)),
        _ => (keys::DEFAULT_PROVIDER, world.candidates(&pod.namespace)),
    };
    let first = |name| crds::spelling::entries(pod.annotations.get(&keys::pod_key(provider, name))?).next();
    let of_pool = first("ip_pool").and_then(|pool| world.pools.subnet_of_pool(pool));

    let candidates = [first("logical_switch"), of_pool.as_deref(), usual.first().map(|name| &**name)];
    subnet(world, candidates.into_iter().flatten().next()?)
}
