//! The pods of the plugin from which the cluster is switching.
//!
//! The router sends a packet for such a pod to that pod's node. The pod's own packets enter OVN on the same node, so both
//! directions pass one conntrack table and need no address translation.
//!
//! The pod also has an unused port, since the kubelet may give it a new sandbox once its node has switched.

use std::sync::Arc;

use crds::net::{DualIps, Family};
use crds::{keys, names};

use super::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Facts, ObjectRef, PREVIOUS_SET, Table};
use crate::model::config::Config;
use crate::model::projected::{Allocation, AllocationStatus, PodView};

/// The external ID that marks these address sets and router policies. Its value is the node's name.
pub(crate) const MARK: &str = "weir-previous-pods";

/// The common name of a node's sets. OVN allows no dash in it, and a node's name has no underscore.
fn sets(node: &str) -> String {
    format!("{PREVIOUS_SET}{}", node.replace('-', "_"))
}

/// Adds a node's address sets, and the policies that lead to its join port.
pub(super) fn route(config: &Config, node: &str, join: &Allocation, facts: &mut Facts) {
    if config.previous_pod_cidrs.is_empty() {
        return;
    }

    let ids = [("node", node), (MARK, node)];
    for next_hop in join.ips() {
        let set = rows::address_set(&sets(node), Family::of(&next_hop));
        rows::root(Table::AddressSet, &set.key).ids(&ids).add(facts);

        let matching = format!("{}.dst == ${}", rows::ip_field(&next_hop), set.key);
        rows::policy(facts, &config.cluster_router, rows::TO_NODE, &matching, Some(next_hop), &ids);
    }
}

/// Clears the previous addresses of a pod that has them from Weir, since a custom VPC may use the same range.
pub(super) fn without_allocated(
    view: &dyn View,
    namespace: &str,
    name: &str,
    pod: Arc<PodView>,
) -> Arc<PodView> {
    if pod.previous_ips.is_empty() {
        return pod;
    }

    let owner = pod.machine(view.config()).map_or(name, |machine| machine);
    let port = names::pod_port(owner, namespace, keys::DEFAULT_PROVIDER);
    let AllocationStatus::Held(allocation) = view.lease(&port) else { return pod };

    let is_allocated = pod.previous_ips.iter().all(|ip| allocation.ips().any(|own| own == ip));
    if is_allocated { Arc::new(PodView { previous_ips: DualIps::default(), ..(*pod).clone() }) } else { pod }
}

/// Adds a pod's previous addresses to the sets of its node.
pub(super) fn join(view: &dyn View, pod: &PodView, facts: &mut Facts) {
    if !pod.previous_ips.is_empty() && view.node(&pod.node).is_some() {
        facts.entries.extend(pod.previous_ips.iter().map(|ip| rows::address(&sets(&pod.node), ip)));
    }
}

/// Warns a pod that was meant for another subnet, and so lacks that subnet's isolation.
pub(super) fn check_subnet(
    config: &Config,
    object: &ObjectRef,
    pod: &PodView,
    subnet: &str,
    facts: &mut Facts,
) {
    if pod.previous_ips.is_empty() || subnet == &*config.default_ls {
        return;
    }

    let message = format!(
        "this pod runs on the previous network plugin, not in subnet {subnet}; recreate it on a node that has switched"
    );
    rows::warning(facts, object, &pod.uid, rows::NO_EFFECT, &message);
}
