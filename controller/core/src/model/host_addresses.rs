//! The addresses that nodes have or have found on other hosts. No LoadBalancer Service gets one of them.

use std::net::IpAddr;

use crds::keys;
use crds::protected::{Protected, Role};
use ipnet::IpNet;

use super::watched::Node;

fn entries<'a>(node: &'a Node, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    node.meta.annotations.get(key).into_iter().flat_map(|list| list.split(',')).map(str::trim)
}

/// A node's InternalIPs and tunnel addresses.
pub(crate) fn internal(node: &Node) -> impl Iterator<Item = IpAddr> {
    node.internal_ips.iter().map(|text| &**text).chain(entries(node, keys::TUNNEL_IPS)).flat_map(str::parse)
}

/// The addresses that a node must keep reaching.
pub(crate) fn protected(node: &Node) -> impl Iterator<Item = Protected> {
    let tunnels =
        entries(node, keys::TUNNEL_IPS).flat_map(str::parse).map(|ip| Protected::new(Role::Tunnel, ip));
    let own = node.internal_ips.iter().flat_map(|text| text.parse()).map(|ip| Protected::new(Role::Own, ip));
    entries(node, keys::PROTECTED_IPS).flat_map(Protected::parse_list).chain(tunnels).chain(own)
}

/// The networks that a node is attached to.
pub(crate) fn networks(node: &Node) -> impl Iterator<Item = IpNet> {
    entries(node, keys::HOST_NETWORKS).flat_map(str::parse)
}

/// The addresses for which a node's probes got no answer.
pub(crate) fn found_free(node: &Node) -> impl Iterator<Item = IpAddr> {
    entries(node, keys::LOAD_BALANCER_PROBES).flat_map(str::parse)
}

/// The addresses for which they got one, each with the MAC of its host.
pub(crate) fn found_taken(node: &Node) -> impl Iterator<Item = (IpAddr, &str)> {
    let pairs = entries(node, keys::LOAD_BALANCER_PROBES).filter_map(|entry| entry.split_once('='));
    pairs.filter_map(|(ip, mac)| Some((ip.parse().ok()?, mac)))
}

/// All addresses that a node has, needs or has found taken. Its DNS server may be a Service.
pub(crate) fn all(node: &Node) -> impl Iterator<Item = IpAddr> {
    let external = node.external_ips.iter().filter_map(|text| text.parse().ok());
    let needed = protected(node).filter(|it| it.role != Role::Resolver).map(|it| it.ip);
    needed.chain(external).chain(found_taken(node).map(|(ip, _)| ip))
}
