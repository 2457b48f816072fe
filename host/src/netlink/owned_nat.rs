//! An nftables table that redirects a namespace's own connections, and that the kernel deletes with its socket.

use std::io;
use std::net::{IpAddr, SocketAddr};

use rtnetlink::sys::Socket;

use super::owned_table::{
    self, Chain, EQUAL, FAMILY, MARK, NETWORK, OUTPUT, PROTOCOL, REGISTER, TRANSPORT, UNEQUAL, attribute,
    expression, header, meta, nested, number,
};

/// After iptables' `nat`, so that a sidecar's redirection goes first.
const PRIORITY: i32 = -90;

/// An IP protocol, a destination, and the port on loopback that gets its connections.
pub type Diversion = (u8, SocketAddr, u16);

/// The table, for as long as this value or the process lives.
#[non_exhaustive]
pub struct OwnedNat {
    _owner: Socket,
}

/// `meta mark != MARK ip daddr IP meta l4proto PROTOCOL th dport PORT redirect to :LOCAL`
fn rule((protocol, to, local): Diversion, mark: u32) -> Vec<Vec<u8>> {
    let (family, address) = match to.ip() {
        IpAddr::V4(ip) => (libc::NFPROTO_IPV4, header(NETWORK, 16, &ip.octets())),
        IpAddr::V6(ip) => (libc::NFPROTO_IPV6, header(NETWORK, 24, &ip.octets())),
    };
    vec![
        meta(MARK, UNEQUAL, &mark.to_ne_bytes()),
        meta(FAMILY, EQUAL, &[family as u8]),
        address,
        meta(PROTOCOL, EQUAL, &[protocol]),
        header(TRANSPORT, 2, &to.port().to_be_bytes()),
        expression("immediate", &[number(1, REGISTER), nested(2, &[attribute(1, &local.to_be_bytes())])]),
        expression("redir", &[number(1, REGISTER)]),
    ]
}

impl OwnedNat {
    /// Creates the table in the calling thread's namespace. Sockets with `mark` are not redirected.
    ///
    /// # Errors
    /// If the kernel refuses it.
    pub fn create(name: &str, diversions: &[Diversion], mark: u32) -> io::Result<Self> {
        let rules = diversions.iter().map(|diversion| rule(*diversion, mark)).collect();
        let chain = Chain { name: "output", kind: "nat", hook: OUTPUT, priority: PRIORITY, rules };
        Ok(Self { _owner: owned_table::create(name, &[chain])? })
    }
}
