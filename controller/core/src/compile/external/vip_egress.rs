//! The way out for virtual IPs in subnets with a distributed gateway.
//!
//! A pod's own address leaves through its node because the pod is in that node's port group. A virtual IP moves between
//! pods without the controller's knowledge, so its packets leave through whichever node they come from.
//!
//! The pods of all distributed subnets on a node are in the port group `weir_distributed.NODE`, which has one policy
//! per family. Their virtual IPs are in the address sets `weir_distributed_vips`, which have one for each node and
//! family.

use std::net::IpAddr;

use crds::names;
use crds::net::Family;

use crate::compile::build::acl::{self, FAMILIES};
use crate::compile::build::rows::{self, RULE_OWNER};
use crate::compile::subnet::gateway;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Keep, RowKey, Table, VIP_SET};
use crate::model::projected::{AllocationStatus, SharedUnit, SubnetView};

/// Lets a virtual IP that has a parent pod leave its subnet.
pub(in crate::compile) fn add(
    view: &dyn View,
    name: &str,
    subnet: &SubnetView,
    ip: IpAddr,
    facts: &mut Facts,
) {
    if gateway::distributed(view.config(), name, subnet) {
        rows::need(facts, SharedUnit::VipEgress);
        facts.entries.push(rows::address(VIP_SET, ip));
    }
}

/// The unit of [`SharedUnit::VipEgress`]: the address sets, and a policy for each node and family.
pub(in crate::compile) fn compile(view: &dyn View, facts: &mut Facts) {
    for family in FAMILIES {
        rows::root(Table::AddressSet, &rows::address_set(VIP_SET, family).key).ids(&[RULE_OWNER]).add(facts);
    }

    let router = &view.config().cluster_router;
    for node in view.node_names().iter() {
        let port = names::node_port(node);
        let AllocationStatus::Held(join) = view.lease(&port) else {
            // The node's other policies stay too.
            let keys =
                FAMILIES.map(|family| rows::policy_key(router, rows::GATEWAY, &on_node(&port, family)));
            facts.keeps.extend(keys.map(|key| Keep::Row(RowKey::new(Table::Policy, key))));
            continue;
        };

        for hop in join.ips() {
            let matching = on_node(&port, Family::of(&hop));
            rows::policy(facts, router, rows::GATEWAY, &matching, Some(hop), &[RULE_OWNER]);
        }
    }
}

/// Matches the packets of virtual IPs on the node with this port.
fn on_node(port: &str, family: Family) -> String {
    let set = rows::address_set(VIP_SET, family).key;
    // A node's name is a DNS name, so it needs no escaping.
    format!("{}.src == ${set} && is_chassis_resident(\"{port}\")", acl::ip(family))
}
