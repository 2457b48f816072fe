//! Routes and policy rules.
//!
//! The main table leads outside. Packets that the nftables table marks, and those from the pod's address in the VPC,
//! use a second table that leads into the VPC, so that a source there needs no route of its own.
//!
//! With BGP, FRR adds to the main table. The pod's own sessions and tunnels then use a third, so that no learned route
//! can take them. Each [further external network](crate::networks) has a table too.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use anyhow::Result;
use host::netlink::{MAIN_TABLE, Netlink, Route, Rule, Scope};
use ipnet::IpNet;

use crate::files::Settings;
use crate::interfaces::Interfaces;
use crate::networks;
use crate::ruleset::TO_VPC;

const VPC_TABLE: u32 = 100;
/// Marks the agent's routes in the main table. The number is unassigned.
const PROTOCOL: u8 = 87;
const RULE_PRIORITY: u32 = 100;
const UNDERLAY_TABLE: u32 = 101;
/// Marks FRR's routes.
const BGP: u8 = 186;
/// FRR reads the first byte of a metric as the distance, so a learned default route wins over this one.
const FALLBACK_METRIC: u32 = 250 << 24;

/// The routes by table and destination.
fn wanted_routes(settings: &Settings, interfaces: &Interfaces, bgp: bool) -> BTreeMap<(u32, IpNet), Route> {
    let config = &settings.config;
    let (internal, external) = (interfaces.internal.index, interfaces.external.index);
    let mut routes = BTreeMap::new();
    // The first route to a destination wins.
    let mut add = |table, destination: IpNet, link, gateway: Option<IpAddr>| {
        let ipv6 = destination.addr().is_ipv6();
        let fallback = bgp && (table, link, destination.prefix_len()) == (MAIN_TABLE, external, 0);
        routes.entry((table, destination.trunc())).or_insert(Route {
            table,
            gateway,
            link: Some(link),
            onlink: gateway.is_some(),
            protocol: PROTOCOL,
            // As the kernel reports them.
            scope: if gateway.is_some() || ipv6 { Scope::Universe } else { Scope::Link },
            metric: if fallback { Some(FALLBACK_METRIC) } else { ipv6.then_some(1024) },
            ..Route::new(destination)
        });
    };
    let everything = |gateway: &IpAddr| Route::default_via(*gateway).destination;
    for table in [MAIN_TABLE].into_iter().chain(bgp.then_some(UNDERLAY_TABLE)) {
        for gateway in &config.external_gateways {
            add(table, everything(gateway), external, Some(*gateway));
        }
        let eips =
            config.eips.iter().filter(|eip| networks::position(&settings.networks, eip.addr()).is_none());
        let nets = eips.chain(&interfaces.external_addresses);
        for net in nets.filter(|net| (1..net.max_prefix_len()).contains(&net.prefix_len())) {
            add(table, *net, external, None);
        }
    }
    for ((network, link), table) in settings.networks.iter().zip(&interfaces.further).zip(networks::TABLES) {
        // A family without EIPs may be disabled on the link.
        let is_used = |ip: &IpAddr| ip.is_ipv4() || config.eips.iter().any(|eip| eip.addr().is_ipv6());
        for cidr in network.cidrs.iter().filter(|cidr| is_used(&cidr.addr())) {
            add(table, *cidr, link.index, None);
        }
        for gateway in network.gateways.iter().filter(|gateway| is_used(gateway)) {
            add(table, everything(gateway), link.index, Some(*gateway));
        }
    }
    for address in &interfaces.internal_addresses {
        add(VPC_TABLE, *address, internal, None);
    }
    for route in &config.routes {
        add(MAIN_TABLE, route.cidr, internal, Some(route.via));
        add(VPC_TABLE, route.cidr, internal, Some(route.via));
    }
    for gateway in &config.internal_gateways {
        add(VPC_TABLE, everything(gateway), internal, Some(*gateway));
    }
    // The kernel has routes to these.
    for address in interfaces.internal_addresses.iter().chain(&interfaces.external_addresses) {
        routes.remove(&(MAIN_TABLE, address.trunc()));
    }
    routes
}

fn wanted_rules(settings: &Settings, interfaces: &Interfaces, bgp: bool) -> Vec<Rule> {
    let from = |address: IpAddr, table| Rule {
        ipv6: address.is_ipv6(),
        priority: RULE_PRIORITY,
        source: Some(address.into()),
        destination: None,
        mark: None,
        mask: None,
        input: Some("lo".into()),
        table,
        protocol: PROTOCOL,
    };
    let mut rules = Vec::new();
    for own in interfaces.internal_addresses.iter().map(|net| from(net.addr(), VPC_TABLE)) {
        rules.push(Rule {
            mark: Some(TO_VPC),
            mask: Some(u32::MAX),
            source: None,
            input: None,
            ..own.clone()
        });
        rules.push(own);
    }
    let sources = [true, false].into_iter().filter(|_| bgp).filter_map(|ipv4| interfaces.source(ipv4));
    rules
        .extend(sources.map(|address| Rule { priority: RULE_PRIORITY + 1, ..from(address, UNDERLAY_TABLE) }));
    for (network, table) in settings.networks.iter().zip(networks::TABLES) {
        for cidr in &network.cidrs {
            let own = Rule { priority: RULE_PRIORITY + 1, source: Some(*cidr), ..from(cidr.addr(), table) };
            let marked =
                Rule { mark: Some(table), mask: Some(u32::MAX), source: None, input: None, ..own.clone() };
            rules.extend((!rules.contains(&marked)).then_some(marked));
            rules.push(own);
        }
    }
    rules
}

/// The next hops of the learned routes through a link.
pub(crate) async fn next_hops(netlink: &Netlink, link: u32) -> Result<BTreeSet<IpAddr>> {
    let mut hops = BTreeSet::new();
    for route in netlink.routes().await?.into_iter().filter(|route| route.protocol == BGP) {
        let paths = route.multipath.iter().map(|(gateway, index, _)| (*gateway, Some(*index)));
        let through = paths.chain([(route.gateway, route.link)]).filter(|(_, index)| *index == Some(link));
        hops.extend(through.filter_map(|(gateway, _)| Some(gateway?.to_canonical())).filter(IpAddr::is_ipv4));
    }
    Ok(hops)
}

/// A route that the kernel refuses does not hold up the others.
pub(crate) async fn reconcile(netlink: &Netlink, settings: &Settings, interfaces: &Interfaces) -> Result<()> {
    let mut outcome = Ok(());
    let bgp = settings.routing.as_ref().is_some_and(|routing| routing.peering.is_some());
    let is_own = |table| [VPC_TABLE, UNDERLAY_TABLE].contains(&table) || networks::TABLES.contains(&table);
    let wanted = wanted_routes(settings, interfaces, bgp);
    let mut found = netlink.routes().await?;
    found.retain(|route| route.table == MAIN_TABLE || is_own(route.table));
    found.retain(|route| !(bgp && route.protocol == BGP));
    found.sort();
    for route in wanted.values().filter(|route| found.binary_search(route).is_err()) {
        let result = netlink.replace_route(route).await;
        if result.is_ok() {
            tracing::info!("set the route to {} in table {}", route.destination, route.table);
        }
        outcome = outcome.and(result);
    }
    for route in &found {
        let unwanted = match wanted.get(&(route.table, route.destination)) {
            // With the same metric, it has been replaced.
            Some(wanted) => route.metric != wanted.metric,
            None => route.table != MAIN_TABLE || [PROTOCOL, BGP].contains(&route.protocol),
        };
        if unwanted {
            outcome = outcome.and(netlink.delete_route(route).await);
            tracing::info!("removed a route to {} from table {}", route.destination, route.table);
        }
    }
    let (wanted, found) = (wanted_rules(settings, interfaces, bgp), netlink.rules().await?);
    for rule in found.iter().filter(|rule| is_own(rule.table) && !wanted.contains(rule)) {
        netlink.delete_rule(rule).await?;
    }
    for rule in wanted.iter().filter(|rule| !found.contains(rule)) {
        netlink.add_rule(rule).await?;
    }
    Ok(outcome?)
}
