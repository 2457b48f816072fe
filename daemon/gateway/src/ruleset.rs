//! Renders the configuration as one nftables table for both families.
//!
//! A new connection costs a few map lookups however many mappings there are. Only limits are matched one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use crds::bgp::Evpn;
use crds::gateway::bfd::Group;
use crds::gateway::networks::interface;
use crds::gateway::{Config, Direction, EXTERNAL_INTERFACE as EXTERNAL, INTERNAL_INTERFACE, Limit, Protocol};
use ipnet::IpNet;

use crate::config::{external_interface, internal_interface};
use crate::files::Settings;
use crate::networks;
use crate::tunnel::{self, BRIDGE};

pub(crate) const TABLE: &str = "inet weir-gateway";
pub(crate) const FORWARD_HOOK: &str = "type filter hook forward priority 0; policy drop";
/// The packet mark that selects the VPC's routing table.
pub(crate) const TO_VPC: u32 = 1;
/// The conntrack mark of connections that were opened from the VPC.
const FROM_VPC: u32 = 1;
/// BFD's control packets between neighbors (RFC 5881).
const BFD_PORT: u16 = 3784;
/// The token bucket must hold the largest packet that segmentation offload makes, or that packet never passes.
const SMALLEST_BUCKET: u64 = 128 << 10;
/// In bytes per second. Higher rates overflow the kernel's arithmetic.
const HIGHEST_RATE: u64 = 12_500_000_000;

/// A script that replaces the table in one transaction. `endpoints` are the other ends of its VXLAN tunnels.
pub(crate) fn render(settings: &Settings, endpoints: &BTreeSet<IpAddr>) -> String {
    let config = &settings.config;
    let routing = settings.routing.as_ref();
    let (internal, tunnelled) = (internal_interface(), routing.is_some_and(|it| it.tunnelled));
    let further = (0..settings.networks.len()).map(interface);
    let external = Vec::from_iter([external_interface().to_owned()].into_iter().chain(further)).join(", ");
    let outside = if tunnelled { BRIDGE } else { &external };
    let neighbors = routing.and_then(|it| it.peering.as_ref()).into_iter().flat_map(|it| &it.neighbors);
    let sessions = |address: &str, port: &str, verdict: &str| -> Vec<String> {
        neighbors
            .clone()
            .map(|ip| format!("{} {address} {ip} tcp {port} 179 {verdict}", family(*ip)))
            .collect()
    };
    let bfd = |own_end: &str| -> Vec<String> {
        settings.bfd.iter().map(|_| format!("udp dport {BFD_PORT} fib {own_end} type local accept")).collect()
    };
    let mut script = format!("table {TABLE}\ndelete table {TABLE}\ntable {TABLE} {{\n");
    let mut chain = |name: &str, hook: &str, rules: &[String]| {
        script += &format!("chain {name} {{\n{hook}\n{}\n}}\n", rules.join("\n"));
    };
    for (index, dnat) in config.dnats.iter().enumerate() {
        chain(&format!("dnat-{index}"), "", &balance(dnat.protocol, &dnat.backends));
    }
    // A tenant that uses up its bandwidth keeps its sessions.
    let ingress =
        [sessions("saddr", "sport", "accept"), bfd("daddr"), limits(config, &external, Direction::Ingress)]
            .concat();
    chain("limit-ingress", "type filter hook prerouting priority -150", &ingress);
    chain("destination-nat", "type nat hook prerouting priority -100", &destination_nat(config));
    let reply = format!("ct mark {FROM_VPC} ct direction reply meta mark set {TO_VPC}");
    if !settings.networks.is_empty() {
        chain("choose-network", "type filter hook prerouting priority -95", &choose_network(settings));
    }
    chain(
        "steer",
        "type filter hook prerouting priority -90",
        &[
            format!("iifname {internal} ct direction original ct mark set {FROM_VPC}"),
            format!("iifname {{ {outside} }} meta mark set {TO_VPC}"),
            format!("ct mark {FROM_VPC} ct status dnat meta mark set {TO_VPC}"),
        ],
    );
    // The pod's address in the VPC is private too.
    let private = format!(
        "iifname != {{ lo, {internal} }} fib daddr . iif type != {{ local, broadcast, multicast }} drop"
    );
    let guard =
        if tunnelled { tunnel_guard(routing.and_then(|it| it.evpn.as_ref()), endpoints) } else { Vec::new() };
    let peers = settings.bfd.as_ref().map(bfd_guard).unwrap_or_default();
    chain("input", "type filter hook input priority 0", &[vec![private], guard, peers].concat());
    // With the gateway's address, a pod could open a session and announce anything.
    chain("forward", FORWARD_HOOK, &[sessions("daddr", "dport", "drop"), forward(config, outside)].concat());
    chain(
        "output",
        "type route hook output priority -150",
        // A redirect would make a hairpin client bypass the NAT.
        &["icmp type redirect drop".into(), "icmpv6 type nd-redirect drop".into(), reply],
    );
    chain("source-nat", "type nat hook postrouting priority 100", &source_nat(config));
    let egress =
        [sessions("daddr", "dport", "accept"), bfd("saddr"), limits(config, &external, Direction::Egress)]
            .concat();
    chain("limit-egress", "type filter hook postrouting priority 150", &egress);
    script + "}\n"
}

fn family(address: IpAddr) -> &'static str {
    if address.is_ipv6() { "ip6" } else { "ip" }
}

fn transport(protocol: Protocol) -> &'static str {
    match protocol {
        Protocol::Tcp => "tcp",
        Protocol::Udp => "udp",
    }
}

/// One rule with a map for each distinct statement, in the order of first use. The first value of a key wins.
fn maps(entries: impl Iterator<Item = (String, String, String)>) -> Vec<String> {
    let mut maps: Vec<(String, BTreeMap<String, String>)> = Vec::new();
    for (statement, key, value) in entries {
        match maps.iter_mut().find(|(known, _)| *known == statement) {
            Some((_, map)) => drop(map.entry(key).or_insert(value)),
            None => maps.push((statement, BTreeMap::from([(key, value)]))),
        }
    }
    let rule = |(statement, map): (String, BTreeMap<String, String>)| {
        let elements: Vec<String> = map.iter().map(|(key, value)| format!("{key} : {value}")).collect();
        let (before, after) = statement.split_once("{}").unwrap_or((&statement, ""));
        format!("{before}{{\n{}\n}}{after}", elements.join(",\n"))
    };
    maps.into_iter().map(rule).collect()
}

/// Each backend takes its share of the connections that the earlier ones left.
fn balance(protocol: Protocol, backends: &[SocketAddr]) -> Vec<String> {
    let rule = |(index, backend): (usize, &SocketAddr)| {
        let share = match backends.len() - index {
            1 => String::new(),
            left => format!("numgen random mod {left} 0 "),
        };
        let backend = SocketAddr::new(backend.ip(), backend.port());
        format!("meta l4proto {} {share}dnat {} to {backend}", transport(protocol), family(backend.ip()))
    };
    backends.iter().enumerate().map(rule).collect()
}

fn destination_nat(config: &Config) -> Vec<String> {
    let ports = config.dnats.iter().enumerate().map(|(index, dnat)| {
        let (eip, port) = (dnat.external.ip(), dnat.external.port());
        let statement = format!("{} daddr . {} dport vmap {{}}", family(eip), transport(dnat.protocol));
        (statement, format!("{eip} . {port}"), format!("goto dnat-{index}"))
    });
    let fips = config.fips.iter().map(|fip| {
        let ip = family(fip.eip);
        (format!("dnat {ip} to {ip} daddr map {{}}"), fip.eip.to_string(), fip.internal.to_string())
    });
    maps(ports.chain(fips))
}

/// The sources that keep their address, as a family and a set.
fn no_snat(config: &Config) -> Vec<(&'static str, String)> {
    let sources = config.egress.as_ref().map(|egress| IpNet::aggregate(&egress.no_snat)).unwrap_or_default();
    let set = |ip| {
        let members: Vec<_> =
            sources.iter().filter(|net| family(net.addr()) == ip).map(IpNet::to_string).collect();
        (!members.is_empty()).then(|| (ip, format!("{{ {} }}", members.join(", "))))
    };
    ["ip", "ip6"].into_iter().filter_map(set).collect()
}

/// Only the other replicas reach `bfdd`, which also listens for echo and multihop packets.
fn bfd_guard(group: &Group) -> Vec<String> {
    let internal = internal_interface();
    let peers = group.replicas.iter().filter_map(|replica| replica.addresses.first());
    let accept = |peer: &IpAddr| {
        format!("iifname {internal} {} saddr {peer} udp dport {BFD_PORT} accept", family(*peer))
    };
    peers.map(accept).chain([format!("udp dport {{ {BFD_PORT}, 3785, 4784 }} drop")]).collect()
}

/// Marks the packets from the VPC with the network of their EIP. The maps are those of [`source_nat`].
fn choose_network(settings: &Settings) -> Vec<String> {
    let mut rules = vec![format!("iifname != {} accept", internal_interface())];
    for cidr in settings.networks.iter().flat_map(|network| &network.cidrs) {
        let mark = networks::mark(&settings.networks, cidr.addr());
        rules.push(format!(
            "ct direction reply ct original {} daddr {cidr} meta mark set {mark}",
            family(cidr.addr())
        ));
    }
    rules.push("ct direction reply accept".to_owned());
    rules.extend(by_source(
        &settings.config,
        |ip, _| format!("meta mark set {ip} saddr map {{}} accept"),
        |eip| networks::mark(&settings.networks, eip).to_string(),
    ));
    rules
}

/// Maps from the sources in the VPC to the `value` of their EIP, in the order of precedence. `statement` gets the
/// family, and whether the EIP is shared.
fn by_source(
    config: &Config,
    statement: impl Fn(&str, bool) -> String,
    value: impl Fn(IpAddr) -> String,
) -> Vec<String> {
    let fips = config.fips.iter();
    let mut rules =
        maps(fips.map(|fip| (statement(family(fip.eip), false), fip.internal.to_string(), value(fip.eip))));
    // The prefixes of a map may not overlap, so each length has its own.
    let mut by_length = BTreeMap::<u8, Vec<_>>::new();
    for snat in &config.snats {
        let entry = (statement(family(snat.eip), true), snat.cidr.to_string(), value(snat.eip));
        by_length.entry(snat.cidr.prefix_len()).or_default().push(entry);
    }
    rules.extend(by_length.into_values().rev().flat_map(|entries| maps(entries.into_iter())));
    rules
}

/// Anyone else who reaches the VXLAN port could send packets into the VPC.
fn tunnel_guard(evpn: Option<&Evpn>, learned: &BTreeSet<IpAddr>) -> Vec<String> {
    let trusted = evpn.into_iter().flat_map(|evpn| &evpn.trusted_endpoints).copied().map(IpNet::V4);
    let endpoints = IpNet::aggregate(&trusted.chain(learned.iter().copied().map(IpNet::from)).collect());
    let known = Vec::from_iter(endpoints.iter().map(ToString::to_string)).join(", ");
    let port = tunnel::PORT;
    let accept = format!("iifname {EXTERNAL} ip saddr {{ {known} }} udp dport {port} accept");
    (!endpoints.is_empty()).then_some(accept).into_iter().chain([format!("udp dport {port} drop")]).collect()
}

/// `outside` is a list of interfaces.
fn forward(config: &Config, outside: &str) -> Vec<String> {
    let internal = internal_interface();
    let outbound = format!("iifname {internal} oifname {{ {outside} }}");
    let mut rules = vec![
        // Nothing passes from the primary network of another plugin.
        format!("iifname != {{ {internal}, {outside} }} drop"),
        // Nor does a connection leave a VPN when its route is withdrawn.
        format!("oifname != {{ {internal}, {outside} }} drop"),
        "ct state established,related accept".to_owned(),
        format!("oifname {internal} ct status dnat accept"),
        // `source-nat` drops what it does not translate.
        format!("{outbound} ct state new accept"),
    ];
    // Stateless, because the two directions may pass different replicas.
    for (ip, sources) in no_snat(config) {
        rules.push(format!("{outbound} {ip} saddr {sources} accept"));
        rules.push(format!("iifname {{ {outside} }} oifname {internal} {ip} daddr {sources} accept"));
    }
    rules
}

fn source_nat(config: &Config) -> Vec<String> {
    let mut rules = vec![format!("ct mark != {FROM_VPC} accept")];
    // Hairpin: with the EIP as the source, the backend's replies come back through the gateway.
    for (ip, version) in [("ip", "ipv4"), ("ip6", "ipv6")] {
        rules.push(format!(
            "meta nfproto {version} ct status dnat snat {ip} to ct original {ip} daddr fully-random"
        ));
    }
    let statement = |ip: &str, is_shared| {
        format!("snat {ip} to {ip} saddr map {{}}{}", if is_shared { " fully-random" } else { "" })
    };
    rules.extend(by_source(config, statement, |eip| eip.to_string()));
    rules.extend(no_snat(config).iter().map(|(ip, sources)| format!("{ip} saddr {sources} accept")));
    rules.push(if config.egress.is_some() { "masquerade fully-random" } else { "drop" }.to_owned());
    rules
}

fn limits(config: &Config, external: &str, direction: Direction) -> Vec<String> {
    let mut rules = vec!["icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept".to_owned()];
    for limit in config.limits.iter().filter(|limit| limit.direction == direction) {
        let (packets, rate) = (matched(limit, external), limit.bits_per_second / 8);
        if rate <= HIGHEST_RATE {
            // The kernel's bucket holds one second of traffic plus the burst.
            let burst = limit.burst_bytes.max(SMALLEST_BUCKET).saturating_sub(rate).min(i32::MAX as u64);
            rules.push(format!("{packets} limit rate over {rate} bytes/second burst {burst} bytes drop"));
        }
        rules.push(format!("{packets} accept"));
    }
    rules
}

fn matched(limit: &Limit, external: &str) -> String {
    let side = if limit.direction == Direction::Ingress { "iifname" } else { "oifname" };
    let interface = if limit.interface == INTERNAL_INTERFACE { internal_interface() } else { external };
    let mut packets = format!("{side} {{ {interface} }}");
    for (field, net) in [("saddr", limit.source), ("daddr", limit.destination)] {
        if let Some(net) = net {
            packets += &format!(" {} {field} {}", family(net.addr()), net.trunc());
        }
    }
    packets
}
