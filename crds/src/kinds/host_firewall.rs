//! HostFirewall, which Kube-OVN does not have.

use std::net::IpAddr;

use ipnet::IpNet;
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
        /// Addresses and CIDRs.
        pub from: Vec<String>,
        /// Ports.
        pub ports: Vec<HostPort>,
    }
}

impl HostRule {
    /// Each source, or its text if that is invalid.
    pub fn sources(&self) -> impl Iterator<Item = Result<IpNet, &str>> {
        self.from.iter().map(|text| {
            let net = text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
            net.map(|net| net.trunc()).map_err(|_| text.as_str())
        })
    }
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
