//! Which nodes announce the address of a LoadBalancer Service in the default VPC.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::keys;

use super::Service;
use super::pools::Pool;
use crate::model::links::{self, Link};
use crate::model::strings::digest;
use crate::model::watched::Node;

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
}

impl Service<'_> {
    pub(super) fn announcers(&mut self, vpc: &str, pool: &Pool<'_>) -> Announcers {
        let mut all = Announcers::default();
        if *vpc != *self.view.config().cluster_router {
            return Announcers { vpc: Some(vpc.into()), ..all };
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
            // Each Service has its own order, in which a new or lost node moves no others.
            all.layer2.sort_by_cached_key(|node| digest(&(&self.spec.uid, node)));
            all.layer2.truncate(LAYER2_NODES);
        }
        if pool.modes.bgp {
            all.bgp =
                self.eligible(pool, links::bgp_nodes(), ("BGP", &format!("the label {}=true", keys::BGP)));
        }
        all
    }

    /// Those of the linked nodes that can serve the Service. An event names what they lack.
    fn eligible(&mut self, pool: &Pool<'_>, link: Link, (protocol, needs): (&str, &str)) -> Vec<Arc<str>> {
        let (view, selects) = (self.view, pool.settings.node_filter());
        let usable = |node: &&Arc<Node>| {
            selects(&node.meta.labels)
                && !node.meta.labels.contains_key(EXCLUDED)
                && view.node(&node.meta.name).is_some_and(|node| node.ready)
        };
        let mut nodes: Vec<_> =
            view.stores().linked::<Node>(link).filter(usable).map(|it| it.meta.name.clone()).collect();
        let mut why =
            format!("none that is Ready, selected by {} and not excluded has {needs}", pool.reference());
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
