//! Which nodes announce the address of a LoadBalancer Service in the default VPC.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::keys;
use crds::net::DualIps;

use super::Service;
use super::pools::Pool;
use crate::model::links::{self, Link};
use crate::model::strings::digest;
use crate::model::watched::{Meta, Node, Vip};

pub(super) const NOT_ANNOUNCED: &str = "LoadBalancerNotAnnounced";
/// Kubernetes' label for nodes that must not receive a load balancer's traffic.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";
/// One node answers ARP, and the others watch it.
const LAYER2_NODES: usize = 3;

#[derive(Default)]
pub(super) struct Announcers {
    /// In order of preference.
    pub(super) layer2: Vec<Arc<str>>,
    pub(super) bgp: Vec<Arc<str>>,
    /// The custom VPC whose router serves the address instead.
    pub(super) vpc: Option<Arc<str>>,
    /// While the addresses may be another host's: the nodes that check them.
    pub(super) probers: Option<Vec<Arc<str>>>,
}

/// The place of a node in an annotation that lists nodes.
fn position(meta: &Meta, key: &str, node: &str) -> Option<usize> {
    meta.annotations.get(key)?.split(',').position(|listed| listed == node)
}

impl Service<'_> {
    pub(super) fn announcers(&mut self, vpc: &str, pool: &Pool<'_>, ips: DualIps) -> Announcers {
        let mut all = Announcers::default();
        if *vpc != *self.view.config().cluster_router {
            return Announcers { vpc: Some(vpc.into()), ..all };
        }
        all.probers = self.probers(pool, ips);
        if all.probers.is_some() {
            return all;
        }
        if pool.modes.layer2 {
            let subnet = &pool.subnet_name;
            let needs = format!(
                "an address in subnet {subnet} or the interface in the {}",
                pool.settings.interface().source()
            );
            let (able, unable) = (links::layer2_nodes(subnet), links::layer2_nodes(&format!("!{subnet}")));
            // The daemons look for their interfaces once the subnet has its first address.
            if [&able, &unable]
                .into_iter()
                .any(|it| self.view.stores().linked::<Node>(it.clone()).next().is_some())
            {
                all.layer2 = self.eligible(pool, able, ("ARP", &needs));
            }
            self.order(&mut all.layer2);
        }
        if pool.modes.bgp {
            all.bgp =
                self.eligible(pool, links::bgp_nodes(), ("BGP", &format!("the label {}=true", keys::BGP)));
        }
        all
    }

    /// Chooses the nodes for ARP. The node that answers comes first, since a move resets connections.
    fn order(&self, nodes: &mut Vec<Arc<str>>) {
        let stores = self.view.stores();
        let vip = stores.named::<Vip>(&self.vip_name());
        // The digest spreads the Services over the nodes.
        nodes.sort_by_cached_key(|node| {
            let listed = vip.and_then(|vip| position(&vip.meta, keys::LAYER2_NODES, node));
            (listed.unwrap_or(usize::MAX), digest(&(&self.spec.uid, node)))
        });
        nodes.truncate(LAYER2_NODES);
        let replaces = |node: &str, other: &str| {
            stores
                .named::<Node>(node)
                .is_some_and(|node| position(&node.meta, keys::LOAD_BALANCER_REPLACES, other).is_some())
        };
        // Two nodes that each report the other keep their order.
        let has_taken_over = |at: &usize| {
            nodes[..*at].iter().all(|ahead| replaces(&nodes[*at], ahead) && !replaces(ahead, &nodes[*at]))
        };
        if let Some(at) = (1..nodes.len()).rfind(has_taken_over) {
            nodes[..=at].rotate_right(1);
        }
    }

    /// Those of the linked nodes that can serve the Service. An event names what they lack.
    fn eligible(&mut self, pool: &Pool<'_>, link: Link, (protocol, needs): (&str, &str)) -> Vec<Arc<str>> {
        let (view, selects) = (self.view, pool.settings.node_filter());
        let usable = |node: &&Arc<Node>| {
            selects(&node.meta.labels)
                && !node.meta.labels.contains_key(EXCLUDED)
                && !node.network_unavailable
                && view.node(&node.meta.name).is_some_and(|node| node.ready)
        };
        let mut nodes: Vec<_> =
            view.stores().linked::<Node>(link).filter(usable).map(|it| it.meta.name.clone()).collect();
        let mut why = format!(
            "none that is Ready with a working network, selected by {} and not excluded has {needs}",
            pool.reference()
        );
        if self.spec.external_local && !nodes.is_empty() {
            let slices = view.stores().endpoints(&self.object.namespace, &self.object.name);
            let hosts = |ready: bool| -> BTreeSet<&Arc<str>> {
                let endpoints = slices.iter().flat_map(|slice| &slice.endpoints);
                let serving = endpoints.filter(|it| if ready { it.ready } else { it.draining });
                serving.filter_map(|it| it.node.as_ref()).filter(|node| nodes.contains(node)).collect()
            };
            let hosts = Some(hosts(true)).filter(|ready| !ready.is_empty()).unwrap_or_else(|| hosts(false));
            nodes.retain(|node| hosts.contains(node));
            why = "externalTrafficPolicy is Local, and none that could has a ready endpoint".into();
        }
        if nodes.is_empty() {
            self.report(
                NOT_ANNOUNCED,
                &format!("no node announces the Service's address by {protocol}: {why}"),
            );
        }
        nodes
    }
}
