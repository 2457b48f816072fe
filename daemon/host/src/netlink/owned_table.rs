//! Creates nftables tables that the kernel deletes with their socket.
//!
//! The program `nft` cannot hand over such a table. The constants are from `linux/netfilter/nf_tables.h`.

use std::io;

use libc::NETLINK_NETFILTER;
use rtnetlink::sys::Socket;

use super::wire::{messages, put_attribute, put_message};

const SUBSYSTEM: u16 = 10;
/// `NFNL_MSG_BATCH_*` and `NFT_MSG_NEW*`.
const BEGIN: u16 = 16;
const END: u16 = 17;
const TABLE: u16 = SUBSYSTEM << 8;
const CHAIN: u16 = TABLE | 3;
const RULE: u16 = TABLE | 6;
/// `NLM_F_REQUEST`, and `NLM_F_ACK | NLM_F_CREATE | NLM_F_APPEND`.
pub(super) const REQUEST: u16 = 1;
const CREATE: u16 = 4 | 0x400 | 0x800;
const NESTED: u16 = 0x8000;
/// `NFT_TABLE_F_OWNER`, since Linux 5.12.
const OWNER: u32 = 2;
/// `NF_INET_*`.
pub(super) const PREROUTING: u32 = 0;
pub(super) const OUTPUT: u32 = 3;
/// `NFT_META_*`, `NFT_PAYLOAD_*_HEADER` and `NFT_CMP_*`.
pub(super) const PROTOCOL: u32 = 16;
pub(super) const TRANSPORT: u32 = 2;
pub(super) const EQUAL: u32 = 0;
pub(super) const REGISTER: u32 = 1;

/// A base chain.
pub(super) struct Chain {
    pub(super) name: &'static str,
    /// `nat` or `filter`.
    pub(super) kind: &'static str,
    pub(super) hook: u32,
    pub(super) priority: i32,
    /// The expressions of each rule.
    pub(super) rules: Vec<Vec<Vec<u8>>>,
}

pub(super) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_attribute(&mut bytes, kind, value);
    bytes
}

pub(super) fn number(kind: u16, value: u32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

pub(super) fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, format!("{value}\0").as_bytes())
}

pub(super) fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &parts.concat())
}

pub(super) fn expression(name: &str, data: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[text(1, name), nested(2, data)])
}

fn compare(operator: u32, value: &[u8]) -> Vec<u8> {
    expression("cmp", &[number(1, REGISTER), number(2, operator), nested(3, &[attribute(1, value)])])
}

pub(super) fn meta(key: u32, operator: u32, value: &[u8]) -> Vec<u8> {
    [expression("meta", &[number(1, REGISTER), number(2, key)]), compare(operator, value)].concat()
}

pub(super) fn header(base: u32, offset: u32, value: &[u8]) -> Vec<u8> {
    let load = [number(1, REGISTER), number(2, base), number(3, offset), number(4, value.len() as u32)];
    [expression("payload", &load), compare(EQUAL, value)].concat()
}

/// Creates a table in the calling thread's namespace, and returns the socket that owns it.
pub(super) fn create(name: &str, chains: &[Chain]) -> io::Result<Socket> {
    let mut parts = vec![(TABLE, number(2, OWNER))];
    for chain in chains {
        let hook = nested(4, &[number(1, chain.hook), number(2, chain.priority.cast_unsigned())]);
        parts.push((CHAIN, [text(3, chain.name), hook, text(7, chain.kind)].concat()));
        parts.extend(chain.rules.iter().map(|rule| (RULE, [text(2, chain.name), nested(4, rule)].concat())));
    }
    let mut batch = Vec::new();
    let frame = [[0, 0], SUBSYSTEM.to_be_bytes()].concat();
    put_message(&mut batch, BEGIN, REQUEST, &frame);
    for (kind, attributes) in &parts {
        let body = [&[libc::NFPROTO_INET as u8, 0, 0, 0], &text(1, name)[..], attributes].concat();
        put_message(&mut batch, *kind, REQUEST | CREATE, &body);
    }
    put_message(&mut batch, END, REQUEST, &frame);
    let socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    socket.send(&batch, 0)?;
    parts.iter().try_for_each(|_| acknowledgement(&socket))?;
    Ok(socket)
}

/// Reads the answer to a request. The kernel answers before `send` returns.
pub(super) fn acknowledgement(socket: &Socket) -> io::Result<()> {
    let mut answer = [0; 4096];
    let length = socket.recv(&mut answer, libc::MSG_DONTWAIT)?;
    let errno = messages(&answer[..length]).filter_map(|message| message.errno()).find(|errno| *errno != 0);
    errno.map_or(Ok(()), |errno| Err(io::Error::from_raw_os_error(errno)))
}
