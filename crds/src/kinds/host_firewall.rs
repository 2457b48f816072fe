//! HostFirewall, which Kube-OVN does not have.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube_core::{Selector, SelectorExt};

use crate::Condition;

/// The IP protocols that a rule can give by name.
pub(crate) const PROTOCOLS: [(&str, u8); 10] = [
    ("TCP", 6),
    ("UDP", 17),
    ("SCTP", 132),
    ("AH", 51),
    ("ESP", 50),
    ("GRE", 47),
    ("IPIP", 4),
    ("OSPF", 89),
    ("PIM", 103),
    ("VRRP", 112),
];

/// The ports that stay open unless a firewall closes their group.
const BUILT_IN: [(&str, &str, &[RangeInclusive<u16>]); 4] = [
    ("SSH", "TCP", &[22..=22]),
    ("Kubernetes", "TCP", &[2379..=2381, 6443..=6443, 9345..=9345, 10250..=10250, 10256..=10256]),
    ("Weir", "TCP", &[179..=179, 6641..=6656, 7471..=7471, 10660..=10667]),
    ("Weir", "UDP", &[500..=500, 3784..=3784, 4500..=4500, 4784..=4784, 4789..=4789, 6081..=6081]),
];

object! {
    /// Spec of a HostFirewall.
    #[non_exhaustive]
    pub struct HostFirewallSpec {
        /// The nodes that it protects.
        pub node_selector: LabelSelector,
        /// Report what it would deny, and deny nothing.
        pub audit: bool,
        /// Also filter NodePorts and hostPorts.
        pub node_ports: bool,
        /// The groups of built-in ports that only the rules open: `SSH`, `Kubernetes` or `Weir`.
        pub close: Vec<String>,
        /// What it allows.
        pub ingress: Vec<HostRule>,
    }
}

impl HostFirewallSpec {
    /// Whether it protects a node with these labels. An invalid selector selects all nodes.
    pub fn selects(&self, labels: &BTreeMap<String, String>) -> bool {
        Selector::try_from(self.node_selector.clone()).ok().is_none_or(|selector| selector.matches(labels))
    }

    /// Whether none of a node's firewalls closes a group of built-in ports.
    pub fn leave_open(firewalls: &[&Self], group: &str) -> bool {
        !firewalls
            .iter()
            .flat_map(|firewall| &firewall.close)
            .any(|closed| closed.trim().eq_ignore_ascii_case(group))
    }

    /// The rules of a node's firewalls, after those for the built-in ports that stay open.
    pub fn rules(firewalls: &[&Self]) -> Vec<HostRule> {
        let open = BUILT_IN.iter().filter(|(group, ..)| Self::leave_open(firewalls, group));
        let built_in = open.map(|(_, protocol, ranges)| {
            let port = |range: &RangeInclusive<u16>| HostPort {
                protocol: (*protocol).into(),
                port: *range.start(),
                end_port: Some(*range.end()),
            };
            HostRule { from: Vec::new(), ports: ranges.iter().map(port).collect() }
        });
        built_in.chain(firewalls.iter().flat_map(|firewall| firewall.ingress.clone())).collect()
    }
}

object! {
    /// Connections from any of the sources to any of the ports. An empty list matches everything.
    #[non_exhaustive]
    pub struct HostRule {
        /// Addresses, CIDRs and ranges.
        pub from: Vec<String>,
        /// Ports.
        pub ports: Vec<HostPort>,
    }
}

impl HostRule {
    /// The CIDRs of each source, or its text if that is invalid.
    pub fn sources(&self) -> impl Iterator<Item = Result<IpNet, &str>> {
        self.from.iter().flat_map(|text| match networks(text.trim()) {
            Some(networks) => networks.into_iter().map(Ok).collect(),
            None => vec![Err(text.as_str())],
        })
    }
}

/// The CIDRs that cover an address, a CIDR or a range.
fn networks(text: &str) -> Option<Vec<IpNet>> {
    if let Ok(net) = text.parse::<IpNet>() {
        return Some(vec![net.trunc()]);
    }
    let (first, last) = text.split_once("..").or_else(|| text.split_once('-')).unwrap_or((text, text));
    let subnets: IpSubnets = match (first.trim().parse().ok()?, last.trim().parse().ok()?) {
        (IpAddr::V4(first), IpAddr::V4(last)) if first <= last => Ipv4Subnets::new(first, last, 0).into(),
        (IpAddr::V6(first), IpAddr::V6(last)) if first <= last => Ipv6Subnets::new(first, last, 0).into(),
        _ => return None,
    };
    Some(subnets.collect())
}

object! {
    /// A port, a range, or a protocol without ports.
    #[non_exhaustive]
    pub struct HostPort {
        /// The name or number of an IP protocol; `TCP` by default.
        pub protocol: String,
        /// The first port.
        pub port: u16,
        /// The last one.
        pub end_port: Option<u16>,
    }
}

impl HostPort {
    /// The number of the IP protocol, or `None` if it is invalid.
    pub fn protocol_number(&self) -> Option<u8> {
        let text = match self.protocol.trim() {
            "" => "TCP",
            text => text,
        };
        let named = PROTOCOLS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        named.map(|(_, number)| *number).or_else(|| text.parse().ok())
    }

    /// The ports, or `None` if the protocol has none.
    pub fn range(&self) -> Option<RangeInclusive<u16>> {
        let last = self.end_port.unwrap_or_default().max(self.port);
        matches!(self.protocol_number(), Some(6 | 17 | 132)).then_some(self.port..=last)
    }
}

object! {
    /// Status of a HostFirewall.
    #[non_exhaustive]
    pub struct HostFirewallStatus {
        /// Ready.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// Which connections nodes accept for themselves.
    #[non_exhaustive]
    HostFirewall { HostFirewallSpec, HostFirewallStatus }
    kind: "HostFirewall", singular: "host-firewall", plural: "host-firewalls", short: ["hfw"],
    scope: Cluster, conditions: true, status_subresource: true
}
