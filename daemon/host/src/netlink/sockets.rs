//! Finds the inodes of TCP sockets in the calling thread's namespace. `/proc/net/tcp` would list every connection.
//!
//! The constants are from `linux/sock_diag.h` and `linux/inet_diag.h`. The calls block.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use libc::NETLINK_SOCK_DIAG;
use netlink_packet_core::{NLM_F_DUMP, NLM_F_REQUEST};
use rtnetlink::sys::Socket;

use super::wire::{DONE, messages, put_message};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const TCP_LISTEN: u8 = 10;
const INET_DIAG_NOCOOKIE: [u8; 8] = [0xff; 8];
/// Offsets in `struct inet_diag_msg`.
const STATE_AT: usize = 1;
const INODE_AT: usize = 68;

/// The inodes of the sockets that listen on a port, at any address.
///
/// # Errors
/// If the netlink request fails.
pub fn tcp_listeners(port: u16) -> io::Result<Vec<u32>> {
    let mut inodes = Vec::new();
    for any in [IpAddr::from(Ipv4Addr::UNSPECIFIED), Ipv6Addr::UNSPECIFIED.into()] {
        inodes.extend(find(SocketAddr::new(any, port), SocketAddr::new(any, 0), true)?);
    }
    Ok(inodes)
}

/// The inode of a connecting or connected socket. It is 0 once the socket's process has closed it.
///
/// # Errors
/// If the netlink request fails.
pub fn tcp_connection(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
    Ok(find(local, remote, false)?.pop())
}

fn find(local: SocketAddr, remote: SocketAddr, listening: bool) -> io::Result<Vec<u32>> {
    let flags = if listening { NLM_F_REQUEST | NLM_F_DUMP } else { NLM_F_REQUEST };
    let mut message = Vec::new();
    put_message(&mut message, SOCK_DIAG_BY_FAMILY, flags, &request(local, remote));
    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.send(&message, 0)?;

    let mut inodes = Vec::new();
    loop {
        let (bytes, _) = socket.recv_from_full()?;
        for message in messages(&bytes) {
            match message.errno() {
                Some(libc::ENOENT) => return Ok(inodes),
                Some(errno) => return Err(io::Error::from_raw_os_error(errno)),
                None if message.kind == DONE => return Ok(inodes),
                None => inodes.extend(inode(message.body, listening)),
            }
        }
        if !listening {
            return Ok(inodes);
        }
    }
}

/// A `struct inet_diag_req_v2`. Only a dump looks at its states.
fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let family = if local.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let any_interface = 0_u32;

    let mut bytes = vec![family as u8, libc::IPPROTO_TCP as u8, 0, 0];
    bytes.extend((1_u32 << TCP_LISTEN).to_ne_bytes());
    bytes.extend(local.port().to_be_bytes());
    bytes.extend(remote.port().to_be_bytes());
    for ip in [local.ip(), remote.ip()] {
        match ip {
            IpAddr::V4(ip) => bytes.extend(ip.octets().into_iter().chain([0; 12])),
            IpAddr::V6(ip) => bytes.extend(ip.octets()),
        }
    }
    bytes.extend(any_interface.to_ne_bytes());
    bytes.extend(INET_DIAG_NOCOOKIE);
    bytes
}

/// In place of a missing connection, the kernel returns the listener on its port.
fn inode(body: &[u8], listening: bool) -> Option<u32> {
    let is_listener = *body.get(STATE_AT)? == TCP_LISTEN;
    let inode = u32::from_ne_bytes(*body.get(INODE_AT..)?.first_chunk()?);
    (is_listener == listening).then_some(inode)
}
