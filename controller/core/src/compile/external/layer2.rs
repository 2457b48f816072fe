//! What LoadBalancer Services and EgressIPs have in common: nodes probe their addresses, and answer ARP for them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use crds::protected::Role;

use crate::compile::view::View;
use crate::model::host_addresses;
use crate::model::links::{self, Link};
use crate::model::strings::digest;
use crate::model::watched::{Meta, Node};

/// One node answers ARP, and the others watch it.
const NODES: usize = 3;
/// One result is enough. The second node is for when the first one's daemon is down.
const PROBERS: usize = 2;

/// Says who else has an address. Once it `is_announced`, a probe's answer could be a node's, so only a node's own
/// addresses count.
pub(in crate::compile) fn conflict(view: &dyn View, ip: IpAddr, is_announced: bool) -> Option<String> {
    let mut nodes = view.stores().linked::<Node>(Link::Address(ip));
    let node = nodes.find(|node| !is_announced || host_addresses::internal(node).any(|own| own == ip))?;

    Some(match host_addresses::found_taken(node).find(|(taken, _)| *taken == ip) {
        Some((_, mac)) => format!("{ip} is in use by the host with MAC {mac}"),
        None if host_addresses::protected(node)
            .any(|it| it.ip == ip && !matches!(it.role, Role::Own | Role::Tunnel)) =>
        {
            format!("{ip} is the address of the API server, an OVN database or a gateway")
        }
        None => format!("{ip} is in use by a node"),
    })
}

/// Whether a node has probed the address and got no answer.
pub(in crate::compile) fn is_found_free(view: &dyn View, ip: IpAddr) -> bool {
    view.stores().linked::<Node>(Link::FreeAddress(ip)).next().is_some()
}

/// The nodes that probe an object's new addresses, which are none while they look for their interfaces. `None` if no
/// node can.
pub(in crate::compile) fn probers(view: &dyn View, subnet: &str, uid: &Arc<str>) -> Option<Vec<Arc<str>>> {
    let names = |link| -> BTreeSet<Arc<str>> {
        view.stores().linked::<Node>(link).map(|node| node.meta.name.clone()).collect()
    };
    let mut candidates = &names(Link::Prober) - &names(links::layer2_nodes(&format!("!{subnet}")));
    candidates.retain(|name| view.node(name).is_some_and(|node| node.ready));
    if candidates.is_empty() {
        return None;
    }

    let mut probers: Vec<_> = candidates.intersection(&names(links::layer2_nodes(subnet))).cloned().collect();
    probers.sort_by_cached_key(|node| digest(&(uid, node)));
    probers.truncate(PROBERS);
    Some(probers)
}

/// Whether any node has looked for its interface in a subnet. They do so once the subnet has its first address.
pub(in crate::compile) fn is_surveyed(view: &dyn View, subnet: &str) -> bool {
    let has_nodes = |name: &str| view.stores().linked::<Node>(links::layer2_nodes(name)).next().is_some();
    has_nodes(subnet) || has_nodes(&format!("!{subnet}"))
}

/// The place of a node among those that a Vip lists. Others come last.
pub(in crate::compile) fn rank(vip: Option<&Meta>, node: &str) -> usize {
    vip.and_then(|vip| position(vip, keys::LAYER2_NODES, node)).unwrap_or(usize::MAX)
}

/// Keeps the first few nodes. The one that answers comes first, since a move resets connections.
pub(in crate::compile) fn shortlist(view: &dyn View, nodes: &mut Vec<Arc<str>>) {
    nodes.truncate(NODES);

    let replaces = |node: &str, other: &str| {
        let node = view.stores().named::<Node>(node);
        node.is_some_and(|node| position(&node.meta, keys::LOAD_BALANCER_REPLACES, other).is_some())
    };
    // Two nodes that each report the other keep their order.
    let has_taken_over = |at: &usize| {
        nodes[..*at].iter().all(|ahead| replaces(&nodes[*at], ahead) && !replaces(ahead, &nodes[*at]))
    };
    if let Some(at) = (1..nodes.len()).rfind(has_taken_over) {
        nodes[..=at].rotate_right(1);
    }
}

/// The place of a node in an annotation that lists nodes.
fn position(meta: &Meta, key: &str, node: &str) -> Option<usize> {
    meta.annotations.get(key)?.split(',').position(|listed| listed == node)
}
