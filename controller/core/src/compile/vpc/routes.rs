//! Static routes of a router: those of the spec, those for `enableBfd`, and in the default VPC the
//! default routes to the gateway of the join subnet.
//!
//! Stock OVN ranks all routes by prefix length. Where that would give another result, Weir writes a router policy of
//! priority 1 instead of the route. OVN needs some route before it applies policies, so a custom VPC without a default
//! route then gets one, with a policy that drops what has no other route. The same makes `reroute` policies work
//! without a static route.
//!
//! Kube-OVN gives each subnet of a custom VPC a source route to its own gateway. Weir creates none, because stock OVN
//! would prefer it to the default route. It keeps an existing one only in a route table that has no other routes, and
//! only if it hides no subnet.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crds::{VpcSpec, net};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use ovsdb::Value;

use super::external::Outcome;
use super::tables::RouteTable;
use super::topology::{Kind, Port, Topology};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{self, Column, Facts, Keep, RowKey, Table};
use crate::model::links::Link;
use crate::model::validate;
use crate::model::validate::vpc::ECMP;

#[derive(Clone)]
pub(super) struct Route {
    pub(super) table: String,
    /// It matches the source address.
    pub(super) source: bool,
    pub(super) prefix: IpNet,
    /// The prefix as the spec and the row spell it.
    pub(super) text: String,
    pub(super) nexthop: IpAddr,
    pub(super) symmetric: bool,
    /// The reference to its BFD session.
    pub(super) bfd: Option<Column>,
}

impl Route {
    /// A plain destination route.
    pub(super) fn to(table: &str, prefix: IpNet, nexthop: IpAddr) -> Self {
        let (table, text) = (table.to_owned(), prefix.to_string());
        Self { table, source: false, prefix, text, nexthop, symmetric: false, bfd: None }
    }

    pub(super) fn is_ecmp(&self) -> bool {
        self.symmetric || self.bfd.is_some()
    }

    pub(super) fn add(&self, router: &str, facts: &mut Facts) {
        let policy = if self.source { "src-ip" } else { "dst-ip" };
        let options = if self.symmetric {
            Column::keys([(ECMP, "true")])
        } else {
            Column::map_without([] as [(&str, &str); 0], &[ECMP])
        };
        let mut row = base(router, &self.table, policy, &self.text, &self.nexthop.to_string())
            .ids(&[])
            .column("options", options);
        if let Some(bfd) = &self.bfd {
            row = row.column("bfd", bfd.clone());
        }
        row.add(facts);
    }
}

/// The router's routes. Entries whose next hop OVN cannot reach are added to `inert`.
pub(super) fn collect(
    spec: &VpcSpec,
    (topology, external): (&Topology, &Outcome),
    inert: &mut Vec<String>,
) -> Vec<Route> {
    let mut routes = external.routes.clone();
    for valid in validate::vpc::routes(spec).flatten() {
        let validate::vpc::Route { index, entry, source, prefix, nexthop } = valid;
        // With BFD, egress must go through a live node, not directly to the external gateway.
        if external.bfd && !source && prefix.prefix_len() == 0 && external.gateways.contains(&nexthop) {
            continue;
        }
        inert.extend(topology.unreachable(nexthop).map(|why| format!("staticRoutes[{index}]: {why}")));
        let text = entry.cidr.trim().to_owned();
        routes.push(Route {
            source,
            symmetric: entry.ecmp_mode == ECMP,
            bfd: entry
                .bfd_id
                .parse::<ovsdb::Uuid>()
                .ok()
                .map(|bfd| Column::Initial(Value::optional(Some(bfd)))),
            text,
            ..Route::to(&entry.route_table, prefix, nexthop)
        });
    }
    routes
}

/// Adds the routes, table by table.
pub(super) fn rows(
    view: &dyn View,
    (router, spec): (&str, &VpcSpec),
    topology: &Topology,
    routes: &[Route],
    facts: &mut Facts,
) {
    let default_vpc = *router == *view.config().cluster_router;
    let defaults = if default_vpc { default_routes(view, routes, facts) } else { Vec::new() };
    let reroutes: Vec<IpAddr> =
        validate::vpc::policies(spec).flatten().flat_map(|policy| policy.nexthops).collect();
    let gateways = [compiled::Kind::VpcEgressGateway, compiled::Kind::VpcNatGateway];
    let steered = !default_vpc
        && gateways
            .iter()
            .any(|kind| view.stores().linked_objects(*kind, Link::Vpc(router.into())).next().is_some());
    let tables =
        routes.iter().map(|route| &*route.table).chain(topology.ports.iter().map(|port| &*port.table));
    for name in tables.chain([""]).collect::<BTreeSet<&str>>() {
        for all in [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())] {
            let own = routes
                .iter()
                .chain(&defaults)
                .filter(|route| route.table == name && all.contains(&route.prefix));
            let table = RouteTable { router, name, all, topology, routes: own.collect() };
            let outside = spec.enable_external || !spec.extra_external_subnets.is_empty();
            let inherits = !default_vpc && !outside && routes.iter().all(|route| route.table != name);
            let replaces = inherits && !keep_inherited(&table, facts);
            // In the main table, an underlay subnet has a default route of its own.
            let underlay =
                |port: &Port| port.u2o && port.table == name && port.nets.iter().any(|net| all.contains(net));
            let underlay = !name.is_empty() && topology.ports.iter().any(underlay);
            let rerouted = !default_vpc && (underlay || reroutes.iter().any(|hop| all.contains(hop)));
            table.rows(
                replaces || rerouted || (steered && topology.nets().any(|net| all.contains(&net))),
                facts,
            );
        }
    }
}

/// Kube-OVN gives each subnet of a custom VPC a source route to its own gateway, which lets packets
/// reach the policies of egress gateways. Weir creates none, but keeps them in a table that has no
/// other routes. Returns `false` if one of them would hide a subnet, and so can't be kept.
fn keep_inherited(table: &RouteTable<'_>, facts: &mut Facts) -> bool {
    let mut all = true;
    for port in table.topology.ports.iter().filter(|port| port.table == table.name) {
        let Kind::Subnet(gateways) = &port.kind else { continue };
        for (net, gateway) in port.nets.iter().zip(gateways).filter(|(net, _)| table.all.contains(*net)) {
            let key =
                rows::route_key(table.router, table.name, "src-ip", &net.to_string(), &gateway.to_string());
            let keep = Keep::Row(RowKey::new(Table::StaticRoute, key));
            let hides = table.hides(*net);
            facts.keeps.extend((!hides).then_some(keep));
            all &= !hides;
        }
    }
    all
}

/// Default routes to the join subnet's gateway, which send egress to the nodes. They go into the main table
/// and every table in the spec, unless the spec has its own default route there.
fn default_routes(view: &dyn View, routes: &[Route], facts: &mut Facts) -> Vec<Route> {
    let join =
        view.subnet(&view.config().node_switch).filter(|join| join.invalid.is_none() && join.supported);
    let Some(join) = join else {
        facts.keeps.push(Keep::Marked(Table::StaticRoute, "vendor", crds::keys::VENDOR.into()));
        return Vec::new();
    };
    let mut defaults = Vec::new();
    for table in routes.iter().map(|route| &*route.table).chain([""]).collect::<BTreeSet<&str>>() {
        for gateway in net::parse_dual_ips(join.gateway()).unwrap_or_default().iter() {
            let all =
                if gateway.is_ipv4() { IpNet::V4(Ipv4Net::default()) } else { Ipv6Net::default().into() };
            if !routes.iter().any(|route| !route.source && route.table == table && route.prefix == all) {
                defaults.push(Route::to(table, all, gateway));
            }
        }
    }
    defaults
}

pub(crate) fn base(
    router: &str,
    table: &str,
    policy: &'static str,
    prefix: &str,
    nexthop: &str,
) -> rows::RowBuilder {
    let key = rows::route_key(router, table, policy, prefix, nexthop);
    rows::child(Table::StaticRoute, &key, RowKey::new(Table::LogicalRouter, router), "static_routes")
        .whole("ip_prefix", Value::string(prefix))
        .whole("nexthop", Value::string(nexthop))
        .whole("policy", Value::optional(Some(policy)))
        .whole("route_table", Value::string(table))
}
