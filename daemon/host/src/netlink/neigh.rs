//! Neighbour reachability checks through the kernel's own ARP and ND.
//!
//! Setting the `use` flag on a neighbour entry makes the kernel resolve it at once and report the result as an
//! event. This needs no raw socket, works for both families and leaves the entry warm for the pod's first packet.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use netlink_packet_core::NetlinkPayload;
use rtnetlink::packet_route::neighbour::{
    NeighbourAddress, NeighbourAttribute, NeighbourFlags, NeighbourMessage, NeighbourState,
};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::proto::NetlinkUnsolicitedStream;
use rtnetlink::{MulticastGroup, NeighbourMessageBuilder, new_multicast_connection};

use super::{Error, Mac, Netlink, Result};

/// How often a probe is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pace {
    /// The kernel's own: every second. For links that carry traffic.
    Gentle,
    /// With exponential backoff from a short delay, because OVS drops packets while it is reconfigured and a second
    /// is long for a starting pod. Only for unused links: each probe recreates the entry.
    Brisk,
}

impl Pace {
    /// The delay before the first retry. The kernel itself retransmits every second.
    fn first(self) -> Duration {
        match self {
            Self::Gentle => Duration::from_millis(1500),
            Self::Brisk => Duration::from_millis(8),
        }
    }
}

/// Asks for neighbours in one namespace and waits for the kernel's answers.
#[derive(Debug)]
pub struct Reachability {
    netlink: Netlink,
    events: NetlinkUnsolicitedStream<RouteNetlinkMessage>,
}

impl Reachability {
    /// Opens the sockets in the calling thread's namespace.
    ///
    /// # Errors
    /// If a socket cannot be opened.
    pub fn open_on(runtime: &tokio::runtime::Handle) -> Result<Self> {
        let _guard = runtime.enter();
        let (connection, handle, events) = new_multicast_connection(&[MulticastGroup::Neigh])
            .map_err(|source| Error::io("open a netlink socket", source))?;
        Ok(Self { netlink: Netlink::driven(handle, connection, runtime), events })
    }

    /// The underlying socket, for other requests in the same namespace.
    pub fn netlink(&self) -> &Netlink {
        &self.netlink
    }

    /// Resolves `address` on link `index`, or confirms a stale entry, retrying until `patience` expires. `None` if
    /// there was no reply.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn resolve(&mut self, index: u32, address: IpAddr, patience: Duration) -> Result<Option<Mac>> {
        Ok(self.resolve_all(index, &[address], patience, Pace::Gentle).await?.remove(&address))
    }

    /// Like [`Reachability::resolve`] for several addresses. Those without a reply are omitted.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn resolve_all(
        &mut self,
        index: u32,
        addresses: &[IpAddr],
        patience: Duration,
        pace: Pace,
    ) -> Result<BTreeMap<IpAddr, Mac>> {
        let mut found = BTreeMap::new();
        // Discard events that predate the probes.
        while let Some(Some(_)) = self.events.next().now_or_never() {}
        let asked = tokio::time::timeout(patience, async {
            let mut pause = pace.first();
            while found.len() < addresses.len() {
                for address in addresses {
                    if !found.contains_key(address)
                        && let Some(mac) = self.question(index, *address, pace).await?
                    {
                        found.insert(*address, mac);
                    }
                }
                // A link that loses its carrier drops its entries without an event.
                let answers = self.answers(index, addresses, &mut found);
                match tokio::time::timeout(pause, answers).await {
                    Ok(result) => result?,
                    Err(_) => pause = (pause * 2).min(Pace::Gentle.first()),
                }
            }
            Ok(())
        })
        .await;
        match asked {
            Ok(Err(error)) => Err(error),
            Ok(Ok(())) | Err(_) => Ok(found),
        }
    }

    /// Like [`Reachability::resolve_all`], but requires a fresh reply from each address.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn confirm_all(
        &mut self,
        index: u32,
        addresses: &[IpAddr],
        patience: Duration,
    ) -> Result<BTreeMap<IpAddr, Mac>> {
        for address in addresses {
            let entry = self.entry(index, *address).await?;
            if entry.as_ref().is_some_and(|entry| matches!(verdict(entry), Verdict::Reachable(_))) {
                self.probe(index, *address).await?;
            }
        }
        self.resolve_all(index, addresses, patience, Pace::Gentle).await
    }

    /// Probes one address, unless it is already reachable.
    async fn question(&self, index: u32, address: IpAddr, pace: Pace) -> Result<Option<Mac>> {
        let entry = self.entry(index, address).await?;
        match entry.as_ref().map(verdict) {
            Some(Verdict::Reachable(mac)) => return Ok(Some(mac)),
            // The kernel would wait a second before retransmitting.
            Some(Verdict::Unknown) if pace == Pace::Brisk => {
                self.forget(entry).await?;
                self.ask(index, address).await?;
            }
            Some(Verdict::Old) => self.probe(index, address).await?,
            Some(Verdict::Unknown | Verdict::Failed) | None => self.ask(index, address).await?,
        }
        Ok(None)
    }

    /// Takes events in until every address is found.
    async fn answers(
        &mut self,
        index: u32,
        addresses: &[IpAddr],
        found: &mut BTreeMap<IpAddr, Mac>,
    ) -> Result<()> {
        while found.len() < addresses.len() {
            let Some(Ok((message, _))) = self.events.next().await else {
                let gone = std::io::Error::from(std::io::ErrorKind::BrokenPipe);
                return Err(Error::io("listen for neighbours", gone));
            };
            let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewNeighbour(entry)) = message.payload
            else {
                continue;
            };
            let Some(address) = destination(&entry).filter(|address| addresses.contains(address)) else {
                continue;
            };
            if entry.header.ifindex != index || found.contains_key(&address) {
                continue;
            }
            match verdict(&entry) {
                Verdict::Reachable(mac) => {
                    found.insert(address, mac);
                }
                Verdict::Failed => self.ask(index, address).await?,
                Verdict::Old | Verdict::Unknown => {}
            }
        }
        Ok(())
    }

    async fn entry(&self, index: u32, address: IpAddr) -> Result<Option<NeighbourMessage>> {
        let family = if address.is_ipv6() { AddressFamily::Inet6 } else { AddressFamily::Inet };
        let request =
            move |handle: rtnetlink::Handle| handle.neighbour().dump().match_family(family).execute();
        let read = move |entry: NeighbourMessage| {
            (entry.header.ifindex == index && destination(&entry) == Some(address)).then_some(entry)
        };
        Ok(self.netlink.list("list neighbours", request, read).await?.pop())
    }

    async fn forget(&self, entry: Option<NeighbourMessage>) -> Result<()> {
        let Some(entry) = entry else { return Ok(()) };
        match self.netlink.handle.neighbour().del(entry).execute().await {
            Ok(()) => Ok(()),
            Err(error) => {
                let error = Error::netlink("delete a neighbour entry", error);
                if error.is_missing() { Ok(()) } else { Err(error) }
            }
        }
    }

    /// Makes the kernel resolve an address that it does not know.
    async fn ask(&self, index: u32, address: IpAddr) -> Result<()> {
        self.request(index, address, NeighbourState::None, NeighbourFlags::Use).await
    }

    /// Makes the kernel reconfirm a known entry.
    async fn probe(&self, index: u32, address: IpAddr) -> Result<()> {
        self.request(index, address, NeighbourState::Probe, NeighbourFlags::empty()).await
    }

    async fn request(
        &self,
        index: u32,
        address: IpAddr,
        state: NeighbourState,
        flags: NeighbourFlags,
    ) -> Result<()> {
        let entry = NeighbourMessageBuilder::new().ifindex(index).destination(address);
        self.netlink
            .handle
            .neighbour()
            .replace(entry.state(state).flags(flags).build())
            .execute()
            .await
            .map_err(|error| Error::netlink(format!("resolve {address} on link {index}"), error))
    }
}

impl Netlink {
    /// Copies the neighbour entries that link `to` lacks from link `from`. Static entries stay static; the others
    /// become stale, so the kernel uses them at once and confirms them later.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub async fn copy_neighbours(&self, from: u32, to: u32) -> Result<()> {
        let request = |handle: rtnetlink::Handle| handle.neighbour().dump().execute();
        let read = move |entry: NeighbourMessage| {
            let (link, state) = (entry.header.ifindex, entry.header.state);
            let known = ((link, destination(&entry)?), (mac_of(&entry)?, entry.header));
            ([from, to].contains(&link) && state != NeighbourState::NoArp).then_some(known)
        };
        let known = BTreeMap::from_iter(self.list("list neighbours", request, read).await?);
        for (&(_, address), (mac, header)) in known.iter().filter(|((link, _), _)| *link == from) {
            let state = match header.state {
                NeighbourState::Permanent => NeighbourState::Permanent,
                _ if known.contains_key(&(to, address)) => continue,
                _ => NeighbourState::Stale,
            };
            let entry = NeighbourMessageBuilder::new()
                .ifindex(to)
                .destination(address)
                .link_layer_address(&mac.0)
                .state(state)
                .flags(header.flags & NeighbourFlags::Router);
            let added = self.handle.neighbour().replace(entry.build()).execute().await;
            added.map_err(|error| Error::netlink(format!("copy neighbour {address} to link {to}"), error))?;
        }
        Ok(())
    }
}

/// The state of a neighbour entry.
enum Verdict {
    /// Confirmed lately.
    Reachable(Mac),
    /// Known, but not confirmed lately, or being confirmed.
    Old,
    /// Being resolved.
    Unknown,
    /// Resolution failed.
    Failed,
}

fn verdict(entry: &NeighbourMessage) -> Verdict {
    match (entry.header.state, mac_of(entry)) {
        (NeighbourState::Reachable | NeighbourState::Permanent | NeighbourState::NoArp, Some(mac)) => {
            Verdict::Reachable(mac)
        }
        (NeighbourState::Failed, _) => Verdict::Failed,
        (_, Some(_)) => Verdict::Old,
        (_, None) => Verdict::Unknown,
    }
}

fn destination(entry: &NeighbourMessage) -> Option<IpAddr> {
    entry.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::Destination(NeighbourAddress::Inet(ip)) => Some(IpAddr::V4(*ip)),
        NeighbourAttribute::Destination(NeighbourAddress::Inet6(ip)) => Some(IpAddr::V6(*ip)),
        _ => None,
    })
}

fn mac_of(entry: &NeighbourMessage) -> Option<Mac> {
    entry.attributes.iter().find_map(|attribute| match attribute {
        NeighbourAttribute::LinkLayerAddress(bytes) => bytes.as_slice().try_into().ok().map(Mac),
        _ => None,
    })
}
