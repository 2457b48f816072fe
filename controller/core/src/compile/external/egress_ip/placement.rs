//! Chooses the node of an EgressIP, and those that stand by. It stays on its node while that works.

use std::sync::Arc;

use super::{Egress, hop};
use crate::compile::build::report::{Outcome, pending, problem};
use crate::compile::external::layer2;
use crate::compile::lookup::cluster;
use crate::compile::service::pools::Pool;
use crate::model::links;
use crate::model::strings::digest;
use crate::model::watched::{Node, Vip};

/// At least one node, in order of preference.
pub(super) fn nodes(egress: &Egress<'_>, pool: &Pool<'_>) -> Outcome<Vec<Arc<str>>> {
    let view = egress.view;
    let subnet = &pool.subnet_name;
    if !layer2::is_surveyed(view, subnet) {
        return pending(format!("the nodes are looking for their interfaces in subnet {subnet}"));
    }

    let pool_selects = pool.settings.node_filter();
    let is_eligible = |node: &&Arc<Node>| {
        pool_selects(&node.meta.labels)
            && egress.settings.nodes.matches(&node.meta.labels)
            && cluster::can_carry_traffic(view, node)
    };
    let mut eligible: Vec<_> =
        view.stores().linked::<Node>(links::layer2_nodes(subnet)).filter(is_eligible).collect();
    if eligible.is_empty() {
        let pool = pool.reference();
        let message =
            format!("no Ready node that nodeSelector and {pool} select has an address in subnet {subnet}");
        return problem("NoEligibleNode", message);
    }

    let is_silent = |name: &Arc<str>| view.node(name).is_some_and(|node| node.silent);
    let vip = view.stores().named::<Vip>(&egress.vip_name(hop::SUFFIX)).map(|vip| &vip.meta);
    eligible.sort_by_cached_key(|node| {
        let name = &node.meta.name;
        let is_central = cluster::runs_controllers(&node.meta.labels);
        (is_silent(name), layer2::rank(vip, name), is_central, digest(&(&egress.meta.uid, name)))
    });

    let mut names = eligible.iter().map(|node| node.meta.name.clone()).collect();
    layer2::shortlist(view, &mut names);
    // A failed node cannot withdraw its report of a takeover.
    names.sort_by_key(is_silent);
    Ok(names)
}
