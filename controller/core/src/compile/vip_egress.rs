//! The way out for virtual IPs in subnets with a distributed gateway.
//!
//! A pod's own address leaves through its node because the pod is in that node's port group. A virtual IP moves between
//! pods without the controller's knowledge, so its packets leave through whichever node they come from.

use std::net::IpAddr;

use crds::names;
use crds::net::Family;

use super::rows::{self, RULE_OWNER};
use crate::compile::view::View;
use crate::model::compiled::{Facts, Table, VIP_SET};
use crate::model::projected::{AllocationStatus, SharedUnit, SubnetView};

/// Lets a virtual IP that has a parent pod leave its subnet.
pub(super) fn add(view: &dyn View, subnet: &SubnetView, ip: IpAddr, facts: &mut Facts) {
    let is_in_default_vpc = *subnet.spec.vpc == *view.config().cluster_router;
    if is_in_default_vpc && subnet.has_logical_gateway() && subnet.spec.gateway_type != "centralized" {
        rows::need(facts, SharedUnit::VipEgress);
        facts.entries.push(rows::address(VIP_SET, ip));
    }
}

/// The unit of [`SharedUnit::VipEgress`]: the address sets, and a policy for each node and family.
pub(super) fn compile(view: &dyn View, facts: &mut Facts) {
    for family in [Family::V4, Family::V6] {
        rows::root(Table::AddressSet, &rows::address_set(VIP_SET, family).key).ids(&[RULE_OWNER]).add(facts);
    }

    let router = &view.config().cluster_router;
    for node in view.node_names().iter() {
        let port = names::node_port(node);
        let AllocationStatus::Held(join) = view.lease(&port) else { continue };

        for hop in join.ips() {
            let field = rows::ip_field(&hop);
            let set = rows::address_set(VIP_SET, Family::of(&hop)).key;
            // A node's name is a DNS name, so it needs no escaping.
            let matching = format!("{field}.src == ${set} && is_chassis_resident(\"{port}\")");
            rows::policy(facts, router, rows::GATEWAY, &matching, Some(hop), &[RULE_OWNER]);
        }
    }
}
