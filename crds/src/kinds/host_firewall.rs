//! HostFirewall, which Kube-OVN does not have.

use std::net::IpAddr;

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::Condition;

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
    /// A port or a range.
    #[non_exhaustive]
    pub struct HostPort {
        /// `TCP`, which is the default, `UDP` or `SCTP`.
        pub protocol: String,
        /// The first port.
        pub port: u16,
        /// The last one.
        pub end_port: Option<u16>,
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
