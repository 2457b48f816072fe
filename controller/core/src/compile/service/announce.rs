//! Which nodes announce the address of a LoadBalancer Service in the default VPC.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::keys;
use crds::net::DualIps;

use super::Service;
use super::pools::Pool;
use crate::compile::external::layer2;
use crate::compile::lookup::cluster;
use crate::model::links::{self, Link};
use crate::model::strings::digest;
use crate::model::watched::{Node, Vip};

pub(super) const NOT_ANNOUNCED: &str = "LoadBalancerNotAnnounced";
/// Kubernetes' label for nodes that must not receive a load balancer's traffic.
const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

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
            if layer2::is_surveyed(self.view, subnet) {
                all.layer2 = self.eligible(pool, links::layer2_nodes(subnet), ("ARP", &needs));
            }
            self.order(&mut all.layer2);
        }
        if pool.modes.bgp {
            all.bgp =
                self.eligible(pool, links::bgp_nodes(), ("BGP", &format!("the label {}=true", keys::BGP)));
        }
        all
    }

    /// Chooses the nodes for ARP.
    fn order(&self, nodes: &mut Vec<Arc<str>>) {
        let vip = self.view.stores().named::<Vip>(&self.vip_name()).map(|vip| &vip.meta);
        // The digest spreads the Services over the nodes.
        nodes.sort_by_cached_key(|node| (layer2::rank(vip, node), digest(&(&self.spec.uid, node))));
        layer2::shortlist(self.view, nodes);
    }

    /// Those of the linked nodes that can serve the Service. An event names what they lack.
    fn eligible(&mut self, pool: &Pool<'_>, link: Link, (protocol, needs): (&str, &str)) -> Vec<Arc<str>> {
        let (view, selects) = (self.view, pool.settings.node_filter());
        let usable = |node: &&Arc<Node>| {
            selects(&node.meta.labels)
                && !node.meta.labels.contains_key(EXCLUDED)
                && cluster::can_carry_traffic(view, node)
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
