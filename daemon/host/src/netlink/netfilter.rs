//! Connection tracking entries, and the generation of the nftables ruleset.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use libc::NETLINK_NETFILTER;
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP};

use super::Result;
use super::blocking::BlockingSocket;
use super::wire::{attributes, put_attribute};

/// `NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_*`.
const GET_FLOWS: u16 = (1 << 8) | 1;
pub(super) const DELETE_FLOW: u16 = (1 << 8) | 2;
/// `NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_GETGEN`, and `NFTA_GEN_ID`.
const GET_GENERATION: u16 = (10 << 8) | 16;
const GENERATION: u16 = 1;
/// `CTA_*`.
const ORIGINAL: u16 = 1;
const REPLY: u16 = 2;
const STATUS: u16 = 3;
const PROTOCOL_STATE: u16 = 4;
const MARK: u16 = 8;
pub(super) const ID: u16 = 12;
const ZONE: u16 = 18;
/// `IPS_SEEN_REPLY`.
const SEEN_REPLY: u32 = 2;
/// `TCP_CONNTRACK_*`.
const ESTABLISHED: u8 = 3;
const TIME_WAIT: u8 = 7;
const CLOSE: u8 = 8;
/// `NLA_F_NESTED`.
const NESTED: u16 = 0x8000;

/// One direction of a [`Flow`]. Protocols without ports have port 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuple {
    /// The sender.
    pub source: SocketAddr,
    /// The receiver.
    pub destination: SocketAddr,
}

/// A connection tracking entry. Without NAT, `reply` is the reverse of `original`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// The IP protocol number.
    pub protocol: u8,
    /// The first packet, as it arrived.
    pub original: Tuple,
    /// The replies, as they arrive.
    pub reply: Tuple,
    /// The host's own entries are in zone 0; OVS uses others.
    pub zone: u16,
}

pub(super) fn attribute(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(kind, _)| *kind == wanted).map(|(_, value)| value)
}

/// An attribute of 32 bits; 0 if it is missing.
fn number(bytes: &[u8], wanted: u16) -> u32 {
    attribute(bytes, wanted).and_then(|value| value.try_into().ok()).map_or(0, u32::from_be_bytes)
}

fn zone(entry: &[u8]) -> u16 {
    attribute(entry, ZONE).and_then(|zone| zone.try_into().ok()).map_or(0, u16::from_be_bytes)
}

/// Entries of other protocols have none.
fn tcp_state(entry: &[u8]) -> Option<u8> {
    let tcp = attribute(attribute(entry, PROTOCOL_STATE)?, 1)?;
    attribute(tcp, 1)?.first().copied()
}

/// Reads `CTA_TUPLE_IP` and `CTA_TUPLE_PROTO`.
fn tuple(bytes: &[u8]) -> Option<(u8, Tuple)> {
    let (addresses, transport) = (attribute(bytes, 1)?, attribute(bytes, 2)?);
    let end = |v4, v6, port| {
        let address = match attribute(addresses, v4) {
            Some(octets) => IpAddr::from(<[u8; 4]>::try_from(octets).ok()?),
            None => IpAddr::from(<[u8; 16]>::try_from(attribute(addresses, v6)?).ok()?),
        };
        let port = attribute(transport, port).and_then(|port| port.try_into().ok());
        Some(SocketAddr::new(address, port.map_or(0, u16::from_be_bytes)))
    };
    Some((*attribute(transport, 1)?.first()?, Tuple { source: end(1, 3, 2)?, destination: end(2, 4, 3)? }))
}

impl Flow {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let (protocol, original) = tuple(attribute(bytes, ORIGINAL)?)?;
        Some(Self { protocol, original, reply: tuple(attribute(bytes, REPLY)?)?.1, zone: zone(bytes) })
    }
}

/// A blocking netfilter socket of one namespace.
#[derive(Debug)]
pub struct Netfilter(BlockingSocket);

impl Netfilter {
    /// Opens a socket in the calling thread's namespace.
    ///
    /// # Errors
    /// If the socket cannot be opened.
    pub fn open() -> Result<Self> {
        BlockingSocket::open("open a netfilter socket", NETLINK_NETFILTER).map(Self)
    }

    /// A number that every nftables transaction changes.
    ///
    /// # Errors
    /// If the kernel has no nftables.
    pub fn generation(&self) -> Result<u32> {
        let mut generation = 0;
        self.0.request("read the nftables generation", GET_GENERATION, NLM_F_ACK, &[0; 4], |_, body| {
            let id = attribute(body, GENERATION).and_then(|id| id.try_into().ok());
            generation = id.map_or(0, u32::from_be_bytes);
        })?;
        Ok(generation)
    }

    /// Calls `each` with every entry.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub fn flows(&self, mut each: impl FnMut(Flow)) -> Result<()> {
        self.marked_flows(|flow, _| each(flow))
    }

    /// Calls `each` with every entry and its mark.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub fn marked_flows(&self, mut each: impl FnMut(Flow, u32)) -> Result<()> {
        self.dump(|_, body| {
            if let Some(flow) = Flow::parse(body) {
                each(flow, number(body, MARK));
            }
        })
    }

    /// Calls `each` with the entries that have had a reply and are not closing, and with their marks.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub fn open_flows(&self, mut each: impl FnMut(Flow, u32)) -> Result<()> {
        self.dump(|_, body| {
            if number(body, STATUS) & SEEN_REPLY != 0
                && tcp_state(body).is_none_or(|state| state == ESTABLISHED)
                && let Some(flow) = Flow::parse(body)
            {
                each(flow, number(body, MARK));
            }
        })
    }

    /// The number of entries in each zone. Like the kernel's limits, it leaves out TCP connections that have ended.
    ///
    /// # Errors
    /// If the netlink request fails.
    pub fn count_by_zone(&self) -> Result<BTreeMap<u16, u32>> {
        let mut counts = BTreeMap::new();
        self.dump(|_, body| {
            if !matches!(tcp_state(body), Some(TIME_WAIT | CLOSE)) {
                *counts.entry(zone(body)).or_default() += 1;
            }
        })?;
        Ok(counts)
    }

    /// Deletes the entries of both families that `stale` selects, and returns their number.
    ///
    /// # Errors
    /// If a netlink request fails.
    pub fn delete_flows(&self, mut stale: impl FnMut(&Flow) -> bool) -> Result<usize> {
        let mut deletions = Vec::new();
        self.dump(|family, body| {
            if Flow::parse(body).is_some_and(|flow| stale(&flow)) {
                let mut deletion = vec![family, 0, 0, 0];
                for (kind, value) in attributes(body) {
                    match kind {
                        ORIGINAL => put_attribute(&mut deletion, kind | NESTED, value),
                        ID | ZONE => put_attribute(&mut deletion, kind, value),
                        _ => {}
                    }
                }
                deletions.push(deletion);
            }
        })?;
        for deletion in &deletions {
            match self.0.request("delete a conntrack entry", DELETE_FLOW, NLM_F_ACK, deletion, |_, _| {}) {
                Err(error) if !error.is_missing() => return Err(error),
                _ => {}
            }
        }
        Ok(deletions.len())
    }

    /// `each` gets the address family and the attributes of every entry.
    fn dump(&self, each: impl FnMut(u8, &[u8])) -> Result<()> {
        self.0.request("list conntrack entries", GET_FLOWS, NLM_F_DUMP, &[0; 4], each)
    }
}
