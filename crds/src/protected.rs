//! The addresses that a node must keep reaching, and the ranges in which no pod can have an address.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

/// What an address is to a node, in the order of importance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The API server, as the daemon or the kubelet reaches it.
    Api,
    /// An OVN database.
    Database,
    /// The end of its tunnels.
    Tunnel,
    /// Any other address of its own.
    Own,
    /// Its default gateway.
    Gateway,
    /// Its DNS server.
    Resolver,
}

/// Each role with its keyword and its description, in the same order.
const ROLES: [(Role, &str, &str); 6] = [
    (Role::Api, "api", "the API server"),
    (Role::Database, "database", "an OVN database"),
    (Role::Tunnel, "tunnel", "a tunnel address"),
    (Role::Own, "own", "an address"),
    (Role::Gateway, "gateway", "the default gateway"),
    (Role::Resolver, "resolver", "a DNS server"),
];

/// An entry of the annotation [`crate::keys::PROTECTED_IPS`]: `ROLE=IP`, or `ROLE=IP:PORT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Protected {
    /// What it is.
    pub role: Role,
    /// The address.
    pub ip: IpAddr,
    /// A server's TCP port.
    pub port: Option<u16>,
}

impl Protected {
    /// An address without a port.
    pub fn new(role: Role, ip: IpAddr) -> Self {
        Self { role, ip, port: None }
    }

    /// A server's address.
    pub fn server(role: Role, address: SocketAddr) -> Self {
        Self { role, ip: address.ip(), port: Some(address.port()) }
    }

    /// The entries of an annotation, without those of roles that only a later release knows.
    pub fn parse_list(list: &str) -> impl Iterator<Item = Self> {
        list.split(',').filter_map(|entry| {
            let (keyword, address) = entry.split_once('=')?;
            let (role, ..) = ROLES.into_iter().find(|(_, known, _)| *known == keyword)?;
            let server = address.parse().map(|address| Self::server(role, address));
            server.or_else(|_| address.parse().map(|ip| Self::new(role, ip))).ok()
        })
    }

    /// Such as "192.0.2.1, the default gateway of node a".
    pub fn describe(&self, node: &str) -> String {
        let (_, _, what) = ROLES[self.role as usize];
        match self.role {
            Role::Api | Role::Database => format!("{}, {what}", self.ip),
            _ => format!("{}, {what} of node {node}", self.ip),
        }
    }
}

impl fmt::Display for Protected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, keyword, _) = ROLES[self.role as usize];
        match self.port {
            Some(port) => write!(f, "{keyword}={}", SocketAddr::new(self.ip, port)),
            None => write!(f, "{keyword}={}", self.ip),
        }
    }
}

const UNUSABLE: [(&str, &str); 7] = [
    ("0.0.0.0/8", "unspecified"),
    ("127.0.0.0/8", "loopback"),
    ("224.0.0.0/4", "multicast"),
    ("::/96", "unspecified and loopback"),
    ("::ffff:0:0/96", "IPv4-mapped"),
    ("fe80::/10", "link-local"),
    ("ff00::/8", "multicast"),
];

/// Why a range cannot hold the addresses of pods.
pub fn unusable(cidr: IpNet) -> Option<String> {
    let overlaps = |range: IpNet| range.contains(&cidr) || cidr.contains(&range);
    let (range, kind) = UNUSABLE.into_iter().find(|(range, _)| range.parse().is_ok_and(overlaps))?;
    Some(format!("{cidr} overlaps the {kind} addresses {range}, which pods cannot use"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_annotation_is_read_as_it_was_written() {
        let list = "api=[fd00::2]:6443,database=192.0.2.1:6642,tunnel=fd00::1,own=192.0.2.3,gateway=192.0.2.4,resolver=::1";
        let entries = Vec::from_iter(
            Protected::parse_list(&format!("{list},later=192.0.2.9")).map(|it| it.to_string()),
        );
        assert_eq!(entries.join(","), list);
    }

    #[test]
    fn only_ranges_that_cannot_work_are_unusable() {
        for cidr in
            ["127.0.0.0/8", "224.0.0.0/24", "0.0.0.0/24", "64.0.0.0/2", "fe80::/64", "ff05::/64", "::/112"]
        {
            assert!(unusable(cidr.parse().unwrap()).is_some(), "{cidr}");
        }
        for cidr in ["100.64.0.0/10", "240.0.0.0/8", "169.254.100.0/24", "fd00::/64", "2001:db8::/64"] {
            assert_eq!(unusable(cidr.parse().unwrap()), None);
        }
    }
}
