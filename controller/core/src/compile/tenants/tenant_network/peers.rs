//! Peerings between networks that name each other. Both sides come to the same result by themselves.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use super::{Network, class, consent, members};
use crate::compile::build::report::{Outcome, conflict};
use crate::compile::view::View;
use crate::model::strings::digest;
use crate::model::watched::TenantNetwork;

/// Where the links between routers have their addresses: a reserved range, and a unique local one.
pub(super) const LINKS: [IpNet; 2] = [
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(240, 0, 0, 0)), 5),
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0xfd77, 0x6569, 0x7200, 0, 0, 0, 0, 0)), 64),
];

#[derive(Default)]
pub(super) struct Peers<'a> {
    pub(super) connected: Vec<Network<'a>>,
    /// Why the others are not.
    pub(super) waiting: Vec<String>,
}

pub(super) fn of<'a>(view: &'a dyn View, own: &Network<'a>) -> Peers<'a> {
    let mut peers = Peers::default();
    for name in &own.object.spec.peers {
        let why = match agreed(view, own, name) {
            // It does not tell whether the other exists.
            None => format!("no TenantNetwork {name} of the same class has {} in its peers", own.reference()),
            Some(peer) if collides(view, own, &peer) || collides(view, &peer, own) => {
                format!(
                    "the CIDR of {name} or of this network overlaps the other's, or that of one of its peers or of \
                     another network of its namespace"
                )
            }
            Some(peer) if !peer.nets.families().any(|it| own.nets.families().any(|own| own == it)) => {
                format!("{name} has no IP family in common with this network")
            }
            Some(peer) => {
                peers.connected.push(peer);
                continue;
            }
        };
        peers.waiting.push(why);
    }
    peers
}

/// A listed network that lists this one too.
fn agreed<'a>(view: &'a dyn View, own: &Network<'_>, name: &str) -> Option<Network<'a>> {
    let peer = Network::find(view, name).filter(|peer| peer.object.spec.peers.contains(&own.reference()))?;
    let consented =
        consent::holds(view, own.object, name) && consent::holds(view, peer.object, &own.reference());
    let allowed = routes_to(own, &peer)
        || class::is_shared(view, [&own.object.meta.namespace, &peer.object.meta.namespace]);
    (consented && allowed).then_some(peer)
}

fn routes_to(router: &Network<'_>, peer: &Network<'_>) -> bool {
    router.vpc.iter().flat_map(|vpc| &vpc.spec.vpc_peerings).any(|peering| peering.remote_vpc == peer.name)
}

/// Whether a peer's addresses would be ambiguous for a router, or for the policies of its namespace. A peering that
/// works goes before a new one, and otherwise the older network does.
fn collides(view: &dyn View, router: &Network<'_>, peer: &Network<'_>) -> bool {
    let rank = |other: &Network<'_>| (!routes_to(router, other), other.object.meta.age());
    let link = |other: &Network<'_>| link_addresses(router, other).first().map(IpNet::trunc);
    let others = router.object.spec.peers.iter().filter_map(|name| agreed(view, router, name));
    let mut earlier = others.filter(|other| rank(other) < rank(peer));
    router.nets.overlaps(&peer.nets)
        || earlier.any(|other| other.nets.overlaps(&peer.nets) || link(&other) == link(peer))
        || (!routes_to(router, peer) && check_distinct(view, &router.object.meta.namespace, peer).is_err())
}

/// Checks that a namespace can start to use a network, or route to it. Its policies match pods by address on all
/// their interfaces, so another namespace's network must not overlap any that it knows already.
pub(super) fn check_distinct(view: &dyn View, namespace: &str, new: &Network<'_>) -> Outcome {
    let is_own = |network: &Network<'_>| *network.object.meta.namespace == *namespace;
    let is_ambiguous = |known: &Network<'_>| {
        known.name != new.name && known.nets.overlaps(&new.nets) && !(is_own(known) && is_own(new))
    };
    let objects = view.stores().oldest::<TenantNetwork>(Some(namespace));
    for used in objects.into_iter().filter_map(|object| members::in_use(view, object)) {
        let peers = used.object.spec.peers.iter().filter_map(|name| Network::find(view, name));
        let mut known = peers.filter(|peer| routes_to(&used, peer)).chain([used.clone()]);
        if let Some(other) = known.find(is_ambiguous) {
            // A guest does not learn the names of its host's peers.
            let name = if is_own(&used) { other.reference() } else { used.reference() };
            return conflict(format!(
                "the CIDR overlaps addresses that this namespace reaches through {name}"
            ));
        }
    }
    Ok(())
}

/// One side's addresses on the link to a peer, in their common families.
pub(super) fn link_addresses(own: &Network<'_>, peer: &Network<'_>) -> Vec<IpNet> {
    let (host, pair) = if own.name < peer.name { (1, [own, peer]) } else { (2, [peer, own]) };
    let number = u128::from_str_radix(&digest(&pair.map(|it| &it.name)), 16).unwrap_or_default() << 2 | host;
    let has = |network: &Network<'_>, range: &IpNet| {
        network.nets.iter().any(|it| it.addr().is_ipv4() == range.addr().is_ipv4())
    };
    let address = |range: &IpNet| match range {
        IpNet::V4(range) => IpNet::new_assert(
            (range.addr() | range.hostmask() & Ipv4Addr::from_bits(number as u32)).into(),
            30,
        ),
        IpNet::V6(range) => {
            IpNet::new_assert((range.addr() | range.hostmask() & Ipv6Addr::from_bits(number)).into(), 126)
        }
    };
    LINKS.iter().filter(|range| has(own, range) && has(peer, range)).map(address).collect()
}
