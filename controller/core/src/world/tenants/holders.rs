//! Keeps a restricted namespace from listing other namespaces' pods by asking for their addresses.

use std::sync::Arc;

use crate::ipam::Error;
use crate::world::World;

/// The error as the users of `namespace` may see it.
pub(in crate::world) fn hide(world: &World, namespace: &Arc<str>, mut error: Error) -> Error {
    if let Error::Conflict { holder, .. } | Error::ListExhausted { holder, .. } = &mut error
        && world.stores().is_restricted(namespace)
    {
        let owner = world.allocations.wanted.get(&**holder).and_then(|owner| world.owner_meta(owner));
        let retained = world.ips.get(&**holder).map(|ip| &ip.spec.namespace);
        if owner.map(|meta| &meta.namespace).or(retained) != Some(namespace) && &**holder != "the gateway" {
            *holder = "an object outside this namespace".into();
        }
    }
    error
}
