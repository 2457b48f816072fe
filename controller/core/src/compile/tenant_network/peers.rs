//! Peerings between networks that name each other. Both sides come to the same result by themselves.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use super::{Network, class};
use crate::compile::View;
use crate::model::strings::digest;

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
                    "the CIDR of {name} or of this network overlaps the other's, or that of one of its peers"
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
    let peered = own.vpc.iter().flat_map(|vpc| &vpc.spec.vpc_peerings).any(|it| it.remote_vpc == peer.name);
    let allowed = peered || class::is_shared(view, [&own.object.meta.namespace, &peer.object.meta.namespace]);
    allowed.then_some(peer)
}

/// Whether a router could not tell a peer's addresses from its own or an older peer's.
fn collides(view: &dyn View, router: &Network<'_>, peer: &Network<'_>) -> bool {
    let others = router.object.spec.peers.iter().filter_map(|name| agreed(view, router, name));
    let mut older = others.filter(|other| other.object.meta.age() < peer.object.meta.age());
    router.nets.overlaps(&peer.nets) || older.any(|other| other.nets.overlaps(&peer.nets))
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
