//! Defaulting and normalisation of a Subnet spec.

use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::{self, IpRange};
use crds::{AddedFields, SubnetSpec, keys};
use ipnet::IpNet;

use crate::model::config::Config;
use crate::model::projected::is_ovn_provider;
use crate::model::validate::Problem;
use crate::model::validate::subnet::INVALID;

/// Why a subnet cannot work: reason and message of its condition.
pub(in crate::world) type Invalid = (Arc<str>, Arc<str>);

/// The spec with every default filled in, and what is wrong with it by itself.
pub(crate) fn normalise(config: &Config, name: &str, spec: &SubnetSpec) -> (SubnetSpec, Option<Invalid>) {
    let mut spec = spec.clone().without_added();
    let words =
        [&mut spec.provider, &mut spec.vpc, &mut spec.vlan, &mut spec.gateway_type, &mut spec.node_network];
    for text in
        words.into_iter().chain(&mut spec.allow_subnets).chain(&mut spec.vips).chain(&mut spec.namespaces)
    {
        *text = text.trim().to_owned();
    }
    if spec.provider.is_empty() {
        spec.provider = keys::DEFAULT_PROVIDER.into();
    }
    let ovn = is_ovn_provider(&spec.provider);
    if ovn && spec.vpc.is_empty() {
        spec.vpc = config.cluster_router.to_string();
    }
    let in_default_vpc = *spec.vpc == *config.cluster_router;
    if in_default_vpc {
        spec.default &= *name == *config.default_ls;
        if spec.gateway_type.is_empty() {
            spec.gateway_type = "distributed".into();
        }
    }
    if spec.gateway_type == "distributed" {
        spec.gateway_node.clear();
    }
    if spec.vlan.is_empty() {
        spec.u2o_interconnection = false;
    }
    if !spec.u2o_interconnection {
        spec.u2o_interconnection_ip.clear();
    }
    if ovn && spec.enable_lb.is_none() && *name != *config.node_switch {
        spec.enable_lb = Some(config.enable_lb);
    }
    let problem = addresses(&mut spec).err().map(|detail| invalid(name, INVALID, Problem::from(detail)));
    (spec, problem)
}

pub(in crate::world) fn invalid(name: &str, reason: &str, detail: impl std::fmt::Display) -> Invalid {
    (reason.into(), format!("subnet {name}: {detail}").into())
}

/// Whether it can be an external network, with a physical router as its gateway. The one named by the flag
/// needs no Vlan, since flags give its physical network.
pub(crate) fn external(config: &Config, name: &str, spec: &SubnetSpec) -> bool {
    is_ovn_provider(&spec.provider)
        && (!spec.vlan.is_empty() || *name == *config.external_gateway_switch)
        && !spec.cidr_block.is_empty()
        && !spec.logical_gateway
        && !spec.u2o_interconnection
}

fn addresses(spec: &mut SubnetSpec) -> Result<(), String> {
    if spec.cidr_block.is_empty() {
        if spec.vlan.is_empty() {
            return Err("cidrBlock is empty; set one CIDR per IP family".into());
        }
        spec.protocol = "Mac".into();
        return Ok(());
    }
    let nets = net::parse_dual_cidrs(&spec.cidr_block).map_err(|e| format!("cidrBlock: {e}"))?;
    spec.cidr_block = nets.to_string();
    spec.protocol = nets.protocol().into();
    let mut gateway = net::parse_dual_ips(&spec.gateway).map_err(|e| format!("gateway: {e}"))?;
    let first = nets.first_usable();
    gateway.v4 = gateway.v4.or(first.v4);
    gateway.v6 = gateway.v6.or(first.v6);
    if let Some(ip) = gateway.iter().find(|ip| !nets.contains(ip)) {
        return Err(format!(
            "gateway {ip} is outside cidrBlock {}; choose an address inside it",
            spec.cidr_block
        ));
    }
    spec.gateway = gateway.to_string();
    let gateways: Vec<IpAddr> = gateway.iter().collect();
    spec.exclude_ips = excludes(&spec.exclude_ips, &gateways)?;
    Ok(())
}

/// `excludeIps` without duplicates and overlaps, with the gateways, in Kube-OVN's string order.
fn excludes(given: &[String], gateways: &[IpAddr]) -> Result<Vec<String>, String> {
    let mut ranges = Vec::new();
    for text in given.iter().filter(|text| !text.trim().is_empty()) {
        ranges.push(excluded_range(text)?);
    }
    ranges.sort_by_key(|range| (range.first, Reverse(range.last)));
    let mut merged: Vec<IpRange> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if last.contains(&range.first) => last.last = last.last.max(range.last),
            _ => merged.push(range),
        }
    }
    for gateway in gateways {
        if !merged.iter().any(|range| range.contains(gateway)) {
            merged.push(IpRange { first: *gateway, last: *gateway });
        }
    }
    let mut texts: Vec<String> = merged.iter().map(ToString::to_string).collect();
    texts.sort();
    Ok(texts)
}

/// A CIDR with host bits is refused, since it may mean one address or the whole network.
fn excluded_range(text: &str) -> Result<IpRange, String> {
    match text.trim().parse::<IpNet>() {
        Ok(net) if net == net.trunc() => Ok(IpRange { first: net.network(), last: net.broadcast() }),
        Ok(net) => Err(format!("excludeIps: {net} has host bits; use {} or {}", net.addr(), net.trunc())),
        Err(_) => IpRange::parse(text).map_err(|e| {
            format!("excludeIps: {e}; use addresses, CIDRs, or ranges such as 10.16.0.2..10.16.0.9")
        }),
    }
}
