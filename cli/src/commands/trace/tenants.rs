//! Names the SecurityGroups, load balancer rules, NAT rules and gateways that a trace passes.

use std::net::IpAddr;

use anyhow::Result;
use crds::{IptablesDnatRule, IptablesFipRule, IptablesSnatRule, OvnFip, OvnSnatRule, keys};
use ipnet::IpNet;
use serde_json::Value;

use super::endpoint::Port;
use super::packet::{Packet, Protocol};
use super::{Hop, Verdict};
use crate::cluster::database::NORTHBOUND;
use crate::cluster::{Cluster, MetaExt, of_kind, resource};

pub(super) fn query(cluster: &Cluster, columns: &str, command: &[&str]) -> Result<String> {
    let columns = format!("--columns={columns}");
    NORTHBOUND
        .query(cluster, &[&["--format=csv", "--data=bare", "--no-headings", &columns], command].concat())
}

/// Whether a CIDR in a port's security has an address, as for a route's next hop. ovn-trace ignores prefix lengths there.
pub(super) fn passes_range(cluster: &Cluster, port: &str, ip: IpAddr) -> Result<bool> {
    let name = format!("name={}", Value::from(port));
    let security = query(cluster, "port_security", &["find", "Logical_Switch_Port", &name])?;
    Ok(security.split_whitespace().filter_map(|word| word.parse::<IpNet>().ok()).any(|net| net.contains(&ip)))
}

/// The groups of a port that the deny-all group stopped.
pub(super) fn security_groups(cluster: &Cluster, port: &str, source: &Port) -> Result<String> {
    let pod = Port::behind(cluster, port, source)?;
    Ok(pod.map_or_else(|| format!("of port {port}"), |pod| pod.annotation(keys::SECURITY_GROUPS).to_owned()))
}

/// The rule whose load balancer on a switch has the packet's destination.
pub(super) fn balancer(
    cluster: &Cluster,
    switch: &str,
    packet: &Packet<'_>,
) -> Result<Option<(&'static str, String)>> {
    let attached = query(cluster, "load_balancer", &["list", "Logical_Switch", switch])?;
    let command = [vec!["list", "Load_Balancer"], attached.split_whitespace().collect()].concat();
    let rows = query(cluster, "name,protocol,external_ids,vips", &command)?;
    let (vip, protocol) = match packet.protocol {
        Protocol::Transport(name, port) => (std::net::SocketAddr::new(packet.to, port).to_string(), name),
        _ => (String::new(), ""),
    };
    let has = |row: &str, key: &str| {
        row.split([' ', ',', '"']).any(|entry| entry.split_once('=').is_some_and(|(it, _)| it == key))
    };
    let mut rows = rows.lines().filter(|row| row.contains("weir-owner=rule"));
    let exact = rows.clone().find(|row| has(row, &vip) && row.split(',').nth(1) == Some(protocol));
    if let Some((name, _)) = exact.and_then(|row| row.split_once(',')) {
        let rule = |prefix| Some(name.strip_prefix(prefix)?.rsplit_once('_')?.0.to_owned());
        return Ok(Some(match (rule("slr-"), rule("rlr-"), rule("service_")) {
            (Some(name), ..) => ("SwitchLBRule", name),
            (_, Some(name), _) => ("RouterLBRule", name),
            (.., Some(name)) => ("Service", name.replace('_', "/")),
            _ => ("OvnDnatRule", name.trim_start_matches("dnat_").to_owned()),
        }));
    }
    if !rows.any(|row| has(row, &packet.to.to_string())) {
        return Ok(None);
    }
    let mut rules = cluster.list_all::<OvnFip>()?.into_iter().map(OvnNat::from);
    let rule = rules.find(|rule| rule.eip(packet.to) == Some(packet.to));
    Ok(Some(
        rule.map_or_else(|| ("Pod", format!("with the EIP {}", packet.to)), |rule| (rule.kind, rule.name)),
    ))
}

/// The status of an OvnFip or OvnSnatRule. The arrays hold IPv4, then IPv6.
struct OvnNat {
    kind: &'static str,
    name: String,
    vpc: String,
    eips: [String; 2],
    /// The addresses or CIDRs that it translates.
    inside: [String; 2],
}

impl OvnNat {
    /// The EIP in the family of `like`.
    fn eip(&self, like: IpAddr) -> Option<IpAddr> {
        self.eips[usize::from(like.is_ipv6())].parse().ok()
    }
}

impl From<OvnFip> for OvnNat {
    fn from(OvnFip { metadata, status, .. }: OvnFip) -> Self {
        let (eips, inside) = ([status.v4_eip, status.v6_eip], [status.v4_ip, status.v6_ip]);
        Self { kind: "OvnFip", name: metadata.name().to_owned(), vpc: status.vpc, eips, inside }
    }
}

impl From<OvnSnatRule> for OvnNat {
    fn from(OvnSnatRule { metadata, status, .. }: OvnSnatRule) -> Self {
        let (eips, inside) = ([status.v4_eip, status.v6_eip], [status.v4_ip_cidr, status.v6_ip_cidr]);
        Self { kind: "OvnSnatRule", name: metadata.name().to_owned(), vpc: status.vpc, eips, inside }
    }
}

/// The address that a router gives one source, for a floating IP or for its metadata calls. The former has a Service.
pub(super) fn own_address(
    cluster: &Cluster,
    router: &str,
    source: IpAddr,
) -> Result<Option<(IpAddr, Option<String>)>> {
    let conditions = [
        format!("logical_ip={}", Value::from(source.to_string())),
        format!("external_ids:lr={}", Value::from(router)),
    ];
    let rows = query(
        cluster,
        "external_ip,external_ids",
        &["find", "NAT", "type!=dnat", &conditions[0], &conditions[1]],
    )?;

    Ok(rows.lines().find_map(|row| {
        let (address, ids) = row.split_once(',')?;
        let service = ids.split([' ', '"']).find_map(|id| id.strip_prefix("service="));
        Some((address.parse().ok()?, service.map(String::from)))
    }))
}

/// The EIP among these addresses and CIDRs that a source gets, and its Service, OvnFip or OvnSnatRule.
pub(super) fn source_rule(
    cluster: &Cluster,
    vpc: &str,
    external: &str,
    source: IpAddr,
) -> Result<Option<(IpAddr, (&'static str, String))>> {
    if let Some((eip, Some(service))) = own_address(cluster, vpc, source)?
        && prefix(external, eip).is_some()
    {
        return Ok(Some((eip, ("Service", service))));
    }

    let snats = cluster.list_all::<OvnSnatRule>()?.into_iter().map(OvnNat::from);
    let rules = snats.chain(cluster.list_all::<OvnFip>()?.into_iter().map(OvnNat::from));
    let matching = rules.filter(|rule| rule.vpc == vpc).filter_map(|rule| {
        let eip = rule.eip(source).filter(|eip| prefix(external, *eip).is_some())?;
        let length = rule.inside.iter().find_map(|inside| prefix(inside, source))?;
        Some((length, eip, rule))
    });
    Ok(matching.max_by_key(|(length, ..)| *length).map(|(_, eip, rule)| (eip, (rule.kind, rule.name))))
}

/// The length of the prefix that contains the address, in a list of addresses and CIDRs.
fn prefix(list: &str, ip: IpAddr) -> Option<u8> {
    let nets = list.split(',').filter_map(|text| {
        text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from)).ok()
    });
    nets.filter(|net: &IpNet| net.contains(&ip)).map(|net| net.prefix_len()).max()
}

/// The gateway that owns a router policy.
pub(super) fn gateway_of_policy(
    cluster: &Cluster,
    priority: u32,
    matching: &str,
) -> Result<Option<(&'static str, String)>> {
    let rows = query(
        cluster,
        "external_ids,match",
        &["find", "Logical_Router_Policy", &format!("priority={priority}")],
    )?;
    let ids = rows.lines().filter(|row| row.contains(matching)).flat_map(|row| row.split([' ', ',', '"']));
    Ok(ids.filter_map(|id| id.split_once('=')).find_map(|(key, name)| match key {
        "vpc-egress-gateway" => Some(("VpcEgressGateway", name.to_owned())),
        "vpc-nat-gateway" => Some(("VpcNatGateway", name.to_owned())),
        _ => None,
    }))
}

/// What a gateway pod does with a packet that is routed through it. `None` for other pods.
pub(super) fn through_gateway(
    cluster: &Cluster,
    pod: &Port,
    packet: &Packet<'_>,
    hops: &mut Vec<Hop>,
) -> Result<Option<(Verdict, String)>> {
    let leaves = |hop: &Hop| {
        let summary =
            format!("leaves through {} {} for the external network, which is not traced", hop.kind, hop.name);
        Some((Verdict::Delivered, summary))
    };
    if let Some(name) = pod.metadata.label(keys::VPC_EGRESS_GATEWAY_LABEL) {
        let name = format!("{}/{name}", pod.metadata.namespace());
        hops.push(Hop::new("VpcEgressGateway", &name, format!("Pod {} on node {}", pod.name, pod.node)));
        return Ok(hops.last().and_then(leaves));
    }
    let gateway = pod.annotation(keys::VPC_NAT_GW);
    if gateway.is_empty() {
        return Ok(None);
    }
    let hop = Hop::new("VpcNatGateway", gateway, format!("Pod {} on node {}", pod.name, pod.node));
    hops.push(hop.clone());
    let kinds =
        [resource::<IptablesFipRule>(), resource::<IptablesDnatRule>(), resource::<IptablesSnatRule>()];
    let rules = cluster.list_any(&kinds, &[])?;
    let mut fips = of_kind::<IptablesFipRule>(&rules);
    let mut dnats = of_kind::<IptablesDnatRule>(&rules);
    let mut snats = of_kind::<IptablesSnatRule>(&rules);
    fips.retain(|rule| rule.status.ready && rule.status.nat_gw_dp == gateway);
    dnats.retain(|rule| {
        rule.status.ready && rule.status.nat_gw_dp == gateway && forwards(rule, packet.protocol)
    });
    snats.retain(|rule| rule.status.ready && rule.status.nat_gw_dp == gateway);
    let family = usize::from(packet.to.is_ipv6());
    let fips = fips.iter().map(|IptablesFipRule { metadata, spec, status }| GatewayNat {
        kind: "IptablesFIPRule",
        name: metadata.name(),
        eip: [&status.v4_ip, &status.v6_ip][family],
        inside: &spec.internal_ip,
    });
    let dnats = dnats.iter().map(|IptablesDnatRule { metadata, spec, status }| GatewayNat {
        kind: "IptablesDnatRule",
        name: metadata.name(),
        eip: [&status.v4_ip, &status.v6_ip][family],
        inside: &spec.internal_ip,
    });
    let snats = snats.iter().map(|IptablesSnatRule { metadata, spec, status }| GatewayNat {
        kind: "IptablesSnatRule",
        name: metadata.name(),
        eip: [&status.v4_ip, &status.v6_ip][family],
        inside: &spec.internal_cidr,
    });

    let inbound = fips.clone().chain(dnats).find(|rule| rule.eip.parse() == Ok(packet.to));
    if let Some(GatewayNat { kind, name, inside, .. }) = inbound {
        hops.push(Hop::new(kind, name, format!("DNAT to {inside}")));
        let summary = format!("returned to the VPC by {kind} {name}; trace to {inside} for the rest");
        return Ok(Some((Verdict::Unknown, summary)));
    }
    // A FIP goes before any SNAT rule, and of those the longest prefix wins.
    let fips = fips.filter_map(|rule| prefix(rule.inside, packet.from).map(|_| (u8::MAX, rule)));
    let snats = snats.filter_map(|rule| Some((prefix(rule.inside, packet.from)?, rule)));
    match fips.chain(snats).max_by_key(|(rank, _)| *rank) {
        Some((_, rule)) => {
            hops.push(Hop::new(rule.kind, rule.name, format!("SNAT to {}", rule.eip)));
            Ok(leaves(&hop))
        }
        None => Ok(Some((
            Verdict::Dropped,
            format!(
                "dropped by VpcNatGateway {gateway}: no ready FIP or SNAT rule translates {}",
                packet.from
            ),
        ))),
    }
}

/// A FIP, DNAT or SNAT rule of a VpcNatGateway.
struct GatewayNat<'a> {
    kind: &'static str,
    name: &'a str,
    /// In the packet's family.
    eip: &'a str,
    /// The address or CIDR in the VPC.
    inside: &'a str,
}

/// Whether a DNAT rule has the packet's protocol and port.
fn forwards(rule: &IptablesDnatRule, protocol: Protocol) -> bool {
    let Protocol::Transport(protocol, port) = protocol else { return false };
    let own = if rule.spec.protocol.is_empty() { "tcp" } else { &rule.spec.protocol };
    rule.spec.external_port.parse() == Ok(port) && protocol.eq_ignore_ascii_case(own)
}
