//! The Subnets around MetalLB's ranges. An IPPool needs one, and cannot use its gateway or the ends of its CIDR.

use std::net::{IpAddr, Ipv4Addr};

use anyhow::{Context, Result, ensure};
use crds::net::{self, IpRange};
use ipnet::{IpAdd, IpNet, IpSub};
use serde_json::{Value, json};

use super::{list, name};
use crate::util::json::field;

/// An existing or a new Subnet.
pub(super) struct Network<'a> {
    pub(super) name: String,
    pub(super) cidrs: Vec<IpNet>,
    pub(super) existing: Option<&'a Value>,
    gateways: Vec<IpAddr>,
}

impl<'a> Network<'a> {
    pub(super) fn existing(subnet: &'a Value) -> Self {
        Self {
            name: name(subnet).into(),
            cidrs: net::parse_dual_cidrs(field(subnet, "/spec/cidrBlock"))
                .unwrap_or_default()
                .iter()
                .collect(),
            existing: Some(subnet),
            gateways: net::parse_dual_ips(field(subnet, "/spec/gateway"))
                .unwrap_or_default()
                .iter()
                .collect(),
        }
    }

    /// Nothing is routed through its gateway, so any address will do that no Service has.
    pub(super) fn new(cidrs: &[IpNet], used: &[IpAddr]) -> Self {
        let gateway = |cidr: &IpNet| cidr.hosts().find(|ip| *ip != cidr.network() && !used.contains(ip));
        Self {
            name: format!("metallb-{}", cidrs[0].to_string().replace(['.', ':', '/'], "-")),
            cidrs: cidrs.to_vec(),
            existing: None,
            gateways: cidrs.iter().filter_map(gateway).collect(),
        }
    }

    pub(super) fn is_overlay(&self) -> bool {
        self.existing.is_some_and(|subnet| {
            let provider = field(subnet, "/spec/provider");
            (provider.is_empty() || provider.ends_with("ovn")) && field(subnet, "/spec/vlan").is_empty()
        })
    }

    pub(super) fn contains(&self, range: &IpRange) -> bool {
        self.cidrs.iter().any(|cidr| covers(cidr, range))
    }

    /// The parts of these ranges that an IPPool can give.
    pub(super) fn usable(&self, ranges: Vec<IpRange>) -> Vec<IpRange> {
        let ends = self.cidrs.iter().flat_map(|cidr| [cidr.network(), cidr.broadcast()]);
        let reserved = ends.chain(self.gateways.iter().copied()).map(|ip| IpRange { first: ip, last: ip });
        let excluded = self.existing.into_iter().flat_map(|subnet| list(&subnet["spec"]["excludeIps"]));
        reserved.chain(excluded.filter_map(|text| IpRange::parse(text.as_str()?).ok())).fold(ranges, without)
    }

    pub(super) fn manifest(&self) -> Value {
        let spec = json!({
            "provider": "load-balancers.kube-system",
            "cidrBlock": Vec::from_iter(self.cidrs.iter().map(IpNet::to_string)).join(","),
            "gateway": Vec::from_iter(self.gateways.iter().map(IpAddr::to_string)).join(","),
        });
        json!({"apiVersion": crds::API_VERSION, "kind": "Subnet", "metadata": {"name": self.name}, "spec": spec})
    }
}

pub(super) fn covers(cidr: &IpNet, range: &IpRange) -> bool {
    cidr.contains(&range.first) && cidr.contains(&range.last)
}

/// The known network that has a range, or else a small one of whose ends no Service has the address.
pub(super) fn around(range: &IpRange, known: &[IpNet], used: &[IpAddr]) -> Result<IpNet> {
    let smallest = IpNet::new(range.first, if range.first.is_ipv4() { 24 } else { 112 })?;
    let wider = std::iter::successors(Some(smallest), IpNet::supernet);
    let wider = wider.filter(|cidr| !used.contains(&cidr.network()) && !used.contains(&cidr.broadcast()));
    let found = known.iter().copied().chain(wider).find(|cidr| covers(cidr, range));
    Ok(found.with_context(|| format!("no network has {}; set --network", range.first))?.trunc())
}

/// Parses a pool's CIDRs and `FIRST-LAST` ranges.
pub(super) fn ranges(pool: &Value) -> Result<Vec<IpRange>> {
    let mut ranges = Vec::new();
    for text in list(&pool["spec"]["addresses"]).iter().filter_map(Value::as_str) {
        let range = match text.trim().parse::<IpNet>() {
            Ok(cidr) => IpRange { first: cidr.network(), last: cidr.broadcast() },
            Err(_) => IpRange::parse(&text.replace(' ', "").replace('-', ".."))?,
        };
        match (range.first, range.last) {
            (IpAddr::V4(first), IpAddr::V4(last)) if pool["spec"]["avoidBuggyIPs"] == true => {
                let blocks = (first.to_bits() >> 8)..=(last.to_bits() >> 8);
                let parts = blocks.map(|block| IpRange {
                    first: first.max(Ipv4Addr::from_bits((block << 8) + 1)).into(),
                    last: last.min(Ipv4Addr::from_bits((block << 8) + 254)).into(),
                });
                ranges.extend(parts.filter(|part| part.first <= part.last));
            }
            _ => ranges.push(range),
        }
    }
    ensure!(!ranges.is_empty(), "it has no addresses");
    Ok(ranges)
}

fn without(ranges: Vec<IpRange>, hole: IpRange) -> Vec<IpRange> {
    let neighbors = |ip| -> [IpAddr; 2] {
        match ip {
            IpAddr::V4(ip) => [ip.saturating_sub(1).into(), ip.saturating_add(1).into()],
            IpAddr::V6(ip) => [ip.saturating_sub(1).into(), ip.saturating_add(1).into()],
        }
    };
    let parts = |range: IpRange| {
        let below = IpRange { first: range.first, last: range.last.min(neighbors(hole.first)[0]) };
        let above = IpRange { first: range.first.max(neighbors(hole.last)[1]), last: range.last };
        [(range.first < hole.first).then_some(below), (range.last > hole.last).then_some(above)]
    };
    ranges.into_iter().flat_map(parts).flatten().collect()
}
