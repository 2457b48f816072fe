//! A Node: its join port, the router policies for traffic to it and for its pods' egress, its port groups,
//! annotations and IP object. Port groups are created with the node, because creating one for the first pod
//! would put a full OVN recompute on that pod's startup path.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use crds::{keys, names};
use ovsdb::Value;
use serde_json::json;

use super::build::rows;
use super::external::egress_ip;
use super::{balancer, own_node, previous_plugin, probe_sources};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Keep, Kind, KubeFact, ObjectRef, RowKey, Table};
use crate::model::config::Config;
use crate::model::projected::{Allocation, AllocationStatus, NodeView, Overlay, SubnetView};
use crate::model::watched::StringMap;

pub(super) fn compile(view: &dyn View, name: &Arc<str>) -> Facts {
    let mut facts = Facts::default();
    let Some(node) = view.node(name) else { return facts };
    let object = ObjectRef::cluster(Kind::Node, name.clone());
    let config = view.config();
    rows::root(Table::PortGroup, &names::node_group(name))
        .ids(&[("node", name), ("np", &format!("node/{name}"))])
        .add(&mut facts);
    egress_group(name, &mut facts);
    balancer::keep_variables(view, &node, &mut facts);
    conflicts(&view.overlays_around(name), &object, &node, &mut facts);
    if let Some(other) = &node.namesake {
        let message = format!(
            "the port group names of node {name} collide with those of node {other} ({}), so its pods' \
             egress uses that node; rename the node",
            names::node_group(name)
        );
        rows::warning(&mut facts, &object, &node.uid, "NodeNameConflict", &message);
    }

    let port: Arc<str> = names::node_port(name).into();
    let join = view.subnet(&config.node_switch).filter(|join| join.supported && join.invalid.is_none());
    let state = view.lease(&port);
    let moving = state == AllocationStatus::Moving;
    let allocation = match (state, join) {
        (AllocationStatus::Held(allocation), Some(join)) if allocation.subnet == config.node_switch => {
            Some((allocation, join))
        }
        (AllocationStatus::Refused(reason, message), _) => {
            rows::warning(&mut facts, &object, &node.uid, &reason, &message);
            None
        }
        _ => None,
    };
    let Some((allocation, join)) = allocation else {
        if !moving {
            facts.keeps.push(Keep::Row(RowKey::new(Table::LogicalSwitchPort, port)));
        }
        facts.keeps.push(Keep::Marked(Table::Policy, "node", name.clone()));
        facts.keeps.push(Keep::Marked(Table::Acl, "parent", names::node_group(name).into()));
        return facts;
    };
    join_port(&config.node_switch, &allocation, egress_ip::hop::of_node(view, name), &mut facts);
    to_node(&config.cluster_router, name, &node, &allocation, &mut facts);
    previous_plugin::route(config, name, &allocation, &mut facts);
    to_local_dns(config, name, &allocation, &mut facts);
    own_node::allow(view, name, own_node::addresses(&node, &allocation).iter(), &mut facts);
    own_node::return_forwarded(view, name, &node, &allocation, &mut facts);
    probe_sources::admit(view, name, &allocation, &mut facts);
    pod_egress(&config.cluster_router, name, &allocation, &mut facts);
    object_fields(&object, &node, &join, &allocation, &mut facts);
    facts
}

/// The port group of the node's pods in all distributed subnets.
fn egress_group(node: &str, facts: &mut Facts) {
    let subnet = rows::ALL_DISTRIBUTED;
    rows::root(Table::PortGroup, &rows::egress_group(node))
        .ids(&[("subnet", subnet), ("node", node), ("np", &format!("{subnet}/{node}"))])
        .add(facts);
}

/// A node address inside an overlay CIDR is unreachable from pods.
fn conflicts(overlays: &[Overlay], object: &ObjectRef, node: &NodeView, facts: &mut Facts) {
    let addresses = || node.ipv4.map(IpAddr::V4).into_iter().chain(node.ipv6.map(IpAddr::V6));
    for subnet in overlays {
        for ip in addresses().filter(|ip| subnet.nets.contains(ip)) {
            let message = format!(
                "address {ip} of node {} is inside cidrBlock {} of subnet {}, so pods cannot reach the \
                 node; change the cidrBlock or the node's address",
                object.name, subnet.nets, subnet.name
            );
            rows::warning(facts, object, &node.uid, "NodeAddressConflictWithSubnet", &message);
        }
    }
}

fn join_port(switch: &str, allocation: &Allocation, next_hops: Vec<String>, facts: &mut Facts) {
    let parent = RowKey::new(Table::LogicalSwitch, switch);
    rows::named(Table::LogicalSwitchPort, &allocation.port, parent, "ports")
        .whole("type", Value::string(""))
        .whole("addresses", Value::strings([rows::port_address(allocation)].into_iter().chain(next_hops)))
        .whole("port_security", Value::empty_set())
        .ids(&[("ls", switch)])
        .add(facts);
}

/// Routes traffic for the node's address through its join port.
fn to_node(router: &str, name: &str, node: &NodeView, allocation: &Allocation, facts: &mut Facts) {
    let families = [
        (node.ipv4.map(IpAddr::V4), allocation.v4.map(IpAddr::V4), "4"),
        (node.ipv6.map(IpAddr::V6), allocation.v6.map(IpAddr::V6), "6"),
    ];
    for (address, join, family) in families {
        if let Some((address, join)) = address.zip(join) {
            let matching = format!("{}.dst == {address}", rows::ip_field(&address));
            let ids = [("node", name), ("address-family", family)];
            rows::policy(facts, router, rows::TO_NODE, &matching, Some(join), &ids);
        }
    }
}

/// Routes pods to the DNS cache on their own node.
fn to_local_dns(config: &Config, name: &str, allocation: &Allocation, facts: &mut Facts) {
    let caches = config.node_local_dns_ip.split(',').filter_map(|text| text.trim().parse::<IpAddr>().ok());
    for cache in caches {
        let join = allocation.ips().find(|join| join.is_ipv4() == cache.is_ipv4());
        let Some(join) = join else { continue };
        let matching = rows::local_dns_match(&names::node_group(name), &cache);
        let family = if cache.is_ipv4() { "4" } else { "6" };
        let ids = [("node", name), ("address-family", family), (rows::LOCAL_DNS, "true")];
        rows::policy(facts, &config.cluster_router, rows::TO_NODE, &matching, Some(join), &ids);
    }
}

/// Routes the egress of the node's pods in distributed subnets through its join port.
fn pod_egress(router: &str, node: &str, allocation: &Allocation, facts: &mut Facts) {
    let group = rows::egress_group(node);
    for nexthop in allocation.ips() {
        let field = rows::ip_field(&nexthop);
        let matching = format!("{field}.src == ${group}_{field}");
        let ids = [("subnet", rows::ALL_DISTRIBUTED), ("node", node)];
        rows::policy(facts, router, rows::GATEWAY, &matching, Some(nexthop), &ids);
    }
}

fn object_fields(
    object: &ObjectRef,
    node: &NodeView,
    join: &SubnetView,
    allocation: &Allocation,
    facts: &mut Facts,
) {
    let annotations = [
        (keys::ALLOCATED, "true"),
        (keys::IP_ADDRESS, &allocation.joined(",")),
        (keys::MAC_ADDRESS, &allocation.mac),
        (keys::CIDR, &join.spec.cidr_block),
        (keys::GATEWAY, join.gateway()),
        (keys::LOGICAL_SWITCH, &allocation.subnet),
        (keys::PORT_NAME, &allocation.port),
    ];
    let annotations: BTreeMap<_, _> =
        annotations.into_iter().map(|(key, value)| (key.into(), Some(value.into()))).collect();
    rows::kube(facts, object, &node.uid, Gate::Committed, Fields::Annotations(annotations));
    let owner = json!({ "apiVersion": "v1", "kind": "Node", "name": &*object.name, "uid": &*node.uid });
    let whose = rows::IpOwner {
        namespace: "",
        pod: &object.name,
        pod_type: "",
        node: &object.name,
        annotations: &StringMap::new(),
    };
    facts.kube.push(KubeFact {
        object: ObjectRef::cluster(Kind::Ip, allocation.port.clone()),
        uid: None,
        gate: Gate::Now,
        fields: Fields::Object(rows::ip_object(allocation, &whose, Some(owner))),
    });
}
