//! The limits on tracked connections. OVN has a conntrack zone for each port and router, and can limit each zone.
//!
//! The ports of a restricted namespace on one node divide its share of that node's table. A connection to the outside
//! also takes an entry in the zone of the node's port and one in the host's, so a share is less than a third.

use std::sync::Arc;

use crds::keys;

use crate::compile::view::View;
use crate::model::port_options;
use crate::model::projected::PodView;

/// The option of a port or router.
pub(super) const LIMIT: &str = "ct-zone-limit";
/// A table has this many shares.
const SHARES: u32 = 4;
/// The least size that kube-proxy gives a table. It applies until a daemon reports the real one.
const USUAL_SIZE: u32 = 131_072;

fn number(annotation: Option<&Arc<str>>) -> Option<u32> {
    port_options::conntrack_limit(annotation?).ok()
}

/// The limit in a namespace's annotation, where 0 is none.
fn of_namespace(view: &dyn View, namespace: &Arc<str>) -> Option<u32> {
    number(view.stores().profile(namespace)?.conntrack_limit.as_ref())
}

/// The limit of each of a pod's `ports`. The namespace replaces the flag and the share, and the pod can only lower the result.
pub(super) fn of_port(view: &dyn View, namespace: &Arc<str>, pod: &PodView, ports: usize) -> Option<u32> {
    let given = match of_namespace(view, namespace) {
        Some(limit) => [Some(limit), None],
        None => [Some(view.config().isolation.conntrack_limit), part_of_share(view, namespace, pod, ports)],
    };

    let own = number(pod.requests.get(keys::CONNTRACK_LIMIT));
    given.into_iter().chain([own]).flatten().filter(|limit| *limit > 0).min()
}

fn part_of_share(view: &dyn View, namespace: &Arc<str>, pod: &PodView, ports: usize) -> Option<u32> {
    if pod.node.is_empty() || !view.stores().is_restricted(namespace) {
        return None;
    }

    let size = view.node(&pod.node).and_then(|node| node.conntrack_size).unwrap_or(USUAL_SIZE);
    let of_pod = size / SHARES / view.stores().pods_on_node(namespace, &pod.node);
    Some((of_pod / u32::try_from(ports.max(1)).unwrap_or(u32::MAX)).max(1))
}

/// The limit of a tenant's router. Its NAT gathers the connections of all pods on one node, which may be any.
pub(super) fn of_router(view: &dyn View, vpc: &str) -> Option<u32> {
    if *vpc == *view.config().cluster_router {
        return None;
    }

    let stores = view.stores();
    let listed = stores.vpc_namespaces(vpc)?.iter().map(|name| Arc::<str>::from(name.as_str()));
    let tenants: Vec<_> = listed.filter(|namespace| stores.is_restricted(namespace)).collect();
    let raised: Vec<u32> = tenants.iter().filter_map(|namespace| of_namespace(view, namespace)).collect();
    if tenants.is_empty() || raised.contains(&0) {
        return None;
    }

    let share = stores.smallest_conntrack_table().unwrap_or(USUAL_SIZE) / SHARES;
    raised.into_iter().chain([share.max(1)]).max()
}
