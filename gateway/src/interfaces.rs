//! The pod's two interfaces: their settings, the EIPs, and announcements.
//!
//! EIPs are added as /32 and /128, with a route to their subnet. That separates them from the pod's addresses after a
//! restart, and removing one never takes others with it, as removing a primary IPv4 address would.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use crds::gateway::{Config, EXTERNAL_INTERFACE};
use host::netlink::{Link, Netlink};
use host::sys::{PacketSocket, gratuitous_arp, unsolicited_neighbour_advertisement};
use ipnet::IpNet;

use crate::config;
use crate::forwarding::Forwarding;

pub(crate) struct Interfaces {
    pub(crate) internal: Link,
    pub(crate) external: Link,
    /// The global addresses of the internal interface.
    pub(crate) internal_addresses: Vec<IpNet>,
    /// Those of the external interface, without EIPs.
    pub(crate) external_addresses: Vec<IpNet>,
    eips: BTreeSet<IpNet>,
}

impl Interfaces {
    pub(crate) async fn read(netlink: &Netlink) -> Result<Self> {
        let link = async |name| {
            netlink.link(name).await?.with_context(|| format!("the pod has no interface {name}"))
        };
        let (internal, external) =
            (link(config::internal_interface()).await?, link(config::external_interface()).await?);
        let addresses = netlink.addresses(None).await?;
        let of = |index| addresses.iter().filter(move |a| a.index == index && !a.link_scope).map(|a| a.net);
        // Calico and Cilium give a pod a /32.
        let has_eips = !config::uses_primary_network();
        let is_eip = |net: &IpNet| has_eips && net.prefix_len() == net.max_prefix_len();
        Ok(Self {
            internal_addresses: of(internal.index).collect(),
            external_addresses: of(external.index).filter(|net| !is_eip(net)).collect(),
            eips: of(external.index).filter(is_eip).collect(),
            internal,
            external,
        })
    }

    /// Without an address of its own, the kernel would masquerade to the pod's address in the VPC.
    pub(crate) fn check(&self, config: &Config) -> Result<()> {
        for gateway in config.external_gateways.iter().filter(|_| config.egress.is_some()) {
            ensure!(
                self.external_addresses.iter().any(|net| net.addr().is_ipv6() == gateway.is_ipv6()),
                "{EXTERNAL_INTERFACE} has no address of the family of {gateway} to masquerade to"
            );
        }
        Ok(())
    }

    /// Whether the pod is the replica that has the EIPs.
    pub(crate) fn is_active(&self, config: &Config) -> bool {
        config.active.is_none_or(|ip| self.internal_addresses.iter().any(|net| net.addr() == ip))
    }

    /// The pod's own address on the external network, or else an EIP.
    pub(crate) fn source(&self, ipv4: bool) -> Option<IpAddr> {
        self.external_addresses.iter().chain(&self.eips).map(IpNet::addr).find(|ip| ip.is_ipv4() == ipv4)
    }

    /// Every address of the pod.
    pub(crate) fn local(&self) -> HashSet<IpAddr> {
        let all = self.internal_addresses.iter().chain(&self.external_addresses).chain(&self.eips);
        all.map(IpNet::addr).collect()
    }

    /// Enables forwarding and sets the EIPs, unless the pod stands by. Those that it adds are appended to `added`.
    pub(crate) async fn reconcile(
        &mut self,
        netlink: &Netlink,
        config: &Config,
        added: &mut Vec<IpAddr>,
    ) -> Result<()> {
        Forwarding::of(config).apply()?;
        for link in [&self.internal, &self.external].into_iter().filter(|link| !link.up) {
            netlink.set_up(link.index).await?;
        }
        let active = self.is_active(config);
        let eips = config.eips.iter().map(IpNet::addr).filter(|_| active);
        let is_own = |eip: &IpAddr| self.external_addresses.iter().any(|net| net.addr() == *eip);
        let wanted: BTreeSet<IpNet> = eips.filter(|eip| !is_own(eip)).map(IpNet::from).collect();
        // Add first: a link that loses its last IPv4 address loses its routes.
        for eip in wanted.difference(&self.eips) {
            netlink.add_address(self.external.index, *eip, true).await?;
            tracing::info!("added the EIP {}", eip.addr());
            added.push(eip.addr());
        }
        for eip in self.eips.difference(&wanted) {
            netlink.delete_address(self.external.index, *eip).await?;
            tracing::info!("removed the EIP {}", eip.addr());
        }
        self.eips = wanted;
        Ok(())
    }

    /// Announces the selected addresses to the external network, by gratuitous ARP or neighbour advertisement.
    pub(crate) fn announce(&self, socket: &PacketSocket, selected: impl Fn(IpAddr) -> bool) {
        let Some(mac) = self.external.mac else { return };
        let all = self.external_addresses.iter().chain(&self.eips).map(IpNet::addr);
        for address in all.filter(|address| selected(*address)) {
            let frame = match address {
                IpAddr::V4(address) => gratuitous_arp(mac.0, address),
                IpAddr::V6(address) => unsolicited_neighbour_advertisement(mac.0, address),
            };
            if let Err(error) = socket.send(self.external.index, &frame) {
                tracing::warn!("cannot announce {address}: {error}");
            }
        }
    }
}
