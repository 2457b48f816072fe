//! Writes FRR's configuration, in the form that FRR prints it, so that a reload changes only what differs.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, Ipv4Addr};

use crds::bgp::{Evpn, Peering, Routing};
use ipnet::IpNet;

/// A neighbor that sends more is disconnected for a minute. An EVPN session also carries other VPNs' routes.
const MAX_PREFIXES: u32 = 10_000;
const MAX_EVPN_PREFIXES: u32 = 100_000;
/// The word for each family in `match` and in `address-family`, and whether it is IPv4.
const FAMILIES: [(&str, &str, bool); 2] = [("ip", "ipv4", true), ("ipv6", "ipv6", false)];

/// What the configuration needs to know of the pod.
pub(super) struct Own {
    /// The addresses that sessions come from.
    pub(super) sources: Vec<IpAddr>,
    pub(super) internal: Vec<IpAddr>,
    /// A replica that stands by announces nothing.
    pub(super) active: bool,
}

impl Own {
    fn router_id(&self) -> IpAddr {
        let own = self.sources.iter().chain(&self.internal).copied().find(IpAddr::is_ipv4);
        own.unwrap_or_else(|| {
            let mut hasher = DefaultHasher::new();
            (&self.sources, &self.internal).hash(&mut hasher);
            // Some routers reject IDs that are not unicast addresses.
            Ipv4Addr::from(hasher.finish() as u32 & 0x1fff_ffff | 0x4000_0000).into()
        })
    }
}

pub(super) fn configuration(routing: &Routing, peering: &Peering, own: &Own) -> String {
    let mut lines = vec!["frr defaults traditional".to_owned(), "bgp route-map delay-timer 1".into()];
    lines.extend(routing.evpn.iter().map(|evpn| format!("vni {}", evpn.vni)));
    lines.extend(import(routing));
    lines.extend(export(routing, peering));
    lines.extend(router(peering, own));
    for (_, family, ipv4) in FAMILIES {
        lines.push(format!(" address-family {family} unicast"));
        let delegated = routing.delegated.iter().zip(1..).flat_map(|((_, prefixes), tag)| {
            prefixes.iter().map(move |prefix| (prefix, format!(" route-map router-{tag}")))
        });
        let all = routing.announced.iter().map(|prefix| (prefix, String::new())).chain(delegated);
        let announced = all.filter(|(prefix, _)| own.active && prefix.addr().is_ipv4() == ipv4);
        lines.extend(announced.map(|(prefix, map)| format!("  network {prefix}{map}")));
        let neighbors = peering.neighbors.iter().filter(|ip| ip.is_ipv4() == ipv4 && routing.evpn.is_none());
        lines.extend(neighbors.map(|neighbor| activate(neighbor, MAX_PREFIXES)));
        lines.push(" exit-address-family".into());
    }
    lines.extend(routing.evpn.iter().flat_map(|evpn| vpn(evpn, peering)));
    lines.join("\n") + "\nexit\n"
}

fn import(routing: &Routing) -> Vec<String> {
    let mut lines = Vec::new();
    for (order, (ip, _, ipv4)) in (1..).zip(FAMILIES) {
        let rules = routing
            .refused
            .iter()
            .map(|net| ("deny", net))
            .chain(routing.import.iter().map(|net| ("permit", net)));
        for (number, (action, net)) in (1..).zip(rules.filter(|(_, net)| net.addr().is_ipv4() == ipv4)) {
            lines.push(format!("{ip} prefix-list import seq {number} {action} {}", within(net)));
        }
        lines.push(format!("route-map import permit {order}\n match {ip} address prefix-list import\nexit"));
    }
    lines
}

fn within(net: &IpNet) -> String {
    let longest = net.max_prefix_len();
    if net.prefix_len() == longest { net.to_string() } else { format!("{} le {longest}", net.trunc()) }
}

/// Only routes with an empty AS path pass, so the pod offers no transit. Tags select the router's ports as next hops.
fn export(routing: &Routing, peering: &Peering) -> Vec<String> {
    let mut lines = vec!["bgp as-path access-list own seq 1 permit ^$".to_owned()];
    for (tag, (addresses, _)) in (1..).zip(&routing.delegated) {
        lines.push(format!("route-map router-{tag} permit 1\n set tag {tag}\nexit"));
        lines.push(format!("route-map export permit {tag}\n match tag {tag}"));
        lines.extend(addresses.iter().filter_map(|address| match address {
            IpAddr::V4(ip) => Some(format!(" set ip next-hop {ip}")),
            IpAddr::V6(ip) if !ip.is_unicast_link_local() => Some(format!(" set ipv6 next-hop global {ip}")),
            // A neighbor on the link would otherwise get the pod's own, and prefer it.
            IpAddr::V6(ip) => (peering.ttl == 1).then(|| format!(" set ipv6 next-hop local {ip}")),
        }));
        lines.push("exit".into());
    }
    lines.push("route-map export permit 65535\n match as-path own\nexit".into());
    lines
}

fn router(peering: &Peering, own: &Own) -> Vec<String> {
    let mut lines = vec![
        format!("router bgp {}", peering.local_as),
        format!(" bgp router-id {}", peering.router_id.map_or_else(|| own.router_id(), IpAddr::from)),
        " bgp log-neighbor-changes\n no bgp default ipv4-unicast\n no bgp network import-check".into(),
        " bgp bestpath as-path multipath-relax".into(),
    ];
    if peering.graceful_restart {
        lines.push(" bgp graceful-restart\n bgp graceful-restart preserve-fw-state".into());
    }
    for neighbor in &peering.neighbors {
        let source = own.sources.iter().find(|ip| ip.is_ipv4() == neighbor.is_ipv4());
        let multihop = peering.ttl > 1 && peering.peer_as != peering.local_as;
        let settings = [
            Some(format!("remote-as {}", peering.peer_as)),
            (!peering.password.is_empty()).then(|| format!("password {}", peering.password)),
            multihop.then(|| format!("ebgp-multihop {}", peering.ttl)),
            source.map(|source| format!("update-source {source}")),
            Some(format!("timers {} {}", peering.keepalive, peering.hold)),
            Some(format!("timers connect {}", peering.connect)),
        ];
        lines.extend(settings.into_iter().flatten().map(|setting| format!(" neighbor {neighbor} {setting}")));
    }
    lines
}

fn activate(neighbor: &IpAddr, most: u32) -> String {
    let settings = [
        "activate",
        &format!("maximum-prefix {most} restart 1"),
        "route-map import in",
        "route-map export out",
    ];
    settings.map(|setting| format!("  neighbor {neighbor} {setting}")).join("\n")
}

fn vpn(evpn: &Evpn, peering: &Peering) -> Vec<String> {
    let mut lines = vec![" address-family l2vpn evpn".to_owned()];
    lines.extend(peering.neighbors.iter().map(|neighbor| activate(neighbor, MAX_EVPN_PREFIXES)));
    lines.push("  advertise-all-vni\n  advertise ipv4 unicast\n  advertise ipv6 unicast".into());
    for direction in ["import", "export"] {
        lines.extend(evpn.route_targets.iter().map(|target| format!("  route-target {direction} {target}")));
    }
    lines.push(" exit-address-family".into());
    lines
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn rendered(mut routing: Value, active: bool) -> String {
        routing["peering"] = json!({"localAs": 1, "peerAs": 2, "neighbors": ["192.0.2.1"], "ttl": 1});
        let routing: Routing = from_value(routing).unwrap();
        let own = Own { sources: vec![[192, 0, 2, 9].into()], internal: Vec::new(), active };
        configuration(&routing, routing.peering.as_ref().unwrap(), &own)
    }

    #[test]
    fn a_standby_replica_announces_nothing() {
        let routing = json!({"announced": ["192.0.2.7/32"]});
        assert!(rendered(routing.clone(), true).contains("  network 192.0.2.7/32\n"));
        assert!(!rendered(routing, false).contains("  network "));
    }

    #[test]
    fn refusals_precede_the_import_filter() {
        let text =
            rendered(json!({"import": ["10.0.0.0/8", "192.0.2.5/32"], "refused": ["10.1.0.0/24"]}), true);
        let rules = text.lines().filter_map(|line| line.strip_prefix("ip prefix-list import seq "));
        let expected = ["1 deny 10.1.0.0/24 le 32", "2 permit 10.0.0.0/8 le 32", "3 permit 192.0.2.5/32"];
        assert_eq!(Vec::from_iter(rules), expected);
    }
}
