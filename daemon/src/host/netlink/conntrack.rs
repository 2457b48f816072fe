//! Deletes UDP conntrack entries. The constants are from `linux/netfilter/nfnetlink_conntrack.h`.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;

use super::wire::{DONE, attributes, messages, put_attribute, put_message};

/// `NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_*`.
const GET: u16 = (1 << 8) | 1;
const DELETE: u16 = (1 << 8) | 2;
/// `NLM_F_REQUEST` with `NLM_F_DUMP`, and with `NLM_F_ACK`.
const DUMP: u16 = 0x301;
const ACKNOWLEDGED: u16 = 5;
/// `NLA_F_NESTED`.
const NESTED: u16 = 0x8000;
/// `CTA_*`.
const TUPLE_ORIG: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const ZONE: u16 = 18;
/// `CTA_TUPLE_*`.
const TUPLE_IP: u16 = 1;
const TUPLE_PROTO: u16 = 2;
/// `CTA_PROTO_NUM`, and its value for UDP.
const PROTO_NUM: u16 = 1;
const UDP: u8 = 17;
/// `CTA_IP_V4_*`, `CTA_IP_V6_*` and `CTA_PROTO_*_PORT` of each end of a tuple.
const SOURCE: [u16; 3] = [1, 3, 2];
const DESTINATION: [u16; 3] = [2, 4, 3];

/// Deletes the entries for which `is_stale(original destination, reply source)` holds, and returns their number. It
/// blocks while it reads the whole table. Entries in other zones, such as those of OVS, stay.
pub(crate) fn delete_udp_flows(is_stale: impl Fn(SocketAddr, SocketAddr) -> bool) -> io::Result<usize> {
    let mut socket = Socket::new(NETLINK_NETFILTER)?;
    socket.bind_auto()?;
    let mut stale = Vec::new();
    request(&socket, GET, DUMP, &[0; 4], |entry| {
        let (header, values) = entry.split_first_chunk::<4>()?;
        let original = value(values, TUPLE_ORIG).filter(|_| value(values, ZONE).is_none())?;
        if is_stale(udp_end(original, DESTINATION)?, udp_end(value(values, TUPLE_REPLY)?, SOURCE)?) {
            let mut body = header.to_vec();
            put_attribute(&mut body, TUPLE_ORIG | NESTED, original);
            stale.push(body);
        }
        Some(())
    })?;
    for body in &stale {
        match request(&socket, DELETE, ACKNOWLEDGED, body, |_| None) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    Ok(stale.len())
}

/// Sends a request and passes on the body of each message of the reply.
fn request(
    socket: &Socket,
    kind: u16,
    flags: u16,
    body: &[u8],
    mut each: impl FnMut(&[u8]) -> Option<()>,
) -> io::Result<()> {
    let mut buffer = Vec::with_capacity(1 << 15);
    put_message(&mut buffer, kind, flags, body);
    socket.send(&buffer, 0)?;
    loop {
        buffer.clear();
        socket.recv(&mut buffer, 0)?;
        for message in messages(&buffer) {
            match message.errno() {
                Some(0) => return Ok(()),
                Some(errno) => return Err(io::Error::from_raw_os_error(errno)),
                None if message.kind == DONE => return Ok(()),
                None => _ = each(message.body),
            }
        }
    }
}

fn value(values: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(values).find(|(kind, _)| *kind == wanted).map(|(_, value)| value)
}

/// One end of a tuple, if its protocol is UDP.
fn udp_end(tuple: &[u8], [v4, v6, port]: [u16; 3]) -> Option<SocketAddr> {
    let ports = value(tuple, TUPLE_PROTO).filter(|ports| value(ports, PROTO_NUM) == Some(&[UDP]))?;
    let ips = value(tuple, TUPLE_IP)?;
    let ip = match value(ips, v4) {
        Some(ip) => IpAddr::from(*ip.first_chunk::<4>()?),
        None => IpAddr::from(*value(ips, v6)?.first_chunk::<16>()?),
    };
    Some(SocketAddr::new(ip, u16::from_be_bytes(*value(ports, port)?.first_chunk()?)))
}
