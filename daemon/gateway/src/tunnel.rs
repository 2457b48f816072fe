//! The devices of an EVPN: a VXLAN device in a bridge, through which FRR routes.
//!
//! The pod serves one VPN, so that can be its main routing table. The node needs no VRF support.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result};
use crds::bgp::Evpn;
use host::firewall::Tools;
use host::netlink::Netlink;

use crate::interfaces::Interfaces;
use crate::routes;

pub(crate) const BRIDGE: &str = "br-vpn";
pub(crate) const PORT: u16 = 4789;
/// The VXLAN device is named by this and its VNI.
const PREFIX: &str = "vni";
/// The outer IPv4, UDP and VXLAN headers, and the inner Ethernet header.
const OVERHEAD: u32 = 50;

/// Returns the tunnel endpoints that learned routes lead to.
pub(crate) async fn reconcile(
    netlink: &Netlink,
    evpn: Option<&Evpn>,
    interfaces: &Interfaces,
) -> Result<BTreeSet<IpAddr>> {
    let (links, wanted) = (netlink.links().await?, evpn.map(|evpn| format!("{PREFIX}{}", evpn.vni)));
    let is_outdated = |name: &String| match &wanted {
        Some(wanted) => name.starts_with(PREFIX) && name != wanted,
        None => name.starts_with(PREFIX) || name == BRIDGE,
    };
    for link in links.iter().filter(|link| is_outdated(&link.name)) {
        netlink.delete_link(&link.name).await?;
        tracing::info!("removed the device {}", link.name);
    }
    let Some((evpn, name)) = evpn.zip(wanted) else { return Ok(BTreeSet::new()) };
    let find = |name: &str| links.iter().find(|link| link.name == name);
    let (bridge, vxlan) = (find(BRIDGE), find(&name));
    if let Some(bridge) =
        bridge.filter(|it| it.up && vxlan.is_some_and(|vxlan| vxlan.up && vxlan.controller == Some(it.index)))
    {
        return routes::next_hops(netlink, bridge.index).await;
    }
    let (external, vni) = (&interfaces.external, evpn.vni);
    let (local, mac) =
        interfaces.source(true).zip(external.mac).context("EVPN needs an external IPv4 address")?;
    let commands = [
        bridge.is_none().then(|| format!("link add {BRIDGE} address {mac} type bridge")),
        vxlan
            .is_none()
            .then(|| format!("link add {name} type vxlan id {vni} local {local} dstport {PORT} nolearning")),
        Some(format!("link set {name} mtu {} master {BRIDGE} up", external.mtu.saturating_sub(OVERHEAD))),
        Some(format!("link set {BRIDGE} up\n")),
    ];
    let script = Vec::from_iter(commands.into_iter().flatten()).join("\n");
    Tools::system()
        .run("ip", &["-batch", "-"], Some(&script))
        .await
        .context("failed to create the VXLAN device")?;
    tracing::info!("created the device {name}");
    Ok(BTreeSet::new())
}
