//! HostFirewall, which Kube-OVN does not have.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube_core::{Selector, SelectorExt};

use crate::Condition;
use crate::schema::*;

/// The IP protocols that a rule can give by name.
const PROTOCOLS: [(&str, u8); 10] = [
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
    #[schemars(transform = closed)]
    pub struct HostFirewallSpec {
        /// The nodes that it protects; all by default.
        #[schemars(schema_with = "selector")]
        pub node_selector: LabelSelector,
        /// Report what it would deny, and deny nothing.
        pub audit: bool,
        /// Also filter NodePorts and hostPorts.
        pub node_ports: bool,
        /// The groups of built-in ports that only the rules open: SSH, Kubernetes or Weir.
        #[schemars(length(max = 3), transform = set, transform = each(only_keywords("SSH, Kubernetes, Weir")))]
        pub close: Vec<String>,
        /// The connections that it allows.
        #[schemars(length(max = 128))]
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
    pub struct HostRule {
        /// Addresses, CIDRs and ranges; any source by default.
        #[schemars(length(max = 1024), inner(length(max = 82)), transform = each(source))]
        pub from: Vec<String>,
        /// All protocols and ports by default.
        #[schemars(length(max = 64))]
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
    #[schemars(transform = rule(
        "has(self.port) == self.protocol.matches('(?i)^[[:space:],]*(tcp|udp|sctp|6|17|132)?[[:space:],]*$')",
        "port is required for TCP, UDP and SCTP, and not allowed for other protocols",
    ))]
    #[schemars(transform = rule(
        "!has(self.endPort) || has(self.port) && self.endPort >= self.port",
        "endPort must not be below port",
    ))]
    pub struct HostPort {
        /// TCP, UDP, SCTP, AH, ESP, GRE, IPIP, OSPF, PIM, VRRP, or the number of an IP protocol in quotes.
        #[schemars(transform = protocol, extend("default" = "TCP"))]
        pub protocol: String,
        /// The port, or the first of a range. Only TCP, UDP and SCTP have one.
        #[schemars(with = "i32", range(min = 1, max = 65535))]
        pub port: u16,
        /// The last port of the range.
        #[schemars(with = "i32", range(min = 1, max = 65535))]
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
    pub struct HostFirewallStatus {
        /// Latest observations of the object's state: Ready.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// Which connections nodes accept for themselves.
    HostFirewall { HostFirewallSpec, HostFirewallStatus }
    kind: "HostFirewall", singular: "host-firewall", plural: "host-firewalls", short: ["hfw"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "host-firewall",
    columns: [column("Audit", ".spec.audit"), column("Ready", READY), age("Age")],
}

/// A stricter rule would exceed the API server's cost limit. The controller checks the rest.
fn source(schema: &mut Schema) {
    rule("!self.matches('[g-zG-Z]')", "must be an address, a CIDR or a range FIRST-LAST")(schema);
}

fn protocol(schema: &mut Schema) {
    let names = PROTOCOLS.map(|(name, _)| name);
    let expression = format!("(?i){}|[1-9][0-9]?|1[0-9][0-9]|2[0-4][0-9]|25[0-5]", names.join("|"));
    let message = format!("must be one of: {}, or the number of an IP protocol in quotes", names.join(", "));

    keywords(&names.join(", "))(schema);
    shaped(schema, 24, &expression, &message);
}
