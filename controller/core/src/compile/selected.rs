//! The port groups and address sets that a pod's labels put it into.

use super::{admin_policy, gateway, policy, rows};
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
    let (config, mut gateways) = (view.config(), Vec::new());
    for (target, port) in memberships.iter().filter(|(target, _)| target.selector.covers(provider)) {
        match &target.owner {
            Some(owner) if owner.kind == Kind::VpcEgressGateway => gateways.push(owner),
            Some(owner) if owner.kind == Kind::NetworkPolicy && config.enable_np => {
                let group = policy::port_group(view, &owner.namespace, &owner.name);
                facts.members.push(rows::member(&group, &allocation.port));
            }
            Some(owner) if owner.kind != Kind::NetworkPolicy && config.enable_anp => {
                facts.members.push(rows::member(&admin_policy::port_group(owner), &allocation.port));
            }
            None if config.enable_np || config.enable_anp => {
                let sets = target.selector.set_name(*port);
                facts.entries.extend(allocation.ips().map(|ip| rows::address(&sets, ip)));
            }
            _ => {}
        }
    }
    gateway::egress::join(view, &gateways, allocation, facts);
}
