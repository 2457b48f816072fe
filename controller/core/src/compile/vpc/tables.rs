//! The rows of one route table and address family, adapted to stock OVN.
//!
//! Kube-OVN patches OVN to try source routes last. Stock OVN ranks all routes by prefix length, so
//! a source route for a /24 would take its traffic away from a neighbouring /16. Such a route becomes
//! a policy of the lowest priority that leaves the other destinations alone.
//!
//! OVN drops a packet that has no route before it applies policies. Where policies need one, the
//! table gets a default route, and a policy drops what would only match that route.

use std::collections::BTreeMap;

use crds::net::subtract;
use ipnet::IpNet;
use ovsdb::Value;

use super::routes::Route;
use super::topology::{Kind, Topology};
use crate::compile::build::rows;
use crate::model::compiled::{Facts, RowKey, Table};

/// The lowest priority that works: OVN's own default flow has 0.
pub(super) const PRIORITY: i64 = 1;

pub(super) struct RouteTable<'a> {
    pub(super) router: &'a str,
    pub(super) name: &'a str,
    /// The family, as its default prefix.
    pub(super) all: IpNet,
    pub(super) topology: &'a Topology,
    pub(super) routes: Vec<&'a Route>,
}

impl RouteTable<'_> {
    /// The destinations that take precedence over source routes.
    fn destinations(&self) -> impl Iterator<Item = IpNet> {
        let routed = self.routes.iter().filter(|route| !route.source).map(|route| route.prefix);
        routed.chain(self.topology.nets()).filter(|net| self.all.contains(net) && *net != self.all)
    }

    /// A source route for this prefix would outrank one of them. Traffic within a subnet is not routed.
    pub(super) fn hides(&self, source: IpNet) -> bool {
        let own = |net: IpNet| net.contains(&source) && self.topology.nets().any(|own| own == net);
        let used = self.topology.ports.iter().any(|port| port.table == self.name);
        used && self.destinations().any(|net| net.prefix_len() < source.prefix_len() && !own(net))
    }

    /// Adds the routes. `rerouted`: other policies reroute traffic that may have no route.
    pub(super) fn rows(&self, rerouted: bool, facts: &mut Facts) {
        let mut sources: BTreeMap<IpNet, Vec<&Route>> = BTreeMap::new();
        for route in &self.routes {
            if route.source {
                sources.entry(route.prefix).or_default().push(route);
            } else {
                route.add(self.router, facts);
            }
        }
        let has_default = self.routes.iter().any(|route| !route.source && route.prefix == self.all);
        let hiding: Vec<&Vec<&Route>> =
            sources.values().filter(|group| self.hides(group[0].prefix)).collect();
        if hiding.is_empty() && (has_default || !rerouted) {
            return sources.values().flatten().for_each(|route| route.add(self.router, facts));
        }
        // Policies have no symmetric ECMP, so such next hops serve through the default route.
        let fallback =
            hiding.iter().find(|group| group[0].is_ecmp()).or(hiding.first()).filter(|_| !has_default);
        for (prefix, group) in &sources {
            let hops =
                |group: &[&Route]| group.iter().map(|route| route.nexthop.to_string()).collect::<Vec<_>>();
            let hides = self.hides(*prefix);
            let by_default =
                hides && group[0].is_ecmp() && fallback.is_some_and(|first| hops(first) == hops(group));
            // A route with BFD stays: a policy would use next hops that are down.
            let converted = hides && !by_default && group[0].bfd.is_none();
            if !converted && !by_default {
                group.iter().for_each(|route| route.add(self.router, facts));
            }
            let inner: Vec<IpNet> =
                sources.keys().filter(|net| *net != prefix && prefix.contains(*net)).copied().collect();
            let (action, hops) = if converted { ("reroute", hops(group)) } else { ("allow", Vec::new()) };
            self.policy(subtract(*prefix, &inner), action, hops, facts);
        }
        if !has_default {
            self.default_route(fallback.map(|group| group.as_slice()), facts);
            let routed: Vec<IpNet> = sources.keys().copied().collect();
            self.policy(subtract(self.all, &routed), "drop", Vec::new(), facts);
        }
    }

    /// Through the next hops of a source route, or else through any subnet's gateway.
    fn default_route(&self, like: Option<&[&Route]>, facts: &mut Facts) {
        for route in like.into_iter().flatten() {
            Route { source: false, prefix: self.all, text: self.all.to_string(), ..(*route).clone() }
                .add(self.router, facts);
        }
        let mut gateways = self.topology.ports.iter().flat_map(|port| match &port.kind {
            Kind::Subnet(gateways) if port.table == self.name => gateways.as_slice(),
            _ => &[],
        });
        if let Some(gateway) = gateways.find(|gateway| self.all.contains(*gateway)).filter(|_| like.is_none())
        {
            Route::to(self.name, self.all, *gateway).add(self.router, facts);
        }
    }

    /// A policy for traffic from these sources to where no specific route leads. The sources of all
    /// of them are disjoint, so they can share a priority.
    fn policy(&self, sources: Vec<IpNet>, action: &str, nexthops: Vec<String>, facts: &mut Facts) {
        let link_local = "fe80::/10".parse().ok();
        let destinations = subtract(self.all, &self.destinations().chain(link_local).collect::<Vec<_>>());
        let list = |nets: &[IpNet]| nets.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let ip = rows::ip_field(&self.all.addr());
        let matching =
            format!("{ip}.src == {{{}}} && {ip}.dst == {{{}}}", list(&sources), list(&destinations));
        let matching = self.topology.in_table(self.name, &matching);
        let Some(matching) = matching.filter(|_| !sources.is_empty() && !destinations.is_empty()) else {
            return;
        };
        let key = rows::policy_key(self.router, PRIORITY, &matching);
        rows::child(Table::Policy, &key, RowKey::new(Table::LogicalRouter, self.router), "policies")
            .whole("priority", Value::integer(PRIORITY))
            .whole("match", Value::string(matching))
            .whole("action", Value::string(action))
            .whole("nexthops", Value::strings(nexthops))
            .ids(&[])
            .add(facts);
    }
}
