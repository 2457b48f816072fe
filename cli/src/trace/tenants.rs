//! Names the SecurityGroups, load balancer rules, NAT rules and gateways that a trace passes.

use std::net::IpAddr;

use anyhow::Result;
use crds::keys;
use ipnet::IpNet;
use serde_json::Value;

use super::endpoint::Port;
use super::packet::{Packet, Protocol};
use super::{Hop, Verdict};
use crate::database::NORTHBOUND;
use crate::kubectl::{Cluster, field};

pub(super) fn query(cluster: &Cluster, columns: &str, command: &[&str]) -> Result<String> {
    let columns = format!("--columns={columns}");
    NORTHBOUND
        .query(cluster, &[&["--format=csv", "--data=bare", "--no-headings", &columns], command].concat())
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
        return Ok(Some(match (rule("slr-"), rule("rlr-")) {
            (Some(name), _) => ("SwitchLBRule", name),
            (_, Some(name)) => ("RouterLBRule", name),
            _ => ("OvnDnatRule", name.trim_start_matches("dnat_").to_owned()),
        }));
    }
    if !rows.any(|row| has(row, &packet.to.to_string())) {
        return Ok(None);
    }
    let rules = cluster.list(&["ovn-fips.kubeovn.io"])?;
    let rule = rules.iter().find(|rule| eip(rule, packet.to) == Some(packet.to));
    Ok(Some(rule.map_or_else(|| ("Pod", format!("with the EIP {}", packet.to)), nat_rule)))
}

/// A rule's EIP in the family of `like`.
fn eip(rule: &Value, like: IpAddr) -> Option<IpAddr> {
    field(rule, if like.is_ipv4() { "/status/v4Eip" } else { "/status/v6Eip" }).parse().ok()
}

fn nat_rule(rule: &Value) -> (&'static str, String) {
    (
        if rule["kind"] == "OvnFip" { "OvnFip" } else { "OvnSnatRule" },
        field(rule, "/metadata/name").to_owned(),
    )
}

/// The EIP among these addresses and CIDRs that a source gets, and its OvnFip or OvnSnatRule.
pub(super) fn source_rule(
    cluster: &Cluster,
    vpc: &str,
    external: &str,
    source: IpAddr,
) -> Result<Option<(IpAddr, (&'static str, String))>> {
    let rules = cluster.list(&["ovn-snat-rules.kubeovn.io,ovn-fips.kubeovn.io"])?;
    let inside = ["/status/v4Ip", "/status/v6Ip", "/status/v4IpCidr", "/status/v6IpCidr"];
    let matching = rules.iter().filter(|rule| rule["status"]["vpc"] == vpc).filter_map(|rule| {
        let eip = eip(rule, source).filter(|eip| prefix(external, *eip).is_some())?;
        Some((inside.iter().find_map(|at| prefix(field(rule, at), source))?, eip, rule))
    });
    Ok(matching.max_by_key(|(length, ..)| *length).map(|(_, eip, rule)| (eip, nat_rule(rule))))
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
    let metadata = &pod.object["metadata"];
    if let Some(name) = metadata["labels"][keys::VPC_EGRESS_GATEWAY_LABEL].as_str() {
        let name = format!("{}/{name}", field(metadata, "/namespace"));
        hops.push(Hop::new("VpcEgressGateway", &name, format!("Pod {} on node {}", pod.name, pod.node)));
        return Ok(hops.last().and_then(leaves));
    }
    let gateway = pod.annotation(keys::VPC_NAT_GW);
    if gateway.is_empty() {
        return Ok(None);
    }
    let hop = Hop::new("VpcNatGateway", gateway, format!("Pod {} on node {}", pod.name, pod.node));
    hops.push(hop.clone());
    let mut rules = cluster.list(&[
        "iptables-fip-rules.kubeovn.io,iptables-dnat-rules.kubeovn.io,iptables-snat-rules.kubeovn.io",
    ])?;
    rules.retain(|rule| rule["status"]["natGwDp"] == gateway && rule["status"]["ready"] == true);
    let eip = |rule: &Value| {
        field(rule, if packet.to.is_ipv4() { "/status/v4ip" } else { "/status/v6ip" }).to_owned()
    };
    let name = |rule: &Value| field(rule, "/metadata/name").to_owned();
    let forwards = |rule: &&Value| match (field(rule, "/kind"), packet.protocol) {
        ("IptablesFIPRule", _) => true,
        ("IptablesDnatRule", Protocol::Transport(protocol, port)) => {
            let own = field(rule, "/spec/protocol");
            field(rule, "/spec/externalPort").parse() == Ok(port)
                && protocol.eq_ignore_ascii_case(if own.is_empty() { "tcp" } else { own })
        }
        _ => false,
    };
    if let Some(rule) = rules.iter().filter(forwards).find(|rule| eip(rule).parse() == Ok(packet.to)) {
        let kind = if rule["kind"] == "IptablesFIPRule" { "IptablesFIPRule" } else { "IptablesDnatRule" };
        let inside = field(rule, "/spec/internalIp");
        hops.push(Hop::new(kind, &name(rule), format!("DNAT to {inside}")));
        return Ok(Some((
            Verdict::Unknown,
            format!("returned to the VPC by {kind} {}; trace to {inside} for the rest", name(rule)),
        )));
    }
    let rank = |rule: &Value| match field(rule, "/kind") {
        "IptablesFIPRule" => {
            prefix(field(rule, "/spec/internalIp"), packet.from).map(|_| (u8::MAX, "IptablesFIPRule"))
        }
        _ => {
            prefix(field(rule, "/spec/internalCIDR"), packet.from).map(|length| (length, "IptablesSnatRule"))
        }
    };
    match rules.iter().filter_map(|rule| Some((rank(rule)?, rule))).max_by_key(|(rank, _)| *rank) {
        Some(((_, kind), rule)) => {
            hops.push(Hop::new(kind, &name(rule), format!("SNAT to {}", eip(rule))));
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
