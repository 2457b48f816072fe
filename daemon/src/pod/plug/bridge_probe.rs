//! Looks for other owners of a pod's addresses from the node's provider bridge.
//!
//! Port security drops the ARP probes that leave through the pod's own port, and the pod's author can add loss and delay
//! to that port. Neither affects these probes. They have a MAC of their own, so they also do not draw traffic away from a
//! VM that is about to migrate here, and no pod needs an exemption.

use std::io;
use std::net::IpAddr;

use tokio::time::Instant;

use super::Plugger;
use super::add::failed;
use super::conflict::{PAUSE, PROBES, UNANSWERED, taken};
use super::error::PlugError;
use super::target::Target;
use crate::host::neighbors::Neighbors;
use crate::host::netlink::Mac;

pub(super) struct BridgeProbe {
    neighbors: Neighbors,
    /// An answer from this MAC comes from the same interface, in its earlier sandbox or on a VM's earlier node.
    pod_mac: Mac,
    addresses: Vec<IpAddr>,
}

fn socket_error(error: io::Error) -> PlugError {
    failed(format!("failed to probe for duplicate addresses on the provider bridge: {error}"))
}

impl BridgeProbe {
    /// `None` if there is no address to check, or the node does not connect the subnet to a physical network.
    ///
    /// # Errors
    /// If the node itself has one of the addresses there, or the check is impossible.
    pub(super) async fn open(plugger: &Plugger, target: &Target<'_>) -> Result<Option<Self>, PlugError> {
        let all = target.interface.addresses.iter().map(ipnet::IpNet::addr);
        let addresses = Vec::from_iter(all.filter(|ip| ip.is_ipv6() || plugger.detect_conflicts));
        if addresses.is_empty() {
            return Ok(None);
        }
        let Some((bridge, vlan)) = physical_network(plugger, &target.wanted.subnet)? else { return Ok(None) };
        let netlink = &plugger.host.netlink;
        let bridge = netlink.require_link(&bridge).await.map_err(failed)?;
        if vlan == 0 {
            let own = netlink.addresses(Some(bridge.index)).await.map_err(failed)?;
            if let Some(address) = own.iter().find(|address| addresses.contains(&address.net.addr())) {
                return Err(taken(address.net.addr(), &format!(" {}", plugger.node)));
            }
        }
        let neighbors =
            Neighbors::open(&plugger.host, &plugger.node, &bridge, vlan).await.map_err(socket_error)?;
        Ok(Some(Self { neighbors, pod_mac: target.interface.mac, addresses }))
    }

    /// Probes the addresses, and returns whether an answer of a gateway showed that an owner would have been heard.
    ///
    /// # Errors
    /// If an address is in use.
    pub(super) async fn run(&self, gateways: &[IpAddr]) -> Result<bool, PlugError> {
        let mut rounds = if gateways.is_empty() { PROBES } else { UNANSWERED };
        let mut answered = false;
        while rounds > 0 {
            for address in self.addresses.iter().chain(gateways) {
                self.neighbors.ask(*address).map_err(socket_error)?;
            }
            let end = Instant::now() + PAUSE;
            while let Some((address, owner)) = self.neighbors.answer(end).await.map_err(socket_error)? {
                if self.addresses.contains(&address) && owner != self.pod_mac {
                    return Err(taken(address, &format!(" with MAC {owner}")));
                }
                if !answered && gateways.contains(&address) {
                    answered = true;
                    rounds = PROBES;
                }
            }
            rounds -= 1;
        }
        Ok(answered)
    }
}

/// The bridge and the VLAN ID of a subnet. A pod's annotations have them too, but its author can edit those.
fn physical_network(plugger: &Plugger, subnet: &str) -> Result<Option<(String, u16)>, PlugError> {
    let view = plugger.ovs.view();
    let Some(mappings) = view.root_external_id("ovn-bridge-mappings") else { return Ok(None) };
    let unknown = |kind, name: &str| {
        failed(format!("cannot check for duplicate addresses: {kind} {name} is missing or invalid"))
    };
    let subnet = plugger.cluster.subnets.object(&subnet.into()).ok_or_else(|| unknown("Subnet", subnet))?;
    if subnet.vlan.is_empty() {
        return Ok(None);
    }
    let vlan = plugger
        .cluster
        .vlans
        .object(&subnet.vlan.as_str().into())
        .ok_or_else(|| unknown("Vlan", &subnet.vlan))?;
    let mut mappings = mappings.split(',').filter_map(|entry| entry.trim().split_once(':'));
    Ok(mappings.find(|(network, _)| *network == vlan.provider).map(|(_, bridge)| (bridge.into(), vlan.id)))
}
