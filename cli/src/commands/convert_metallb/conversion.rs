//! Places MetalLB's pools in Subnets, and checks that every Service keeps its addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::{Context, Result};
use crds::keys;
use crds::net::{self, IpRange};
use ipnet::IpNet;
use serde_json::{Value, json};

use super::networks::{self, Network};
use super::{Findings, Objects, list, name, settings};
use crate::util::json::field;

/// A pool of MetalLB or of Weir, with its ranges.
type Pool = (Value, Vec<IpRange>);

fn addresses(service: &Value) -> BTreeSet<IpAddr> {
    list(&service["status"]["loadBalancer"]["ingress"])
        .iter()
        .flat_map(|it| field(it, "/ip").parse())
        .collect()
}

fn has(ranges: &[IpRange], ip: &IpAddr) -> bool {
    ranges.iter().any(|range| range.contains(ip))
}

/// `known` has the networks that the nodes are on.
pub(super) fn convert(objects: &Objects, known: &[IpNet]) -> Result<(Vec<Value>, Findings)> {
    let mut findings = Findings::default();
    let mut old = Vec::new();
    for pool in objects.of_kind("IPAddressPool") {
        let ranges =
            networks::ranges(pool).with_context(|| format!("IPAddressPool {} is invalid", name(pool)))?;
        old.push((pool.clone(), ranges));
    }
    let subnets = subnets(objects, &old, known, &mut findings)?;
    let mut new = Vec::new();
    for (pool, ranges) in &old {
        let mut spec = settings::spec(pool, objects, &mut findings);
        let mut by_subnet = BTreeMap::<_, Vec<_>>::new();
        for range in ranges {
            let at =
                subnets.iter().position(|subnet| subnet.contains(range)).context("a range has no Subnet")?;
            by_subnet.entry(at).or_default().push(*range);
        }
        for (part, (at, ranges)) in by_subnet.into_iter().enumerate() {
            let subnet = &subnets[at];
            let own =
                if part == 0 { name(pool).to_owned() } else { format!("{}-part-{}", name(pool), part + 1) };
            let ranges = subnet.usable(ranges);
            if ranges.is_empty() {
                findings.problems.push(format!(
                    "Subnet {} reserves all addresses of {own}; change its excludeIps",
                    subnet.name
                ));
                continue;
            }
            spec["subnet"] = json!(subnet.name);
            spec["ips"] = ranges.iter().map(|range| format!("{}..{}", range.first, range.last)).collect();
            if objects
                .of_kind("IPPool")
                .any(|other| name(other) == own && other["spec"]["ips"] != spec["ips"])
            {
                findings.problems.push(format!("another IPPool already has the name {own}"));
            }
            let settings = &spec["loadBalancer"];
            let is_attached = subnet.cidrs.iter().any(|cidr| known.iter().any(|net| net::overlap(net, cidr)));
            if list(&settings["modes"]).contains(&json!("layer2"))
                && settings["interface"].is_null()
                && !is_attached
            {
                findings.problems.push(format!("the nodes have no address in the network of {own}; name one interface in its L2Advertisement"));
            }
            new.push((json!({"apiVersion": crds::API_VERSION, "kind": "IPPool", "metadata": {"name": own}, "spec": spec}), ranges));
        }
    }
    check_nodes(objects, &mut findings);
    check_services(objects, &old, &mut new, &mut findings);
    let subnets = subnets.iter().filter(|subnet| subnet.existing.is_none()).map(Network::manifest);
    Ok((subnets.chain(new.into_iter().map(|(pool, _)| pool)).collect(), findings))
}

/// The existing Subnets that can hold a pool, and new ones for all other ranges.
fn subnets<'a>(
    objects: &'a Objects,
    pools: &[Pool],
    known: &[IpNet],
    findings: &mut Findings,
) -> Result<Vec<Network<'a>>> {
    let used = Vec::from_iter(objects.of_kind("Service").flat_map(addresses));
    let mut subnets =
        Vec::from_iter(objects.of_kind("Subnet").map(Network::existing).filter(|it| !it.is_overlay()));
    let mut needed = Vec::new();
    for (_, ranges) in pools {
        let homeless = ranges.iter().filter(|range| !subnets.iter().any(|subnet| subnet.contains(range)));
        needed.push(homeless.map(|range| networks::around(range, known, &used)).collect::<Result<Vec<_>>>()?);
    }
    let all = needed.concat();
    let widest = |cidr: &IpNet| {
        all.iter().filter(|other| other.contains(cidr)).min_by_key(|it| it.prefix_len()).copied()
    };
    // The addresses of a dual-stack Service come from one Subnet, so pairs go first.
    let pairs = needed.iter().filter_map(|cidrs| {
        let first = |ipv4| cidrs.iter().find(|cidr| cidr.addr().is_ipv4() == ipv4).and_then(widest);
        Some(vec![first(true)?, first(false)?])
    });
    let mut placed = BTreeSet::<IpNet>::new();
    for cidrs in pairs.chain(all.iter().filter_map(widest).map(|cidr| vec![cidr])) {
        if !cidrs.iter().any(|cidr| placed.contains(cidr)) {
            placed.extend(&cidrs);
            subnets.push(Network::new(&cidrs, &used));
        }
    }
    let default_vpc = objects
        .of_kind("Subnet")
        .find(|it| it["spec"]["default"] == true)
        .map_or("", |it| field(it, "/spec/vpc"));
    for other in objects
        .of_kind("Subnet")
        .filter(|it| ["", default_vpc].contains(&field(it, "/spec/vpc")))
        .map(Network::existing)
    {
        if let Some(cidr) = placed.iter().find(|cidr| other.cidrs.iter().any(|it| net::overlap(it, cidr))) {
            findings
                .problems
                .push(format!("the network {cidr} overlaps Subnet {}; set --network", other.name));
        }
    }
    Ok(subnets)
}

/// With `--ignore-exclude-lb`, MetalLB announces from nodes that Weir leaves out.
fn check_nodes(objects: &Objects, findings: &mut Findings) {
    const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

    let mut nodes = objects.of_kind("Node").peekable();
    if nodes.peek().is_some() && nodes.all(|node| node["metadata"]["labels"][EXCLUDED].is_string()) {
        findings.problems.push(format!(
            "every node has the label {EXCLUDED}, so none would announce; remove it from those that should"
        ));
    }
}

/// Also lets namespaces share the addresses of a pool in which they already do.
fn check_services(objects: &Objects, old: &[Pool], new: &mut [Pool], findings: &mut Findings) {
    let is_restricted = |namespace: &str| {
        let object = objects.of_kind("Namespace").find(|it| name(it) == namespace);
        keys::is_restricted(object.and_then(|it| it["metadata"]["labels"][keys::ISOLATION_LABEL].as_str()))
    };
    let mut first_users = BTreeMap::new();
    for service in objects.of_kind("Service") {
        let ips = addresses(service);
        if !ips.iter().any(|ip| old.iter().any(|(_, ranges)| has(ranges, ip))) {
            continue;
        }
        let namespace = field(service, "/metadata/namespace");
        let mut report = |text: &str| {
            findings
                .problems
                .push(format!("Service {namespace}/{} would lose its address: {text}", name(service)))
        };
        if !["", keys::LOAD_BALANCER_CLASS].contains(&field(service, "/spec/loadBalancerClass")) {
            let class = keys::LOAD_BALANCER_CLASS;
            report(&format!("Weir ignores its loadBalancerClass; recreate it with the class {class}"));
        }
        let Some((pool, _)) = new.iter_mut().find(|(_, ranges)| ips.iter().all(|ip| has(ranges, ip))) else {
            report(
                "it is a Subnet's gateway, is in its excludeIps, or its two families are in different Subnets",
            );
            continue;
        };
        let settings = &mut pool["spec"]["loadBalancer"];
        let granted = settings.get("namespaces").map(|names| list(names).iter().any(|it| it == namespace));
        if !granted.unwrap_or_else(|| !is_restricted(namespace)) {
            report("list its namespace in the pool's serviceAllocation");
        }
        for ip in &ips {
            let first = *first_users.entry(*ip).or_insert(service);
            let other = field(first, "/metadata/namespace");
            if addresses(first) != ips {
                report("Services that share an address must have the same addresses in both families");
            } else if other != namespace && (is_restricted(other) || is_restricted(namespace)) {
                report("a restricted namespace cannot share an address with another");
            } else if other != namespace {
                settings["shareAcrossNamespaces"] = true.into();
            }
        }
    }
}
