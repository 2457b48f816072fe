//! Whether OVN drops the packets that conntrack finds invalid.
//!
//! An invalid packet keeps its backend's address, and the client's answer resets the connection. But OVN's option is
//! global, and valid packets look invalid at a port that sees only one direction of their connection. A pod's own
//! connections always pass its port both ways, so that concerns only the ports that carry others' traffic.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::VpcSpec;

use crate::compile::view::View;
use crate::model::compiled::Kind;
use crate::model::watched::VpcEgressGateway;

pub(super) fn are_dropped(view: &dyn View) -> bool {
    let stores = view.stores();
    let has_vlan =
        |name: &Arc<str>| view.subnet(name).is_some_and(|it| !it.never_accepted && !it.spec.vlan.is_empty());
    let is_asymmetric = |name: &Arc<str>| view.vpc(name).is_some_and(|vpc| may_route_one_way(&vpc.spec));
    // The outside's router and OVN each choose a replica.
    let has_replicas = |gateway: &Arc<VpcEgressGateway>| gateway.spec.replicas > Some(1);

    view.config().drop_invalid
        && !stores.names(Kind::Subnet).any(has_vlan)
        && !stores.names(Kind::Vpc).any(is_asymmetric)
        && !stores.list::<VpcEgressGateway>().any(has_replicas)
}

/// Whether a Vpc's own routes may lead only one direction of a connection through a router pod.
fn may_route_one_way(spec: &VpcSpec) -> bool {
    let prefixes: BTreeSet<_> =
        spec.static_routes.iter().map(|it| (&it.route_table, &it.policy, &it.cidr)).collect();
    prefixes.len() < spec.static_routes.len() || spec.policy_routes.iter().any(|it| it.action == "reroute")
}
