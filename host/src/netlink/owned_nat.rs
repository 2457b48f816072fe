//! An nftables table that redirects a namespace's own connections, and that the kernel deletes with its socket.
//!
//! The program `nft` cannot hand over such a table. The constants are from `linux/netfilter/nf_tables.h`.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;

use super::wire::{messages, put_attribute, put_message};

const SUBSYSTEM: u16 = 10;
/// `NFNL_MSG_BATCH_*` and `NFT_MSG_NEW*`.
const BEGIN: u16 = 16;
const END: u16 = 17;
const TABLE: u16 = SUBSYSTEM << 8;
const CHAIN: u16 = TABLE | 3;
const RULE: u16 = TABLE | 6;
/// `NLM_F_REQUEST`, and `NLM_F_ACK | NLM_F_CREATE | NLM_F_APPEND`.
const REQUEST: u16 = 1;
const CREATE: u16 = 4 | 0x400 | 0x800;
const NESTED: u16 = 0x8000;
/// `NFT_TABLE_F_OWNER`, since Linux 5.12.
const OWNER: u32 = 2;
/// `NF_INET_LOCAL_OUT`, after iptables' `nat`, so that a sidecar's redirection goes first.
const HOOK: (u32, i32) = (3, -90);
/// `NFT_META_*`, `NFT_PAYLOAD_*_HEADER` and `NFT_CMP_*`.
const MARK: u32 = 3;
const FAMILY: u32 = 15;
const PROTOCOL: u32 = 16;
const NETWORK: u32 = 1;
const TRANSPORT: u32 = 2;
const EQUAL: u32 = 0;
const UNEQUAL: u32 = 1;
const REGISTER: u32 = 1;

/// An IP protocol, a destination, and the port on loopback that gets its connections.
pub type Diversion = (u8, SocketAddr, u16);

/// The table, for as long as this value or the process lives.
#[non_exhaustive]
pub struct OwnedNat {
    _owner: Socket,
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    put_attribute(&mut bytes, kind, value);
    bytes
}

fn number(kind: u16, value: u32) -> Vec<u8> {
    attribute(kind, &value.to_be_bytes())
}

fn text(kind: u16, value: &str) -> Vec<u8> {
    attribute(kind, format!("{value}\0").as_bytes())
}

fn nested(kind: u16, parts: &[Vec<u8>]) -> Vec<u8> {
    attribute(kind | NESTED, &parts.concat())
}

fn expression(name: &str, data: &[Vec<u8>]) -> Vec<u8> {
    nested(1, &[text(1, name), nested(2, data)])
}

fn compare(operator: u32, value: &[u8]) -> Vec<u8> {
    expression("cmp", &[number(1, REGISTER), number(2, operator), nested(3, &[attribute(1, value)])])
}

fn meta(key: u32, operator: u32, value: &[u8]) -> Vec<u8> {
    [expression("meta", &[number(1, REGISTER), number(2, key)]), compare(operator, value)].concat()
}

fn header(base: u32, offset: u32, value: &[u8]) -> Vec<u8> {
    let load = [number(1, REGISTER), number(2, base), number(3, offset), number(4, value.len() as u32)];
    [expression("payload", &load), compare(EQUAL, value)].concat()
}

/// `meta mark != MARK ip daddr IP meta l4proto PROTOCOL th dport PORT redirect to :LOCAL`
fn rule((protocol, to, local): Diversion, mark: u32) -> Vec<u8> {
    let (family, address) = match to.ip() {
        IpAddr::V4(ip) => (libc::NFPROTO_IPV4, header(NETWORK, 16, &ip.octets())),
        IpAddr::V6(ip) => (libc::NFPROTO_IPV6, header(NETWORK, 24, &ip.octets())),
    };
    let expressions = [
        meta(MARK, UNEQUAL, &mark.to_ne_bytes()),
        meta(FAMILY, EQUAL, &[family as u8]),
        address,
        meta(PROTOCOL, EQUAL, &[protocol]),
        header(TRANSPORT, 2, &to.port().to_be_bytes()),
        expression("immediate", &[number(1, REGISTER), nested(2, &[attribute(1, &local.to_be_bytes())])]),
        expression("redir", &[number(1, REGISTER)]),
    ];
    nested(4, &expressions)
}

impl OwnedNat {
    /// Creates the table in the calling thread's namespace. Sockets with `mark` are not redirected.
    ///
    /// # Errors
    /// If the kernel refuses it.
    pub fn create(name: &str, diversions: &[Diversion], mark: u32) -> io::Result<Self> {
        let hook = nested(4, &[number(1, HOOK.0), number(2, HOOK.1.cast_unsigned())]);
        let mut parts =
            vec![(TABLE, number(2, OWNER)), (CHAIN, [text(3, "output"), hook, text(7, "nat")].concat())];
        parts.extend(diversions.iter().map(|it| (RULE, [text(2, "output"), rule(*it, mark)].concat())));

        let (mut batch, frame) = (Vec::new(), [[0, 0], SUBSYSTEM.to_be_bytes()].concat());
        put_message(&mut batch, BEGIN, REQUEST, &frame);
        for (kind, attributes) in &parts {
            let body = [&[libc::NFPROTO_INET as u8, 0, 0, 0], &text(1, name)[..], attributes].concat();
            put_message(&mut batch, *kind, REQUEST | CREATE, &body);
        }
        put_message(&mut batch, END, REQUEST, &frame);
        let mut socket = Socket::new(NETLINK_NETFILTER)?;
        socket.bind_auto()?;
        socket.send(&batch, 0)?;
        // The kernel has answered each part by now.
        for _ in &parts {
            let mut answer = Vec::with_capacity(4096);
            socket.recv(&mut answer, libc::MSG_DONTWAIT)?;
            if let Some(errno) =
                messages(&answer).filter_map(|message| message.errno()).find(|errno| *errno != 0)
            {
                return Err(io::Error::from_raw_os_error(errno));
            }
        }
        Ok(Self { _owner: socket })
    }
}
