//! Routes and policy rules.
//!
//! The main table leads outside. Packets that the nftables table marks, and those from the pod's address in the VPC,
//! use a second table that leads into the VPC, so that a source there needs no route of its own.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::Result;
use crds::gateway::Config;
use host::netlink::{MAIN_TABLE, Netlink, Route, Rule, Scope};
use ipnet::IpNet;

use crate::interfaces::Interfaces;
use crate::ruleset::TO_VPC;

const VPC_TABLE: u32 = 100;
/// Marks the agent's routes in the main table. The number is unassigned.
const PROTOCOL: u8 = 87;
const RULE_PRIORITY: u32 = 100;

/// The routes by table and destination.
fn wanted_routes(config: &Config, interfaces: &Interfaces) -> BTreeMap<(u32, IpNet), Route> {
    let (internal, external) = (interfaces.internal.index, interfaces.external.index);
    let mut routes = BTreeMap::new();
    // The first route to a destination wins.
    let mut add = |table, destination: IpNet, link, gateway: Option<IpAddr>| {
        let ipv6 = destination.addr().is_ipv6();
        routes.entry((table, destination.trunc())).or_insert(Route {
            table,
            gateway,
            link: Some(link),
            onlink: gateway.is_some(),
            protocol: PROTOCOL,
            // As the kernel reports them.
            scope: if gateway.is_some() || ipv6 { Scope::Universe } else { Scope::Link },
            metric: ipv6.then_some(1024),
            ..Route::new(destination)
        });
    };
    let everything = |gateway: &IpAddr| Route::default_via(*gateway).destination;
    for gateway in &config.external_gateways {
        add(MAIN_TABLE, everything(gateway), external, Some(*gateway));
    }
    for eip in config.eips.iter().filter(|eip| (1..eip.max_prefix_len()).contains(&eip.prefix_len())) {
        add(MAIN_TABLE, *eip, external, None);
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

fn wanted_rules(interfaces: &Interfaces) -> Vec<Rule> {
    let mut rules = Vec::new();
    for address in interfaces.internal_addresses.iter().map(IpNet::addr) {
        let any = Rule {
            ipv6: address.is_ipv6(),
            priority: RULE_PRIORITY,
            source: None,
            destination: None,
            mark: None,
            mask: None,
            input: None,
            table: VPC_TABLE,
            protocol: PROTOCOL,
        };
        rules.push(Rule { mark: Some(TO_VPC), mask: Some(u32::MAX), ..any.clone() });
        rules.push(Rule { source: Some(address.into()), input: Some("lo".into()), ..any });
    }
    rules
}

/// A route that the kernel refuses does not hold up the others.
pub(crate) async fn reconcile(netlink: &Netlink, config: &Config, interfaces: &Interfaces) -> Result<()> {
    let mut outcome = Ok(());
    let wanted = wanted_routes(config, interfaces);
    let mut found = netlink.routes().await?;
    found.retain(|route| [MAIN_TABLE, VPC_TABLE].contains(&route.table));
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
            None => route.table == VPC_TABLE || route.protocol == PROTOCOL,
        };
        if unwanted {
            outcome = outcome.and(netlink.delete_route(route).await);
            tracing::info!("removed a route to {} from table {}", route.destination, route.table);
        }
    }
    let (wanted, found) = (wanted_rules(interfaces), netlink.rules().await?);
    for rule in found.iter().filter(|rule| rule.table == VPC_TABLE && !wanted.contains(rule)) {
        netlink.delete_rule(rule).await?;
    }
    for rule in wanted.iter().filter(|rule| !found.contains(rule)) {
        netlink.add_rule(rule).await?;
    }
    Ok(outcome?)
}
