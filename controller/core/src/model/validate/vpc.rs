//! Checks of a Vpc spec. Each list is parsed into what compile turns into rows.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use crds::net::{self, DualIps};
use crds::{BfdPort, PolicyRoute, StaticRoute, VpcPeering, VpcSpec};
use ipnet::IpNet;
use ovn_syntax::Match;

use super::Problem;

/// The recognised value of `ecmpMode`.
pub(crate) const ECMP: &str = "ecmp_symmetric_reply";

pub(crate) fn problems(name: &str, spec: &VpcSpec) -> Vec<Problem> {
    let mut problems = Vec::from_iter(super::too_long(&[
        ("staticRoutes", spec.static_routes.len()),
        ("policyRoutes", spec.policy_routes.len()),
        ("vpcPeerings", spec.vpc_peerings.len()),
        ("namespaces", spec.namespaces.len()),
    ]));
    problems.extend(routes(spec).filter_map(Result::err));
    problems.extend(policies(spec).filter_map(Result::err));
    problems.extend(peerings(name, spec).filter_map(Result::err));
    let bfd_port = spec.bfd_port.as_ref().filter(|port| port.enabled);
    problems.extend(bfd_port.and_then(|port| bfd_addresses(port).err()));
    problems
}

/// A valid entry of `staticRoutes`.
pub(crate) struct Route<'a> {
    pub(crate) index: usize,
    pub(crate) entry: &'a StaticRoute,
    /// It matches the source address.
    pub(crate) source: bool,
    pub(crate) prefix: IpNet,
    pub(crate) nexthop: IpAddr,
}

/// Leaves out repetitions, and the routes that Kube-OVN writes into the spec for `enableBfd`.
pub(crate) fn routes(spec: &VpcSpec) -> impl Iterator<Item = Result<Route<'_>, Problem>> {
    let generated = |entry: &StaticRoute| {
        entry.policy == "policySrc" && entry.ecmp_mode == ECMP && !entry.bfd_id.is_empty()
    };
    let mut seen = BTreeMap::new();
    let entries = spec.static_routes.iter().enumerate().filter(move |(_, entry)| !generated(entry));
    entries.filter_map(move |(index, entry)| {
        let about = format!("{} via {}", entry.cidr, entry.next_hop_ip);
        let wrong = |error: String| Some(Err(Problem::entry("staticRoutes", index, &about, error)));
        let route = match route(index, entry) {
            Ok(route) => route,
            Err(error) => return wrong(error),
        };
        // With enableBfd, a default route through the external gateway may be replaced.
        let shared = entry.ecmp_mode == ECMP
            || !entry.bfd_id.is_empty()
            || (spec.enable_bfd && route.prefix.prefix_len() == 0);
        let destination = (&entry.route_table, route.source, route.prefix);
        let (all_shared, hops) = seen.entry(destination).or_insert((shared, BTreeSet::new()));
        if !(hops.is_empty() || hops.contains(&route.nexthop) || (*all_shared && shared)) {
            return wrong(format!(
                "an earlier entry has the same destination and a different next hop; remove one, or set \
                 ecmpMode {ECMP} on both"
            ));
        }
        hops.insert(route.nexthop).then_some(Ok(route))
    })
}

fn route(index: usize, entry: &StaticRoute) -> Result<Route<'_>, String> {
    let source = match entry.policy.trim() {
        "" | "policyDst" => false,
        "policySrc" => true,
        other => return Err(format!("policy {other:?} is unknown; use policyDst or policySrc")),
    };
    if !matches!(&*entry.ecmp_mode, "" | ECMP) {
        return Err(format!("ecmpMode {:?} is unknown; use {ECMP} or leave it empty", entry.ecmp_mode));
    }
    let Some(prefix) = super::subnet::prefix(entry.cidr.trim()) else {
        return Err(format!("{:?} is neither a CIDR nor an address", entry.cidr.trim()));
    };
    let Ok(nexthop) = entry.next_hop_ip.trim().parse::<IpAddr>() else {
        return Err(format!("nextHopIP {:?} is not an IP address", entry.next_hop_ip));
    };
    if prefix.addr().is_ipv4() != nexthop.is_ipv4() {
        return Err("cidr and nextHopIP are of different families".to_owned());
    }
    Ok(Route { index, entry, source, prefix: prefix.trunc(), nexthop })
}

/// A valid entry of `policyRoutes`.
pub(crate) struct Policy<'a> {
    pub(crate) priority: i64,
    pub(crate) matching: Match,
    pub(crate) action: &'a str,
    pub(crate) nexthops: BTreeSet<IpAddr>,
}

/// One result per entry.
pub(crate) fn policies(spec: &VpcSpec) -> impl Iterator<Item = Result<Policy<'_>, Problem>> {
    let mut seen = BTreeSet::new();
    spec.policy_routes.iter().enumerate().map(move |(index, entry)| {
        let checked = policy(entry).and_then(|policy| {
            if seen.insert((policy.priority, policy.matching.to_string())) {
                Ok(policy)
            } else {
                Err("an earlier entry has the same priority and match; remove one".into())
            }
        });
        checked.map_err(|error| {
            let about = format!("priority {}, match {:?}", entry.priority, entry.r#match.trim());
            Problem::entry("policyRoutes", index, &about, error)
        })
    })
}

fn policy(entry: &PolicyRoute) -> Result<Policy<'_>, String> {
    let priority = super::priority(entry.priority)?;
    let matching = Match::parse(&entry.r#match).map_err(|error| error.to_string())?;
    let (action, mut nexthops) = (entry.action.trim(), BTreeSet::new());
    match action {
        "allow" | "drop" => {}
        "reroute" => {
            for part in list(&entry.next_hop_ip) {
                nexthops.insert(
                    part.parse::<IpAddr>().map_err(|_| format!("nextHopIP {part:?} is not an IP address"))?,
                );
            }
            let first = nexthops.first().ok_or("action reroute needs a nextHopIP")?;
            if nexthops.iter().any(|hop| hop.is_ipv4() != first.is_ipv4()) {
                return Err("the next hops mix IP families; use one entry per family".to_owned());
            }
        }
        other => return Err(format!("action {other:?} is unknown; use allow, drop or reroute")),
    }
    Ok(Policy { priority, matching, action, nexthops })
}

/// The addresses of the local router port of each entry of `vpcPeerings`.
pub(crate) fn peerings(name: &str, spec: &VpcSpec) -> impl Iterator<Item = Result<Vec<IpNet>, Problem>> {
    let mut seen = BTreeSet::new();
    spec.vpc_peerings.iter().enumerate().map(move |(index, entry)| {
        let checked = peering(name, entry).and_then(|nets| {
            if seen.insert(&entry.remote_vpc) {
                Ok(nets)
            } else {
                Err("an earlier entry has the same remoteVpc; remove one".into())
            }
        });
        checked.map_err(|error| Problem::entry("vpcPeerings", index, &entry.remote_vpc, error))
    })
}

fn peering(name: &str, entry: &VpcPeering) -> Result<Vec<IpNet>, String> {
    if entry.remote_vpc.is_empty() {
        return Err("remoteVpc is empty; set it to the name of a Vpc".to_owned());
    }
    if entry.remote_vpc == name {
        return Err("a Vpc cannot peer with itself; use another remoteVpc".to_owned());
    }
    let parse = |part: &str| {
        part.parse().map_err(|_| format!("localConnectIP {part:?} is not a CIDR such as 169.254.0.1/30"))
    };
    let nets: Vec<IpNet> = list(&entry.local_connect_ip).map(parse).collect::<Result<_, _>>()?;
    if nets.is_empty() {
        return Err("localConnectIP is empty; set one CIDR per IP family".to_owned());
    }
    Ok(nets)
}

pub(crate) fn bfd_addresses(port: &BfdPort) -> Result<DualIps, Problem> {
    match net::parse_dual_ips(&port.ip) {
        Ok(ips) if !ips.is_empty() => Ok(ips),
        Ok(_) => Err("bfdPort: ip is empty; set one address per IP family".to_owned().into()),
        Err(error) => Err(format!("bfdPort: ip: {error}; use one address per IP family").into()),
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty())
}
