//! Connection tracking entries, and the generation of the nftables ruleset.

use std::net::{IpAddr, SocketAddr};

use libc::NETLINK_NETFILTER;
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST};
use rtnetlink::sys::Socket;

use super::wire::{DONE, ERROR, attributes, messages, put_attribute, put_message};
use super::{Error, Result};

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
/// `IPS_SEEN_REPLY` and `TCP_CONNTRACK_ESTABLISHED`.
const SEEN_REPLY: u32 = 2;
const ESTABLISHED: u8 = 3;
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
        let zone = attribute(bytes, ZONE).and_then(|zone| zone.try_into().ok()).map_or(0, u16::from_be_bytes);
        Some(Self { protocol, original, reply: tuple(attribute(bytes, REPLY)?)?.1, zone })
    }
}

/// A blocking netfilter socket of one namespace.
#[derive(Debug)]
pub struct Netfilter(Socket);

impl Netfilter {
    /// Opens a socket in the calling thread's namespace.
    ///
    /// # Errors
    /// If the socket cannot be opened.
    pub fn open() -> Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER).and_then(|socket| socket.bind_auto().map(|_| socket));
        socket.map(Self).map_err(|source| Error::io("open a netfilter socket", source))
    }

    /// A number that every nftables transaction changes.
    ///
    /// # Errors
    /// If the kernel has no nftables.
    pub fn generation(&self) -> Result<u32> {
        let mut generation = 0;
        self.request("read the nftables generation", GET_GENERATION, NLM_F_ACK, &[0; 4], |_, body| {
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
        self.request("list conntrack entries", GET_FLOWS, NLM_F_DUMP, &[0; 4], |_, body| {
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
        self.request("list conntrack entries", GET_FLOWS, NLM_F_DUMP, &[0; 4], |_, body| {
            let tcp_state = attribute(body, PROTOCOL_STATE).and_then(|it| attribute(attribute(it, 1)?, 1));
            if number(body, STATUS) & SEEN_REPLY != 0
                && tcp_state.is_none_or(|state| state == [ESTABLISHED])
                && let Some(flow) = Flow::parse(body)
            {
                each(flow, number(body, MARK));
            }
        })
    }

    /// Deletes the entries of both families that `stale` selects, and returns their number.
    ///
    /// # Errors
    /// If a netlink request fails.
    pub fn delete_flows(&self, mut stale: impl FnMut(&Flow) -> bool) -> Result<usize> {
        let mut deletions = Vec::new();
        self.request("list conntrack entries", GET_FLOWS, NLM_F_DUMP, &[0; 4], |family, body| {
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
            match self.request("delete a conntrack entry", DELETE_FLOW, NLM_F_ACK, deletion, |_, _| {}) {
                Err(error) if !error.is_missing() => return Err(error),
                _ => {}
            }
        }
        Ok(deletions.len())
    }

    /// Sends one request; `each` gets the address family and the attributes of each answer.
    fn request(
        &self,
        operation: &str,
        kind: u16,
        flags: u16,
        body: &[u8],
        mut each: impl FnMut(u8, &[u8]),
    ) -> Result<()> {
        let failed = |source| Error::io(operation, source);
        let mut request = Vec::new();
        put_message(&mut request, kind, NLM_F_REQUEST | flags, body);
        self.0.send(&request, 0).map_err(failed)?;

        let mut buffer = vec![0; 1 << 16];
        loop {
            let length = self.0.recv(&mut buffer, 0).map_err(failed)?;
            for message in messages(&buffer[..length]) {
                match (message.kind, message.errno(), message.body) {
                    (DONE, ..) | (ERROR, None | Some(0), _) => return Ok(()),
                    (ERROR, Some(errno), _) => return Err(failed(std::io::Error::from_raw_os_error(errno))),
                    (_, _, [family, _, _, _, attributes @ ..]) => each(*family, attributes),
                    _ => {}
                }
            }
        }
    }
}
