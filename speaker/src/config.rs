//! Translates the flags into GoBGP's configuration.

use std::net::{IpAddr, Ipv4Addr, UdpSocket};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::flags::Flags;

const BGP_PORT: u16 = 179;

/// `source` is [`source_towards`].
pub(crate) fn render(flags: &Flags, source: impl Fn(IpAddr, &[IpAddr]) -> Option<IpAddr>) -> Result<Value> {
    let neighbors = flags.neighbors().into_iter().map(|address| neighbor(flags, address, &source));
    Ok(json!({
        "global": {
            "config": {
                "as": flags.cluster_as,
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
    address: IpAddr,
    source: impl Fn(IpAddr, &[IpAddr]) -> Option<IpAddr>,
) -> Result<Value> {
    let families = [("ipv4-unicast", address.is_ipv4()), ("ipv6-unicast", address.is_ipv6())];
    let families = families.iter().filter(|(_, own)| *own || flags.extended_nexthop).map(|(name, _)| {
        json!({
            "config": {"afi-safi-name": name},
            "mp-graceful-restart": {"config": {"enabled": flags.graceful_restart}},
        })
    });
    let mut neighbor = json!({
        "config": {
            "neighbor-address": address,
            "peer-as": flags.neighbor_as,
            "auth-password": flags.auth_password,
        },
        "timers": {"config": {"hold-time": flags.holdtime, "keepalive-interval": flags.holdtime / 3, "connect-retry": 5}},
        "transport": {"config": {"passive-mode": flags.passivemode}},
        "ebgp-multihop": {"config": {"enabled": flags.ebgp_multihop > 1, "multihop-ttl": flags.ebgp_multihop}},
        "graceful-restart": {
            "config": {
                "enabled": flags.graceful_restart,
                "restart-time": flags.graceful_restart_time,
                "deferral-time": flags.graceful_restart_deferral_time,
            },
            // What `gobgpd --graceful-restart` sets, but only for the neighbors that it starts with.
            "state": {"local-restarting": flags.graceful_restart},
        },
        "bfd": {
            "config": {
                "enabled": flags.enable_bfd,
                "multihop": flags.ebgp_multihop > 1,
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
