//! The pod's interfaces: their settings, the EIPs, and announcements.
//!
//! EIPs are added as /32 and /128, with a route to their subnet. That separates them from the pod's addresses after a
//! restart, and removing one never takes others with it, as removing a primary IPv4 address would.

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use crds::gateway::networks::interface;
use crds::gateway::{Config, EXTERNAL_INTERFACE};
use host::netlink::{Link, Netlink};
use host::sys::{PacketSocket, gratuitous_arp, unsolicited_neighbour_advertisement};
use ipnet::IpNet;

use crate::files::Settings;
use crate::forwarding::Forwarding;
use crate::{config, networks};

pub(crate) struct Interfaces {
    pub(crate) internal: Link,
    pub(crate) external: Link,
    /// The global addresses of the internal interface.
    pub(crate) internal_addresses: Vec<IpNet>,
    /// Those of the external interface, without EIPs.
    pub(crate) external_addresses: Vec<IpNet>,
    /// The interfaces on further external networks. A pod that is about to be replaced may lack some.
    pub(crate) further: Vec<Link>,
    /// Their addresses without EIPs, each with the index of its link.
    further_addresses: Vec<(u32, IpNet)>,
    /// Each with the index of its link.
    eips: BTreeSet<(u32, IpNet)>,
}

impl Interfaces {
    pub(crate) async fn read(netlink: &Netlink, further_networks: usize) -> Result<Self> {
        let link = async |name| {
            netlink.link(name).await?.with_context(|| format!("the pod has no interface {name}"))
        };
        let (internal, external) =
            (link(config::internal_interface()).await?, link(config::external_interface()).await?);
        let mut further = Vec::new();
        for position in 0..further_networks {
            let Some(link) = netlink.link(&interface(position)).await? else { break };
            further.push(link);
        }
        let addresses = netlink.addresses(None).await?;
        let of = |index| addresses.iter().filter(move |a| a.index == index && !a.link_scope).map(|a| a.net);
        // Calico and Cilium give a pod a /32.
        let has_eips = !config::uses_primary_network();
        let is_eip = |net: &IpNet| has_eips && net.prefix_len() == net.max_prefix_len();
        let on_link = |link: &Link| {
            let index = link.index;
            of(index).map(move |net| (index, net))
        };
        let outside = further.iter().chain([&external]).flat_map(on_link);
        Ok(Self {
            internal_addresses: of(internal.index).collect(),
            external_addresses: of(external.index).filter(|net| !is_eip(net)).collect(),
            further_addresses: further.iter().flat_map(on_link).filter(|(_, net)| !is_eip(net)).collect(),
            eips: outside.filter(|(_, net)| is_eip(net)).collect(),
            further,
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

    pub(crate) fn is_internal(&self, address: IpAddr) -> bool {
        self.internal_addresses.iter().any(|net| net.addr() == address)
    }

    pub(crate) fn has_eips(&self) -> bool {
        !self.eips.is_empty()
    }

    /// The pod's own address on the first external network, or else an EIP there.
    pub(crate) fn source(&self, ipv4: bool) -> Option<IpAddr> {
        self.outside()
            .find(|(link, ip)| *link == self.external.index && ip.is_ipv4() == ipv4)
            .map(|(_, ip)| ip)
    }

    /// The addresses on external networks, each with the index of its link. EIPs come last.
    fn outside(&self) -> impl Iterator<Item = (u32, IpAddr)> {
        let first = self.external_addresses.iter().map(|net| (self.external.index, *net));
        let rest = self.further_addresses.iter().chain(&self.eips).copied();
        first.chain(rest).map(|(link, net)| (link, net.addr()))
    }

    /// Every address of the pod.
    pub(crate) fn local(&self) -> HashSet<IpAddr> {
        self.internal_addresses.iter().map(IpNet::addr).chain(self.outside().map(|(_, ip)| ip)).collect()
    }

    /// Enables forwarding and sets the EIPs, unless the pod stands by. Those that it adds are appended to `added`.
    pub(crate) async fn reconcile(
        &mut self,
        netlink: &Netlink,
        settings: &Settings,
        is_active: bool,
        added: &mut Vec<IpAddr>,
    ) -> Result<()> {
        let config = &settings.config;
        Forwarding::of(config).apply()?;
        for link in [&self.internal, &self.external].into_iter().chain(&self.further).filter(|link| !link.up)
        {
            netlink.set_up(link.index).await?;
        }
        let eips = config.eips.iter().map(IpNet::addr).filter(|_| is_active);
        let own = self.further_addresses.iter().map(|(_, net)| net).chain(&self.external_addresses);
        let own: HashSet<IpAddr> = own.map(IpNet::addr).collect();
        let placed = |eip| match networks::position(&settings.networks, eip) {
            Some(position) => Some((self.further.get(position)?.index, IpNet::from(eip))),
            None => Some((self.external.index, IpNet::from(eip))),
        };
        let wanted: BTreeSet<_> = eips.filter(|eip| !own.contains(eip)).filter_map(placed).collect();
        // Add first: a link that loses its last IPv4 address loses its routes.
        for (link, eip) in wanted.difference(&self.eips) {
            netlink.add_address(*link, *eip, true).await?;
            tracing::info!("added the EIP {}", eip.addr());
            added.push(eip.addr());
        }
        for (link, eip) in self.eips.difference(&wanted) {
            netlink.delete_address(*link, *eip).await?;
            tracing::info!("removed the EIP {}", eip.addr());
        }
        self.eips = wanted;
        Ok(())
    }

    /// Announces the selected addresses to their external networks, by gratuitous ARP or neighbour advertisement.
    pub(crate) fn announce(&self, socket: &PacketSocket, selected: impl Fn(IpAddr) -> bool) {
        for (index, address) in self.outside().filter(|(_, address)| selected(*address)) {
            let link = self.further.iter().find(|link| link.index == index).unwrap_or(&self.external);
            let Some(mac) = link.mac else { continue };
            let frame = match address {
                IpAddr::V4(address) => gratuitous_arp(mac.0, address),
                IpAddr::V6(address) => unsolicited_neighbour_advertisement(mac.0, address),
            };
            if let Err(error) = socket.send(index, &frame) {
                tracing::warn!("cannot announce {address}: {error}");
            }
        }
    }
}
