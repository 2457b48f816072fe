//! Claims: which northbound rows Weir may delete.
//!
//! Every row gets a natural key, so that Kube-OVN's rows are adopted instead of duplicated. A row is claimed
//! if it belongs to a class of rows that Weir manages, and only a claimed row that no unit wants is deleted.
//! Other rows stay, whatever their external_ids, so rows of unsupported features and rows added by hand to
//! Weir's routers and switches are safe.
//!
//! Classes are as narrow as possible: they check the vendor id, that names agree with external_ids, the
//! parent row, and the exact form of matches.
//!
//! # What a takeover from Kube-OVN changes
//!
//! - `NB_Global`: Sets `external_ids` `kube-ovn-version` and `weir-epoch`, and the option
//!   `northd-backoff-interval-ms`.
//! - The external switch and its ports, if a Subnet has that name: Adds `external_ids:weir-owner`.
//! - Pods' ports: Turns on port security, except for the pods that are exempt.
//! - Ports of secondary networks and Vips: Adds `external_ids` `provider` and `vip`. A stale secondary port without a
//!   pod stays.
//! - Distributed subnets: Replaces the port group and router policies of each subnet and node by those of the node.
//!   The nodes' flows stay the same.
//! - Subnets with `natOutgoing`: Adds a `QoS` row that marks UDP replies.
//! - Nodes: Adds a `Chassis_Template_Var` row for each.
//! - Dual-stack Vips: Adds a second virtual port.
//! - Source routes from a custom VPC's subnets to their own gateways: Usually removed.
//! - Subnets with `u2oInterconnection`: Removes the source route and unused address sets. In a custom VPC, a subnet
//!   without `routeTable` gets the table `weir_u2o_SUBNET`.
//! - VPC load balancers: Creates missing ones; sets `options:reject`; clears `options:ct_flush`, since the daemons
//!   move UDP flows; removes VIPs of no Service; adds address sets and switch ACLs for ClusterIPs.
//! - NetworkPolicies: Replaces address sets and allow ACLs; port groups and drop ACLs stay.
//! - SecurityGroups: Replaces allow ACLs; port groups and address sets stay.
//! - SwitchLBRules and RouterLBRules: Moves their VIPs and health checks to load balancers of their own. Kube-OVN's
//!   Vips for health checks, named after subnets, can be deleted.
//! - NAT rules: Adds `external_ids:weir-owner`. Removes the source routes of the default VPC's NAT addresses, which
//!   policies replace.
//! - Centralized subnets with ECMP: Replaces the policy with one for each node. Open connections to the outside may
//!   break once.
//! - Subnets with `acls`, and private underlay subnets: Adds ACLs that leave packets between pods to the pods' own
//!   ports.
//! - NAT and egress gateways: Replaces their policies and removes their BFD sessions.
//!
//! Pods, Nodes, Namespaces and IP objects are not written, except for labels and annotations on gateway pods and
//! rerouted addresses. Services get the annotation `ovn.kubernetes.io/vpc`, and other objects get conditions and
//! status.
//!
//! Without Services, NetworkPolicies and underlay subnets, every node's flows stay identical apart from those source
//! routes, policies and ACLs, port security, and the meters on packets to ovn-controller. With them, flows change, but addresses,
//! MACs and VLAN tags do not.

use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, names};
use ipnet::IpNet;
use ovsdb::{Atom, Row, Value};

use crate::compile::build::rows::{self, policy_key, route_key};
use crate::compile::external::bandwidth;
use crate::compile::{bfd, querier, u2o, vip};
use crate::model::compiled::{RowKey, SECURITY_GROUP, Table};
use crate::model::config::Config;

mod isolation;
mod policies;
mod services;
mod tenants;
#[cfg(test)]
mod tests;

pub(crate) use policies::is_policy_group;
pub(crate) use services::entry;

/// The parent of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder<'a> {
    /// Its table.
    pub(crate) table: Table,
    /// Its name.
    pub(crate) name: &'a str,
}

/// The identity of a row across databases, see [`Table`]. `None` for a static route or policy without a
/// router, or DHCP options without a switch.
pub(crate) fn natural_key(table: Table, row: &Row, holder: Option<Holder<'_>>) -> Option<Arc<str>> {
    let parent = holder.map(|holder| holder.name);
    let text = |column: &str| row.str(column).unwrap_or_default();
    Some(match table {
        Table::NbGlobal => ".".into(),
        Table::StaticRoute => {
            let policy = Some(text("policy")).filter(|policy| !policy.is_empty()).unwrap_or("dst-ip");
            route_key(parent?, text("route_table"), policy, text("ip_prefix"), text("nexthop")).into()
        }
        Table::Policy => policy_key(parent?, row.i64("priority")?, text("match")).into(),
        Table::Acl => {
            let holder = holder?;
            let tier = row.i64("tier").unwrap_or_default();
            let (direction, priority) = (text("direction"), row.i64("priority")?);
            rows::acl_key(holder.table, holder.name, direction, tier, priority, text("match")).into()
        }
        Table::DhcpOptions => {
            let mark = |key: &str| row.map_get("external_ids", key);
            rows::dhcp_key(mark("ls")?, mark("protocol")?, mark("port").unwrap_or_default()).into()
        }
        Table::HaChassis => rows::ha_chassis_key(parent?, row.str("chassis_name")?).into(),
        Table::Bfd => rows::bfd_key(row.str("logical_port")?, row.str("dst_ip")?).into(),
        Table::ChassisTemplateVar => row.str("chassis")?.into(),
        Table::Qos => bandwidth::key(parent?, text("direction"), row.i64("priority")?, text("match")).into(),
        Table::MeterBand => parent?.into(),
        Table::Nat => rows::nat_key(parent?, text("type"), text("external_ip"), text("logical_ip")).into(),
        Table::HealthCheck => format!("{}|{}", parent?, text("vip")).into(),
        _ => match row.get("name")? {
            // Share the replica's string, since there is one per port.
            Value::Atom(Atom::String(name)) if !name.is_empty() => name.clone(),
            _ => return None,
        },
    })
}

/// Whether the row belongs to a managed class, and is therefore deleted when no unit wants it.
pub(crate) fn claim(config: &Config, table: Table, row: &Row, holder: Option<Holder<'_>>) -> bool {
    let row = TaggedRow(row);
    let parent = holder.map(|holder| holder.name);
    if tenants::claim(table, &row, parent)
        || isolation::claim(table, &row, parent)
        || policies::admin(table, &row, parent)
    {
        return true;
    }
    match table {
        Table::NbGlobal | Table::Nat | Table::HealthCheck | Table::Qos => false,
        Table::LogicalRouter => row.vendor(),
        Table::LogicalSwitch => row.vendor() && (is_switch(config, row.name()) || row.external()),
        Table::LogicalRouterPort => router_port(config, &row, parent),
        Table::LogicalSwitchPort => switch_port(config, &row, parent),
        Table::PortGroup => port_group(&row) || row.u2o() || is_policy_group(row.0),
        Table::AddressSet => {
            pool_set(&row)
                || nodes_set(&row)
                || is_for_previous_pods(&row)
                || row.u2o()
                || policies::address_set(&row)
                || services::address_set(&row)
        }
        Table::LoadBalancer => services::load_balancer(config, &row),
        Table::ChassisTemplateVar => services::marked(&row),
        Table::Meter => policies::meter(row.name()),
        Table::MeterBand => parent.is_some_and(policies::meter),
        Table::StaticRoute => row.u2o() || (row.vendor() && row.only(&["vendor", "weir-route"])),
        Table::Policy => row.u2o() || is_for_previous_pods(&row) || policy(config, &row, parent),
        Table::Acl => holder.is_some_and(|holder| acl(&row, holder) || policies::acl(&row, holder)),
        Table::DhcpOptions => dhcp_options(&row),
        Table::HaChassisGroup => {
            row.vendor()
                && row.name().starts_with("bfd@")
                && row.is("lrp", row.name())
                && row.only(&["vendor", "lrp"])
        }
        // Kube-OVN sets no external_ids on these: see `governor`.
        Table::GatewayChassis | Table::Bfd => false,
        Table::HaChassis => parent.is_some_and(|group| {
            row.vendor()
                && group.starts_with("bfd@")
                && row.is("group", group)
                && row.only(&["vendor", "group"])
        }),
    }
}

/// Whether a claimed row depends only on kinds that the controller waits for: pods, nodes, Subnets and policies.
pub(crate) fn of_required_kind(key: &RowKey, row: &Row) -> bool {
    let tagged = TaggedRow(row);
    match key.table {
        Table::LogicalSwitchPort => {
            tagged.id(vip::MARK).is_none() && (tagged.id("pod").is_some() || key.key.starts_with("node-"))
        }
        // Load balancer rules need the ACLs of the first tier too.
        Table::Acl => {
            row.i64("tier") != Some(0)
                && !tagged.id("parent").is_some_and(|group| group.starts_with(SECURITY_GROUP))
        }
        Table::PortGroup => !tenants::claim(key.table, &tagged, None),
        _ => false,
    }
}

/// For a row that Kube-OVN leaves without external_ids, the row that decides whether Weir manages it. This
/// covers the gateway chassis and BFD sessions of a router port with a desired gateway (sessions of other
/// ports belong to other features), and the plain ports of an external network's switch, which belong to
/// OvnEips.
pub(crate) fn governor(table: Table, row: &Row, holder: Option<Holder<'_>>) -> Option<Governor> {
    let row = TaggedRow(row);
    match table {
        Table::GatewayChassis => {
            let port = holder?.name;
            let managed = row.name() == rows::gateway_chassis_key(port, row.text("chassis_name"));
            (managed && row.only(&[])).then(|| Governor::Gateways(port.into()))
        }
        // Kube-OVN records the demoted gateway there.
        Table::Bfd => row
            .only(&["vendor", "gateway_chassis"])
            .then(|| Governor::Gateways(row.text("logical_port").into())),
        Table::LogicalSwitchPort => {
            let switch = holder?.name;
            let managed = row.vendor() && row.is("ls", switch) && row.only(&["vendor", "ls"]);
            (managed && row.text("type").is_empty()).then(|| Governor::External(switch.into()))
        }
        _ => None,
    }
}

/// The condition under which Weir manages a row without external_ids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Governor {
    /// This router port has desired gateway chassis.
    Gateways(Arc<str>),
    /// This switch is an external network.
    External(Arc<str>),
}

/// A row with accessors for its name and external_ids.
struct TaggedRow<'a>(&'a Row);

impl TaggedRow<'_> {
    fn text(&self, column: &str) -> &str {
        self.0.str(column).unwrap_or_default()
    }
    fn name(&self) -> &str {
        self.text("name")
    }
    fn id(&self, key: &str) -> Option<&str> {
        self.0.map_get("external_ids", key)
    }
    fn is(&self, key: &str, value: &str) -> bool {
        self.id(key) == Some(value)
    }
    fn vendor(&self) -> bool {
        self.is("vendor", keys::VENDOR)
    }
    /// Tagged by Weir because Kube-OVN's row would look the same.
    fn external(&self) -> bool {
        let (mark, value) = rows::EXTERNAL_OWNER;
        self.is(mark, value)
    }
    /// Part of the routing of a subnet with `u2oInterconnection`.
    fn u2o(&self) -> bool {
        let of = |owner, mark| self.id(owner).is_some() && self.is(mark, "true");
        self.vendor()
            && (of("subnet", u2o::POLICY)
                || of("vpc", u2o::OVERLAY_CIDRS)
                || (of("ls", "u2o") && of("lr", "u2o")))
    }
    /// Besides vendor and subnet, every external id is a gateway node and its address.
    fn gateways(&self) -> bool {
        let marks = self.0.get("external_ids").into_iter().flat_map(ovsdb::Value::map_strings);
        let mut others = marks.filter(|(key, _)| !matches!(*key, "vendor" | "subnet")).peekable();
        others.peek().is_some() && others.all(|(_, value)| value.parse::<IpAddr>().is_ok())
    }
    /// Whether all external_ids are among `known`. Any other id means that the row has another owner.
    fn only(&self, known: &[&str]) -> bool {
        let marks = self.0.get("external_ids");
        marks.is_none_or(|marks| marks.map_strings().all(|(key, _)| known.contains(&key)))
    }
}

/// Excludes the switches that have no Subnet: those of the external gateway and of interconnection.
fn is_switch(config: &Config, name: &str) -> bool {
    name != &*config.external_gateway_switch && takes_pods(name)
}

/// The switch of the external gateway can also be an underlay subnet with pods.
fn takes_pods(switch: &str) -> bool {
    !matches!(switch, "ts" | "ovn-external")
}

/// ACLs of a switch: private subnet ACLs and `spec.acls`. Older Kube-OVN versions did not set the vendor id.
fn acl(row: &TaggedRow<'_>, holder: Holder<'_>) -> bool {
    holder.table == Table::LogicalSwitch
        && takes_pods(holder.name)
        && row.is("parent", holder.name)
        && row.id("subnet").is_none_or(|subnet| subnet == holder.name)
        && row.only(&["vendor", "parent", "subnet"])
}

/// The options of a subnet, and per-port options only if Weir wrote them.
fn dhcp_options(row: &TaggedRow<'_>) -> bool {
    let (mark, value) = rows::POD_OWNER;
    row.vendor()
        && row.id("ls").is_some_and(takes_pods)
        && matches!(row.id("protocol"), Some("IPv4" | "IPv6"))
        && row.only(&["vendor", "ls", "protocol", "port", mark])
        && (row.id("port").is_none() || row.is(mark, value))
}

/// Ports to switches and peers, the BFD port, and ports in external networks, which have gateway chassis. The
/// default VPC's port on the external gateway switch may come from Kube-OVN's ConfigMap, so it is claimed
/// only with Weir's external id.
fn router_port(config: &Config, row: &TaggedRow<'_>, parent: Option<&str>) -> bool {
    let Some(router) = parent else { return false };
    let empty = |column: &str| row.0.get(column).is_none_or(|value| value.set_uuids().next().is_none());
    if row.vendor() && row.is("lr", router) && row.name() == bfd::name(router) {
        return row.0.map_get("options", "bfd-only") == Some("true") && row.only(&["vendor", "lr"]);
    }
    let other = row.name().strip_prefix(router).and_then(|rest| rest.strip_prefix('-'));
    let named = row.vendor() && row.is("lr", router) && empty("ha_chassis_group");
    let Some(other) = other.filter(|other| named && !other.is_empty()) else { return false };
    if row.external() {
        return row.only(&["vendor", "lr", rows::EXTERNAL_OWNER.0]);
    }
    let configured = router == &*config.cluster_router && other == &*config.external_gateway_switch;
    row.only(&["vendor", "lr"]) && (empty("gateway_chassis") || !configured)
}

fn switch_port(config: &Config, row: &TaggedRow<'_>, parent: Option<&str>) -> bool {
    // Vip ports have their own external id, on any switch.
    if let Some(vip) = row.id(vip::MARK) {
        let name = row.name();
        return row.vendor() && (name == vip || name == format!("{vip}.v6") || row.id("pod").is_some());
    }
    let Some(switch) = parent.filter(|switch| row.vendor() && row.is("ls", switch)) else { return false };
    let of_pods = takes_pods(switch) && matches!(row.text("type"), "" | "virtual") && !row.external();
    if !is_switch(config, switch) && !of_pods {
        // On the external gateway switch, claim only ports of custom VPCs and ports tagged by Weir.
        let known = row.external()
            && row.only(&["vendor", "ls", "ipv4_network", "ipv6_network", rows::EXTERNAL_OWNER.0]);
        let port = to_router(row, switch).is_some_and(|router| router != &*config.cluster_router);
        return known || (port && switch == &*config.external_gateway_switch && row.only(&["vendor", "ls"]));
    }
    match row.text("type") {
        "router" => to_router(row, switch).is_some(),
        "localnet" => row.name() == names::localnet_port(switch),
        "" => match row.id("pod") {
            // An attachment is claimed only if it is tagged: one that Kube-OVN left behind looks like one
            // whose network Weir cannot see.
            Some(pod) if querier::is_port(switch, row.name(), pod) => row.only(&["vendor", "ls", "pod"]),
            Some(pod) => pod.split_once('/').is_some_and(|(namespace, pod)| {
                let provider = row.id("provider").unwrap_or(keys::DEFAULT_PROVIDER);
                row.name() == names::pod_port(pod, namespace, provider)
            }),
            None => {
                let node = row.name().strip_prefix("node-").is_some_and(|node| !node.is_empty());
                node && switch == &*config.node_switch && row.only(&["vendor", "ls"])
            }
        },
        "virtual" => {
            let address = row.name().strip_prefix(switch).and_then(|rest| rest.strip_prefix("-vip-"));
            address.is_some_and(|ip| ip.parse::<IpAddr>().is_ok()) && row.only(&["vendor", "ls"])
        }
        _ => false,
    }
}

/// The router that a switch port leads to, if the port has the conventional name.
fn to_router<'a>(row: &TaggedRow<'a>, switch: &str) -> Option<&'a str> {
    let name = row.0.str("name").filter(|_| row.text("type") == "router")?;
    let router = name.strip_prefix(switch)?.strip_prefix('-')?;
    (row.0.map_get("options", "router-port") == Some(&*names::router_port(router, switch))).then_some(router)
}

/// Groups of a subnet's pods on a node, and of all pods on a node.
fn port_group(row: &TaggedRow<'_>) -> bool {
    let (Some(node), Some(np)) = (row.id("node"), row.id("np")) else { return false };
    match row.id("subnet") {
        Some(subnet) => {
            row.vendor()
                && np == format!("{subnet}/{node}")
                && row.name() == names::subnet_node_group(subnet, node)
                && row.only(&["vendor", "subnet", "node", "np"])
        }
        None => {
            np == format!("node/{node}")
                && row.name() == names::node_group(node)
                && row.only(&["vendor", "node", "np"])
        }
    }
}

/// The address set of an IPPool.
fn pool_set(row: &TaggedRow<'_>) -> bool {
    row.id("ippool").is_some_and(|pool| names::dot_form(pool) == row.name())
        && row.only(&["vendor", "ippool"])
}

/// The address set of node addresses, for private subnets.
fn nodes_set(row: &TaggedRow<'_>) -> bool {
    row.vendor() && row.only(&["vendor"]) && [true, false].iter().any(|v4| row.name() == rows::nodes_set(*v4))
}

/// An address set or router policy for the pods of the plugin from which the cluster is switching.
fn is_for_previous_pods(row: &TaggedRow<'_>) -> bool {
    row.vendor() && row.id(crate::compile::previous_plugin::MARK).is_some()
}

/// The kinds of router policies that Weir creates.
fn policy(config: &Config, row: &TaggedRow<'_>, parent: Option<&str>) -> bool {
    if parent.is_none() || !row.vendor() {
        return false;
    }
    let matching = row.text("match");
    let (field, operand) = matching.split_once(' ').unwrap_or((matching, ""));
    let action = row.text("action");
    let priority = row.0.i64("priority");
    // Policies from a Vpc's spec have only the vendor id. Interconnection policies have an origin, which may
    // be missing.
    if row.only(&["vendor"]) {
        return !(priority == Some(rows::INTERCONNECTION) && action == "allow" && to_net(field, operand));
    }
    match priority {
        Some(rows::TO_SUBNET) => {
            let managed = row.id("subnet").is_some();
            managed && row.only(&["vendor", "subnet"]) && action == "allow" && to_net(field, operand)
        }
        Some(rows::TO_NODE) => {
            let managed = row.id("node").is_some() && row.id("address-family").is_some();
            if row.is(rows::LOCAL_DNS, "true") {
                let cache = matching.rsplit_once(" == ").and_then(|(_, ip)| ip.parse::<IpAddr>().ok());
                let form = row.id("node").zip(cache).is_some_and(|(node, cache)| {
                    matching == rows::local_dns_match(&names::node_group(node), &cache)
                });
                return managed
                    && form
                    && action == "reroute"
                    && parent == Some(&*config.cluster_router)
                    && row.only(&["vendor", "node", "address-family", rows::LOCAL_DNS]);
            }
            managed
                && parent == Some(&*config.cluster_router)
                && row.only(&["vendor", "node", "address-family"])
                && action == "reroute"
                && to_address(field, operand)
        }
        Some(rows::NORTH_GATEWAY) => {
            // Kube-OVN's policy gets the mark when a pod wants it.
            let (mark, value) = rows::POD_OWNER;
            let ip = operand
                .strip_prefix("== ")
                .and_then(|text| text.split(" && ").next()?.parse::<IpAddr>().ok());
            parent == Some(&*config.cluster_router)
                && row.is(mark, value)
                && row.id("subnet").is_some()
                && row.only(&["vendor", "subnet", mark])
                && action == "reroute"
                && ip.is_some_and(|ip| field == format!("{}.src", rows::ip_field(&ip)))
        }
        Some(rows::GATEWAY) => {
            let Some(subnet) = row.id("subnet").filter(|_| action == "reroute") else { return false };
            if row.only(&["vendor", "subnet", "node"]) && row.id("node").is_some() {
                return row.id("node").is_some_and(|node| {
                    let group = names::subnet_node_group(subnet, node);
                    ["ip4", "ip6"].iter().any(|ip| matching == format!("{ip}.src == ${group}_{ip}"))
                });
            }
            from_net(field, operand) && row.gateways()
        }
        _ => false,
    }
}

/// `ipX.src == <cidr>`.
fn from_net(field: &str, operand: &str) -> bool {
    let net = operand.strip_prefix("== ").and_then(|text| text.parse::<IpNet>().ok());
    net.is_some_and(|net| field == format!("{}.src", rows::ip_field(&net.addr())))
}

/// `ipX.dst == <cidr>`.
fn to_net(field: &str, operand: &str) -> bool {
    let net = operand.strip_prefix("== ").and_then(|text| text.parse::<IpNet>().ok());
    net.is_some_and(|net| field == format!("{}.dst", rows::ip_field(&net.addr())))
}

/// `ipX.dst == <address>`.
fn to_address(field: &str, operand: &str) -> bool {
    let ip = operand.strip_prefix("== ").and_then(|text| text.parse::<IpAddr>().ok());
    ip.is_some_and(|ip| field == format!("{}.dst", rows::ip_field(&ip)))
}
