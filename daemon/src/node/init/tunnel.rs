//! Selects the tunnel interface, its address and the pod MTU.

use std::collections::BTreeMap;
use std::net::IpAddr;

use regex::Regex;

use super::StepError;
use crate::base::flags::{Flags, NetworkType};
use crate::host::netlink::{Address, Link, MAIN_TABLE, Route, Scope};
use crate::kube::NodeView;
pub(crate) use crate::kube::node_networks;

/// The host's network as read by netlink.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostView {
    /// Links.
    pub(crate) links: Vec<Link>,
    /// Addresses.
    pub(crate) addresses: Vec<Address>,
    /// Routes.
    pub(crate) routes: Vec<Route>,
}

impl HostView {
    /// The link of that name.
    pub(crate) fn link(&self, name: &str) -> Option<&Link> {
        self.links.iter().find(|link| link.name == name)
    }

    /// Addresses of a link.
    pub(crate) fn addresses_of(&self, index: u32) -> impl Iterator<Item = &Address> {
        self.addresses.iter().filter(move |address| address.index == index)
    }

    /// The link that owns an address and may carry tunnels. Loopback is the last resort, for nodes that advertise
    /// their address through a routing protocol.
    pub(crate) fn link_with(&self, ip: IpAddr) -> Option<&Link> {
        let owners = self.addresses.iter().filter(|address| address.net.addr() == ip);
        let links = owners.filter_map(|owner| self.links.iter().find(|link| link.index == owner.index));
        links.filter(|link| !never_carries_tunnels(link)).min_by_key(|link| is_loopback(link))
    }
}

/// The selected tunnel endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tunnel {
    /// Interface.
    pub(crate) interface: String,
    /// Encapsulation address.
    pub(crate) encap_ip: IpAddr,
    /// MTU of pods in bytes.
    pub(crate) mtu: u32,
}

/// How the tunnel NIC is selected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NicSelector {
    /// A name, or regular expressions.
    Named(String),
    /// The interface that owns the node's own address.
    OwnerOf(IpAddr),
}

/// The selector of the tunnel NIC: the node's annotation, else `--iface`, else the node's IP.
///
/// That IP is `POD_IP` as long as a link has it or the Node lists it, since the variable goes stale when the node
/// gets a new address. The Node's list counts because a flapping link briefly loses its IPv6 addresses, which must
/// not switch the tunnels' family.
///
/// # Errors
/// If the node's address is not known either.
pub(crate) fn selector(
    flags: &Flags,
    host: &HostView,
    node: Option<&NodeView>,
) -> Result<NicSelector, StepError> {
    let annotated = node.and_then(|node| node.annotation(crds::keys::TUNNEL_INTERFACE));
    if let Some(name) = annotated {
        return Ok(NicSelector::Named(name.to_owned()));
    }
    if !flags.iface.is_empty() {
        return Ok(NicSelector::Named(flags.iface.clone()));
    }
    let pod_ip = flags.pod_ip();
    let listed = |ip: &IpAddr| node.is_some_and(|node| node.internal_ips.contains(ip));
    let internal = || {
        let ips = &node?.internal_ips;
        let ipv6 = pod_ip.is_some_and(|ip| ip.is_ipv6());
        ips.iter().find(|ip| ip.is_ipv6() == ipv6).or_else(|| ips.first()).copied()
    };
    let own = pod_ip.filter(|ip| host.link_with(*ip).is_some() || listed(ip)).or_else(internal).or(pod_ip);
    own.map(NicSelector::OwnerOf).ok_or_else(|| {
        StepError::new("tunnel", "neither --iface nor the node's address is known", "set --iface or POD_IP")
    })
}

/// The loopback carries tunnels only where it is named, or where the node's address is.
pub(super) fn is_loopback(link: &Link) -> bool {
    link.name == "lo"
}

/// Links that never carry tunnels: those of Weir and OVS, and those on which kube-proxy and the node-local DNS cache
/// keep addresses that every node has.
pub(super) fn never_carries_tunnels(link: &Link) -> bool {
    const NAMES: [&str; 7] =
        ["ovn0", "ovnext0", "mirror0", "kube-ipvs0", "nodelocaldns", "genev_sys_6081", "vxlan_sys_4789"];
    // Pod veths and OVS's own devices.
    let managed =
        link.name.ends_with("_h") || link.name.starts_with("ovs-") || link.name == crate::ovs::BR_INT;
    NAMES.contains(&link.name.as_str()) || managed
}

/// The selected link: an exact name, else the first non-loopback link in kernel order that a pattern matches.
pub(crate) fn find_link<'a>(host: &'a HostView, selector: &NicSelector) -> Option<&'a Link> {
    match selector {
        NicSelector::OwnerOf(ip) => host.link_with(*ip),
        NicSelector::Named(text) => {
            host.link(text).filter(|link| !never_carries_tunnels(link)).or_else(|| {
                let patterns: Vec<Regex> = text
                    .split(',')
                    .map(str::trim)
                    .filter(|pattern| !pattern.is_empty())
                    .filter_map(|pattern| Regex::new(&format!("^(?:{pattern})$")).ok())
                    .collect();
                let named = |link: &&Link| patterns.iter().any(|pattern| pattern.is_match(&link.name));
                host.links
                    .iter()
                    .filter(|link| !never_carries_tunnels(link) && !is_loopback(link))
                    .find(named)
            })
        }
    }
}

/// The first address on a link that is not a /32 or /128 (unless `--host-tunnel-src`), link-local or loopback, and
/// that is a preferred source if the link's on-link routes have any.
pub(crate) fn encap_ip(host: &HostView, link: &Link, host_source_allowed: bool) -> Option<IpAddr> {
    let sources: Vec<IpAddr> = host
        .routes
        .iter()
        .filter(|route| route.table == MAIN_TABLE && route.link == Some(link.index))
        .filter(|route| route.scope == Scope::Link)
        .filter_map(|route| route.source)
        .collect();
    host.addresses_of(link.index)
        .filter(|address| !address.link_scope && !address.net.addr().is_loopback())
        .filter(|address| host_source_allowed || address.net.prefix_len() < address.net.max_prefix_len())
        .map(|address| address.net.addr())
        .find(|ip| sources.is_empty() || sources.contains(ip))
}

/// MTU of pods: the flag, else what the encapsulation leaves of the link's.
pub fn pod_mtu(flag: u32, kind: NetworkType, link_mtu: u32, encap_ip: IpAddr) -> u32 {
    if flag > 0 { flag } else { link_mtu.saturating_sub(kind.overhead(encap_ip.is_ipv6())) }
}

/// The choice on the link that carries tunnels (a bridge, with the userspace
/// datapath).
///
/// # Errors
/// If the link has no usable address.
pub(crate) fn choose(
    flags: &Flags,
    host: &HostView,
    link: &Link,
    selector: &NicSelector,
) -> Result<Tunnel, StepError> {
    let encap = match selector {
        NicSelector::OwnerOf(ip) if host.addresses_of(link.index).any(|a| a.net.addr() == *ip) => Some(*ip),
        _ => encap_ip(host, link, flags.host_tunnel_src),
    };
    let encap_ip = encap.ok_or_else(|| {
        StepError::new(
            "tunnel",
            format!("interface {} has no address for tunnels", link.name),
            "give it an address that is not a /32 or /128, or set --host-tunnel-src",
        )
    })?;
    let mut mtu = pod_mtu(flags.mtu, flags.network_type, link.mtu, encap_ip);
    if flags.enable_ovn_ipsec && flags.mtu == 0 {
        let vxlan = flags.network_type == NetworkType::Vxlan;
        mtu = mtu.min(crds::ipsec::largest_mtu(link.mtu, vxlan, encap_ip.is_ipv6()));
    }
    Ok(Tunnel { interface: link.name.clone(), encap_ip, mtu })
}

/// The keys of `Open_vSwitch:external_ids` that the daemon owns here.
pub(crate) fn external_ids(
    tunnel: &Tunnel,
    node_networks: &BTreeMap<String, IpAddr>,
    checksum: bool,
) -> BTreeMap<String, String> {
    let default = tunnel.encap_ip.to_string();
    let mut others: Vec<IpAddr> =
        node_networks.values().copied().filter(|ip| *ip != tunnel.encap_ip).collect();
    others.sort_unstable();
    others.dedup();
    let all = std::iter::once(default.clone()).chain(others.iter().map(ToString::to_string));
    BTreeMap::from([
        ("ovn-encap-ip".to_owned(), all.collect::<Vec<_>>().join(",")),
        ("ovn-encap-ip-default".to_owned(), default),
        ("ovn-encap-csum".to_owned(), checksum.to_string()),
    ])
}

#[cfg(test)]
#[path = "tunnel_tests.rs"]
pub(super) mod tests;
