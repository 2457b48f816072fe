//! Translates the flags and the node's peerings into GoBGP's configuration.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use anyhow::{Context, Result};
use crds::bgp::Peering;
use serde_json::{Value, json};

use crate::flags::Flags;

const BGP_PORT: u16 = 179;
/// GoBGP needs an AS number even without neighbors.
const UNUSED_AS: u32 = 64_512;

/// `source` is [`source_towards`].
pub(crate) fn render(
    flags: &Flags,
    peerings: &[Peering],
    source: impl Fn(IpAddr, &[IpAddr]) -> Option<IpAddr>,
) -> Result<Value> {
    let neighbors =
        peerings.iter().flat_map(|peering| peering.neighbors.iter().map(move |ip| (peering, *ip)));
    let neighbors = neighbors.map(|(peering, address)| neighbor(flags, peering, address, &source));
    Ok(json!({
        "global": {
            "config": {
                "as": peerings.first().map_or(UNUSED_AS, |peering| peering.local_as),
                "router-id": router_id(flags),
                "port": if flags.passivemode { i32::from(BGP_PORT) } else { -1 },
            },
            // Received routes are dropped, so a node never offers transit between its neighbors.
            "apply-policy": {"config": {"import-policy-list": ["own"], "default-import-policy": "reject-route"}},
        },
        "policy-definitions": [{
            "name": "own",
            "statements": [{
                "conditions": {"bgp-conditions": {"route-type": "local"}},
                "actions": {"route-disposition": "accept-route"},
            }],
        }],
        "neighbors": neighbors.collect::<Result<Vec<_>>>()?,
    }))
}

fn neighbor(
    flags: &Flags,
    peering: &Peering,
    address: IpAddr,
    source: impl Fn(IpAddr, &[IpAddr]) -> Option<IpAddr>,
) -> Result<Value> {
    let families = [("ipv4-unicast", address.is_ipv4()), ("ipv6-unicast", address.is_ipv6())];
    let families = families.iter().filter(|(_, own)| *own || flags.extended_nexthop).map(|(name, _)| {
        json!({
            "config": {"afi-safi-name": name},
            "mp-graceful-restart": {"config": {"enabled": peering.graceful_restart}},
        })
    });
    let mut neighbor = json!({
        "config": {
            "neighbor-address": address,
            "local-as": peering.local_as,
            "peer-as": peering.peer_as,
            "auth-password": peering.password,
        },
        "timers": {"config": {"hold-time": peering.hold, "keepalive-interval": peering.keepalive, "connect-retry": peering.connect}},
        "transport": {"config": {"passive-mode": flags.passivemode}},
        "ebgp-multihop": {"config": {"enabled": peering.ttl > 1, "multihop-ttl": peering.ttl}},
        "graceful-restart": {
            "config": {
                "enabled": peering.graceful_restart,
                "restart-time": flags.graceful_restart_time,
                "deferral-time": flags.graceful_restart_deferral_time,
            },
            // What `gobgpd --graceful-restart` sets, but only for the neighbors that it starts with.
            "state": {"local-restarting": peering.graceful_restart},
        },
        "bfd": {
            "config": {
                "enabled": flags.enable_bfd,
                "multihop": peering.ttl > 1,
                "desired-minimum-tx-interval": flags.bfd_min_tx * 1000,
                "required-minimum-receive": flags.bfd_min_rx * 1000,
                "detection-multiplier": flags.bfd_detection_multiplier,
            },
        },
        "afi-safis": families.collect::<Vec<_>>(),
    });
    let allowed: Vec<IpAddr> = match address {
        IpAddr::V4(_) => flags.allowed_source_addresses.iter().copied().map(IpAddr::from).collect(),
        IpAddr::V6(_) => flags.allowed_source_ipv6_addresses.iter().copied().map(IpAddr::from).collect(),
    };
    if !allowed.is_empty() {
        let none =
            || format!("this node has none of the allowed source addresses for the neighbor {address}");
        neighbor["transport"]["config"]["local-address"] =
            json!(source(address, &allowed).with_context(none)?);
    }
    Ok(neighbor)
}

/// The kernel's choice if it is allowed, or else the first allowed address that this node has. Sends nothing.
pub(crate) fn source_towards(neighbor: IpAddr, allowed: &[IpAddr]) -> Option<IpAddr> {
    let any = if neighbor.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
    let chosen =
        UdpSocket::bind(any).and_then(|socket| socket.connect((neighbor, BGP_PORT)).and(socket.local_addr()));
    let chosen = chosen.ok().map(|address| address.ip()).filter(|address| allowed.contains(address));
    chosen.or_else(|| allowed.iter().copied().find(|address| UdpSocket::bind((*address, 0)).is_ok()))
}

fn router_id(flags: &Flags) -> IpAddr {
    let own = flags.node_ips.iter().copied().find(IpAddr::is_ipv4);
    flags.router_id.map(IpAddr::from).or(own).unwrap_or_else(|| {
        // FNV-1a, moved into 64.0.0.0/3 because some routers reject IDs that are not unicast addresses.
        let step = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        Ipv4Addr::from(flags.node_name.bytes().fold(0x811c_9dc5, step) & 0x1fff_ffff | 0x4000_0000).into()
    })
}
