//! The content of the table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::IpNet;

use crate::host::netlink::Flow;
use crate::host::nft::Table;
use crate::kube::NodeView;
use crate::kube::load_balancers::Announced;
use crate::kube::services::{Protocol, ProxiedService};
use crate::ovs::OVN0;

pub(crate) const TABLE: Table = Table::inet("weir-load-balancers");
/// kube-proxy's mark for packets to masquerade, which the gateway's rules know too.
const MASQUERADE: &str = "0x4000";

/// Leads the node's pods to the NodePort of a node that has an endpoint.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Detour {
    protocol: Protocol,
    from: SocketAddr,
    to: SocketAddr,
    /// The Service's `loadBalancerSourceRanges` of this family, if it has any at all.
    sources: Option<Vec<IpNet>>,
}

impl Detour {
    pub(super) fn carries(&self, flow: &Flow) -> bool {
        flow.zone == 0
            && flow.protocol == self.protocol.ip_number()
            && flow.original.destination == self.from
            && flow.reply.source == self.to
    }

    fn rule(&self) -> String {
        let ip = family(self.from.ip());
        let protocol = self.protocol.name();
        let destination = format!("{ip} daddr {} {protocol} dport {}", self.from.ip(), self.from.port());
        let sources = self.sources.as_ref().map(|nets| format!(" {ip} saddr {{ {} }}", list(nets)));
        let sources = sources.unwrap_or_default();

        format!("{destination}{sources} meta mark set meta mark | {MASQUERADE} dnat {ip} to {}\n", self.to)
    }
}

/// A port of a LoadBalancer address whose Service has `loadBalancerSourceRanges`, but none of the address's family.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ClosedPort {
    address: IpAddr,
    protocol: Protocol,
    port: u16,
}

impl ClosedPort {
    fn of(service: &ProxiedService) -> impl Iterator<Item = Self> {
        let is_closed = |ip: &&IpAddr| {
            like(&service.cluster_ips, **ip).is_some()
                && source_ranges(service, **ip).is_some_and(|ranges| ranges.is_empty())
        };
        service.ingress_ips.iter().filter(is_closed).flat_map(|&address| {
            service.ports.iter().map(move |port| Self { address, protocol: port.protocol, port: port.number })
        })
    }

    fn element(&self) -> String {
        format!("{} . {} . {}", self.address, self.protocol.name(), self.port)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Rules {
    /// The node's InternalIPs, which answer the pings.
    own: Vec<IpAddr>,
    /// The addresses that this node announces, or stands by for.
    announced: BTreeSet<IpAddr>,
    detours: BTreeSet<Detour>,
    closed: BTreeSet<ClosedPort>,
}

impl Rules {
    pub(super) fn new<'a>(
        node: &str,
        vips: impl Iterator<Item = &'a Announced>,
        services: impl Iterator<Item = &'a ProxiedService>,
        nodes: &BTreeMap<Arc<str>, Arc<NodeView>>,
    ) -> Self {
        let own = nodes.get(node).map(|node| node.internal_ips.clone()).unwrap_or_default();
        let mut rules = Self { own, ..Self::default() };

        let mut announcers = BTreeMap::new();
        for vip in vips {
            if vip.nodes.iter().any(|name| name == node) {
                rules.announced.extend(&vip.ips);
            } else if let Some(first) = vip.nodes.first().and_then(|name| nodes.get(name.as_str())) {
                announcers
                    .extend(vip.ips.iter().filter_map(|ip| Some((*ip, like(&first.internal_ips, *ip)?))));
            }
        }

        for service in services {
            rules.closed.extend(ClosedPort::of(service));
            for ip in service.ingress_ips.iter().filter(|_| service.external_local) {
                let Some(announcer) = announcers.get(ip) else { continue };
                rules.detours.extend(detours(service, *ip, *announcer));
            }
        }
        rules
    }

    pub(super) fn is_empty(&self) -> bool {
        self.announced.is_empty() && self.detours.is_empty() && self.closed.is_empty()
    }

    /// The detours of UDP that the other rules lack.
    pub(super) fn udp_detours_without(&self, other: &Self) -> Vec<Detour> {
        self.detours
            .difference(&other.detours)
            .filter(|detour| detour.protocol == Protocol::Udp)
            .cloned()
            .collect()
    }

    /// All chains but `closed` run after those of kube-proxy and its replacement. With IPVS the addresses are local, and
    /// need only that one.
    pub(super) fn script(&self) -> String {
        let mut sets = String::new();
        let mut pings = String::new();
        let mut refusals = String::new();
        for (ip, icmp) in [("ip", "icmp"), ("ip6", "icmpv6")] {
            let addresses: Vec<_> = self.announced.iter().copied().filter(|it| family(*it) == ip).collect();
            let Some(first) = addresses.first() else { continue };

            sets += &format!(
                "set {ip}-announced {{ typeof {ip} daddr; elements = {{ {} }}; }}\n",
                list(&addresses)
            );
            refusals += &format!("{ip} daddr @{ip}-announced oifname != lo goto refuse\n");
            if let Some(own) = like(&self.own, *first) {
                pings += &format!("{ip} daddr @{ip}-announced {icmp} type echo-request dnat {ip} to {own}\n");
            }
        }
        let detours: String = self.detours.iter().map(Detour::rule).collect();
        let jumps = self.jumps_to_detours();
        let closed = self.closed_chain();

        // A packet that is not new may belong to a connection that a reset would end.
        TABLE.script(&format!(
            "{sets}{closed}\
             chain from-pods {{\n{detours}}}\n\
             chain refuse {{\nct state != new drop\nmeta l4proto tcp reject with tcp reset\nreject\n}}\n\
             chain nat-prerouting {{\ntype nat hook prerouting priority -90\n{pings}{jumps}}}\n\
             chain nat-output {{\ntype nat hook output priority -90\n{pings}}}\n\
             chain forward {{\ntype filter hook forward priority 10\n{refusals}}}\n\
             chain output {{\ntype filter hook output priority 10\n{refusals}}}\n"
        ))
    }

    /// It runs before any proxy translates the address. Every packet passes it, so it exists only when it has a rule.
    fn closed_chain(&self) -> String {
        if self.closed.is_empty() {
            return String::new();
        }

        let mut drops = String::new();
        for ip in ["ip", "ip6"] {
            let ports = self.closed.iter().filter(|it| family(it.address) == ip);
            let elements: Vec<_> = ports.map(ClosedPort::element).collect();
            if !elements.is_empty() {
                let destination = format!("{ip} daddr . meta l4proto . th dport {{ {} }}", list(&elements));
                drops += &format!("{destination} ct direction original drop\n");
            }
        }
        format!("chain closed {{\ntype filter hook prerouting priority -150\n{drops}}}\n")
    }

    /// Connections to other addresses skip the list of detours.
    fn jumps_to_detours(&self) -> String {
        let all: BTreeSet<_> = self.detours.iter().map(|detour| detour.from.ip()).collect();

        let mut jumps = String::new();
        for ip in ["ip", "ip6"] {
            let addresses: Vec<_> = all.iter().filter(|it| family(**it) == ip).collect();
            if !addresses.is_empty() {
                let destination = format!("{ip} daddr {{ {} }}", list(&addresses));
                jumps += &format!("iifname {OVN0} {destination} fib daddr type != local jump from-pods\n");
            }
        }
        jumps
    }
}

/// A Service's `loadBalancerSourceRanges` of an address's family, if it has any at all.
fn source_ranges(service: &ProxiedService, ip: IpAddr) -> Option<Vec<IpNet>> {
    let ranges = service.source_ranges.as_deref()?;
    let of_family = ranges.iter().copied().filter(|net| net.addr().is_ipv4() == ip.is_ipv4());
    Some(IpNet::aggregate(&of_family.collect()))
}

fn detours(service: &ProxiedService, ip: IpAddr, announcer: IpAddr) -> Vec<Detour> {
    let sources = source_ranges(service, ip);
    if sources.as_ref().is_some_and(Vec::is_empty) {
        return Vec::new();
    }

    let detours = service.ports.iter().filter_map(|port| {
        let from = SocketAddr::new(ip, port.number);
        let to = SocketAddr::new(announcer, port.node_port?);
        Some(Detour { protocol: port.protocol, from, to, sources: sources.clone() })
    });
    detours.collect()
}

/// The first of the addresses that has the family of `other`.
fn like(addresses: &[IpAddr], other: IpAddr) -> Option<IpAddr> {
    addresses.iter().copied().find(|ip| ip.is_ipv4() == other.is_ipv4())
}

fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "ip" } else { "ip6" }
}

fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::kube::Projection;

    /// The script of n1, for a Service whose address these nodes announce.
    fn script(announcers: &[&str], changes: Value) -> String {
        let nodes = [("n1", [192, 0, 2, 1]), ("n2", [192, 0, 2, 2])].map(|(name, ip)| {
            (name.into(), Arc::new(NodeView { internal_ips: vec![ip.into()], ..NodeView::default() }))
        });
        let vip = Announced {
            ips: vec![[192, 0, 2, 100].into()],
            nodes: announcers.iter().map(ToString::to_string).collect(),
        };
        let mut service = json!({
            "metadata": { "name": "web", "namespace": "shop" },
            "spec": {
                "type": "LoadBalancer", "externalTrafficPolicy": "Local", "clusterIPs": ["10.96.0.9"],
                "ports": [{ "port": 80, "nodePort": 30080 }],
            },
            "status": { "loadBalancer": { "ingress": [{ "ip": "192.0.2.100" }, { "ip": "203.0.113.9" }] } },
        });
        for (field, value) in changes.as_object().unwrap() {
            service["spec"][field] = value.clone();
        }

        let service = ProxiedService::decode(&service).unwrap();
        let rules = Rules::new("n1", [&vip].into_iter(), [&service].into_iter(), &nodes.into());
        if rules.is_empty() { String::new() } else { rules.script() }
    }

    #[test]
    fn only_a_listed_node_answers_and_only_others_take_a_detour() {
        let standby = script(&["n2", "n1"], json!({}));
        assert!(standby.contains("echo-request dnat ip to 192.0.2.1\n") && standby.contains("goto refuse"));
        assert!(!standby.contains("30080"), "{standby}");

        let other = script(&["n2"], json!({}));
        assert!(other.contains("dport 80 meta mark set meta mark | 0x4000 dnat ip to 192.0.2.2:30080\n"));
        assert!(other.contains("ip daddr { 192.0.2.100 } fib daddr type != local jump from-pods"));
        assert!(!other.contains("goto refuse") && !other.contains("203.0.113.9"), "{other}");

        assert_eq!(script(&[], json!({})), "");
        assert_eq!(script(&["n2"], json!({ "externalTrafficPolicy": "Cluster" })), "");
        assert_eq!(script(&["n2"], json!({ "ports": [{ "port": 80 }] })), "");
    }

    #[test]
    fn a_detour_admits_only_the_source_ranges() {
        let with = |ranges: &[&str]| script(&["n2"], json!({ "loadBalancerSourceRanges": ranges }));
        assert!(
            with(&["10.0.0.0/8", "10.1.0.0/16", "fd00::/8"])
                .contains("dport 80 ip saddr { 10.0.0.0/8 } meta")
        );
        for unusable in ["fd00::/8", "everyone"] {
            let script = with(&[unusable]);
            assert!(script.contains("chain from-pods {\n}") && script.contains("chain closed"), "{script}");
        }
    }

    #[test]
    fn a_family_without_a_source_range_is_closed_whoever_announces_its_address() {
        let with = |range: &str, cluster_ip: &str| {
            script(&[], json!({ "loadBalancerSourceRanges": [range], "clusterIPs": [cluster_ip] }))
        };

        let closed = with("fd00::/8", "10.96.0.9");
        let drop = "{ 192.0.2.100 . tcp . 80, 203.0.113.9 . tcp . 80 } ct direction original drop";
        assert!(closed.contains(drop), "{closed}");

        assert_eq!(with("10.0.0.0/8", "10.96.0.9"), "");
        assert_eq!(with("fd00::/8", "fd00:96::9"), "", "no proxy serves those addresses");
    }
}
