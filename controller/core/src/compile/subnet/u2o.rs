//! `u2oInterconnection`: an underlay subnet's pods use the VPC's router as their next hop. It
//! routes to the VPC's subnets itself and hands everything else to the physical gateway.

use std::net::IpAddr;
use std::sync::Arc;

use crds::names;
use crds::net::{self, DualIps, Family};
use ipnet::IpNet;
use ovsdb::Value;

use super::super::{balancer, routes};
use super::{querier, topology};
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Keep, ObjectRef, RowKey, Table};
use crate::model::config::Config;
use crate::model::projected::{AllocationStatus, SharedUnit, SubnetView};

/// External ids of the router policies and address sets, as Kube-OVN writes them.
pub(crate) const POLICY: &str = "isU2ORoutePolicy";
pub(crate) const OVERLAY_CIDRS: &str = "isU2OOverlayCIDRs";
/// Name prefix of the route table that leads to a subnet's physical gateway.
const ROUTE_TABLE: &str = "weir_u2o_";

// Priorities of router policies.
const SAME_SUBNET: i64 = 30060;
const PHYSICAL_ONLY: i64 = 30050;
const TO_UNDERLAY: i64 = 29400;

/// The allocation of the subnet's router port.
pub(crate) fn allocation(view: &dyn View, name: &str, subnet: &SubnetView) -> AllocationStatus {
    if subnet.is_u2o() {
        view.lease(&names::u2o_interconnection(&subnet.spec.vpc, name))
    } else {
        AllocationStatus::None
    }
}

/// Service traffic of the subnet's pods goes to kube-proxy on their node.
pub(crate) fn uses_kube_proxy(config: &Config, name: &str, subnet: &SubnetView) -> bool {
    subnet.is_u2o()
        && *subnet.spec.vpc == *config.cluster_router
        && !balancer::enabled(config, name, &subnet.spec)
}

/// Adds the router port, its IP object and the status. Returns the error if there is no address.
pub(super) fn rows(
    view: &dyn View,
    object: &ObjectRef,
    subnet: &SubnetView,
    facts: &mut Facts,
) -> Option<String> {
    let (name, spec) = (&object.name, &subnet.spec);
    let status = |values: [&str; 3], facts: &mut Facts| {
        let fields = ["u2oInterconnectionIP", "u2oInterconnectionMAC", "u2oInterconnectionVPC"];
        let fields = fields.into_iter().zip(values).map(|(field, value)| (field.into(), value.into()));
        rows::kube(facts, object, &subnet.uid, Gate::Committed, Fields::Status(fields.collect()));
    };
    if !subnet.is_u2o() {
        status([""; 3], facts);
        return None;
    }
    rows::need(facts, SharedUnit::U2o(name.clone()));
    let allocation = match allocation(view, name, subnet) {
        AllocationStatus::Held(allocation) => allocation,
        other => {
            facts.keeps.extend([
                Keep::Row(RowKey::new(Table::LogicalSwitchPort, names::switch_port(name, &spec.vpc))),
                Keep::Row(RowKey::new(Table::LogicalRouterPort, names::router_port(&spec.vpc, name))),
            ]);
            let AllocationStatus::Refused(_, message) = other else { return None };
            return Some(format!("failed to allocate the u2oInterconnection IP: {message}"));
        }
    };
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    let table = own_table(view.config(), name, subnet);
    let addresses = DualIps { v4: allocation.v4, v6: allocation.v6 };
    topology::router_port(view, name, subnet, table.as_ref().unwrap_or(&spec.route_table), addresses, facts)
        .whole("mac", Value::string(allocation.mac.clone()))
        .whole("networks", Value::strings(addresses.with_prefix(&nets)))
        .add(facts);
    querier::ip_object(name, subnet, &allocation, facts);
    status([&allocation.joined(","), &allocation.mac, &spec.vpc], facts);
    None
}

/// Keeps the routing of a subnet whose spec has become invalid.
pub(super) fn keep(name: &Arc<str>, subnet: &SubnetView, facts: &mut Facts) {
    if subnet.spec.u2o_interconnection {
        facts.keeps.extend([
            Keep::Marked(Table::AddressSet, "subnet", name.clone()),
            Keep::Marked(Table::AddressSet, "vpc", subnet.spec.vpc.as_str().into()),
            Keep::Marked(Table::StaticRoute, "subnet", name.clone()),
            Keep::Marked(Table::PortGroup, "ls", name.clone()),
        ]);
    }
}

/// OVN needs a route before it applies policies, and a custom VPC may have none. A source route
/// would hide the VPC's larger subnets, so the subnet gets a table with a default route.
fn own_table(config: &Config, name: &str, subnet: &SubnetView) -> Option<String> {
    (*subnet.spec.vpc != *config.cluster_router && subnet.spec.route_table.is_empty())
        .then(|| format!("{ROUTE_TABLE}{name}"))
}

/// The router's policies for the subnet. They are a unit of their own because they depend on all nodes.
pub(crate) fn routing(view: &dyn View, name: &Arc<str>, facts: &mut Facts) {
    let Some(subnet) = view.subnet(name) else { return };
    let (config, spec, router) = (view.config(), &subnet.spec, &*subnet.spec.vpc);
    let ids = [("subnet", &**name), (POLICY, "true")];
    let nets = net::parse_dual_cidrs(&spec.cidr_block).unwrap_or_default();
    for (net, gateway) in nets.iter().zip(net::parse_dual_ips(&spec.gateway).unwrap_or_default().iter()) {
        let ip = rows::ip_field(&gateway);
        let (from, to) = (format!("{ip}.src == {net}"), format!("{ip}.dst == {net}"));
        if *router == *config.cluster_router {
            // Nodes reach the pods through the physical network, so replies take that way too.
            let set = identifier(&format!("{name}.u2o_exclude_ip.{ip}"));
            let addresses = node_ips(view).into_iter().filter(|node| node.is_ipv4() == gateway.is_ipv4());
            address_set(&set, addresses, &ids, facts);
            rows::policy(
                facts,
                router,
                rows::TO_SUBNET,
                &format!("{ip}.dst == ${set} && {from}"),
                Some(gateway),
                &ids,
            );
        }
        // OVN solicits an IPv6 next hop at the right multicast address only if some route has it.
        if gateway.is_ipv6() || own_table(config, name, &subnet).is_some() {
            let table = format!("{ROUTE_TABLE}{name}");
            let default = if gateway.is_ipv4() { "0.0.0.0/0" } else { "::/0" };
            routes::base(router, &table, "dst-ip", default, &gateway.to_string()).ids(&ids).add(facts);
        }
        let outbound = steering::outbound(view, router, Family::of(&gateway), &from);
        if spec.u2o_features.overlay_only_routing {
            let set = identifier(&format!("{router}.u2o_overlay_cidrs.{ip}"));
            let cidrs = overlay_cidrs(view, router)
                .into_iter()
                .filter(|net| net.addr().is_ipv4() == gateway.is_ipv4());
            address_set(&set, cidrs, &[("vpc", router), (OVERLAY_CIDRS, "true")], facts);
            rows::policy(facts, router, SAME_SUBNET, &format!("{from} && {to}"), None, &ids);
            rows::policy(facts, router, PHYSICAL_ONLY, &outbound, Some(gateway), &ids);
            rows::policy(facts, router, TO_UNDERLAY, &format!("{ip}.src == ${set} && {to}"), None, &ids);
        } else {
            rows::policy(facts, router, TO_UNDERLAY, &to, None, &ids);
            rows::policy(facts, router, rows::GATEWAY, &outbound, Some(gateway), &ids);
        }
    }
    if uses_kube_proxy(config, name, &subnet) {
        let priority = if spec.u2o_features.overlay_only_routing { SAME_SUBNET } else { TO_UNDERLAY };
        to_kube_proxy(view, name, priority, facts);
    }
}

fn to_kube_proxy(view: &dyn View, name: &str, priority: i64, facts: &mut Facts) {
    let router = &view.config().cluster_router;
    let services = crate::compile::lookup::services::cidrs(view);
    for node in view.node_names().iter() {
        let group = names::subnet_node_group(name, node);
        rows::root(Table::PortGroup, &group).ids(&[("lr", router), ("ls", name), ("u2o", "true")]).add(facts);
        let AllocationStatus::Held(join) = view.lease(&names::node_port(node)) else { continue };
        for cidr in &services {
            let Some(hop) = join.ips().find(|ip| ip.is_ipv4() == cidr.addr().is_ipv4()) else { continue };
            let ip = rows::ip_field(&hop);
            let matching = format!("{ip}.src == ${group}_{ip} && {ip}.dst == {cidr}");
            let ids = [("subnet", name), ("node", node), (POLICY, "true"), ("isU2ONoLBRoutePolicy", "true")];
            rows::policy(facts, router, priority, &matching, Some(hop), &ids);
        }
    }
}

/// OVN identifiers have no dashes and do not start with a digit.
fn identifier(name: &str) -> String {
    let prefix = if name.starts_with(|c: char| c.is_ascii_digit()) { "_" } else { "" };
    format!("{prefix}{}", names::dot_form(name))
}

fn address_set(
    name: &str,
    addresses: impl Iterator<Item = impl ToString>,
    ids: &[(&str, &str)],
    facts: &mut Facts,
) {
    let addresses = Value::strings(addresses.map(|address| address.to_string()));
    rows::root(Table::AddressSet, name).whole("addresses", addresses).ids(ids).add(facts);
}

fn node_ips(view: &dyn View) -> Vec<IpAddr> {
    let names = view.node_names();
    names
        .iter()
        .filter_map(|name| view.node(name))
        .flat_map(|node| DualIps { v4: node.ipv4, v6: node.ipv6 }.iter())
        .collect()
}

fn overlay_cidrs(view: &dyn View, vpc: &str) -> Vec<IpNet> {
    let names = view.vpc_subnets(vpc);
    let overlays = names
        .iter()
        .filter_map(|name| view.subnet(name))
        .filter(|subnet| subnet.spec.vlan.is_empty() && subnet.invalid.is_none());
    overlays
        .flat_map(|subnet| net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default().iter())
        .collect()
}
