//! The port groups and address sets that a pod's labels put it into.

use super::{gateway, policy, rows};
use crate::compile::View;
use crate::model::facts::{Facts, Kind, ObjectRef};
use crate::model::view::Allocation;

/// Adds the memberships of one interface.
pub(super) fn join(
    view: &dyn View,
    pod: &ObjectRef,
    provider: &str,
    allocation: &Allocation,
    facts: &mut Facts,
) {
    let memberships = view.stores().memberships(&pod.namespace, &pod.name);
    let mut gateways = Vec::new();
    for (target, port) in memberships.iter().filter(|(target, _)| target.selector.covers(provider)) {
        match &target.owner {
            Some(owner) if owner.kind == Kind::VpcEgressGateway => gateways.push(owner),
            _ if !view.config().enable_np => {}
            Some(owner) => {
                let group = policy::port_group(view, &owner.namespace, &owner.name);
                facts.members.push(rows::member(&group, &allocation.port));
            }
            None => {
                let sets = target.selector.set_name(*port);
                facts.entries.extend(allocation.ips().map(|ip| rows::address(&sets, ip)));
            }
        }
    }
    gateway::egress::join(view, &gateways, allocation, facts);
}
