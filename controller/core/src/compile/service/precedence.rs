//! Which LoadBalancer Services get their addresses before others.
//!
//! A Service only waits for an older one, or for one that shows an address and so never waits itself.

use super::Service;
use super::pools::Pool;
use super::sharing::{self, Peer};
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::links::Link;
use crate::model::projected::AllocationStatus;
use crate::model::watched::LoadBalancer;

impl<'a> Service<'a> {
    /// Whether a new address has to wait: for Services that bring theirs from another load balancer, which it could take
    /// from them, or for an older Service whose address it may share.
    pub(super) fn lets_another_go_first(&self, asked: &LoadBalancer, pool: &Pool<'_>) -> bool {
        if !asked.ingress.is_empty() {
            return false;
        }
        let arriving = sharing::services(self.view, Link::ForeignIngress)
            .filter(|peer| peer.spec.ingress_ips.iter().any(|ip| pool.contains(self.view, *ip, false)));
        let older = self.with_same_key(asked).take_while(|peer| peer.spec.uid != self.spec.uid);
        let older = older.filter(|peer| peer.spec.ingress_ips.is_empty());
        arriving.chain(older).any(|peer| self.is_about_to_allocate(peer))
    }

    /// False for a Service that cannot get an address, so that it holds up no other.
    fn is_about_to_allocate(&self, Peer { meta, spec, asked }: Peer<'a>) -> bool {
        let view = self.view;
        let vip = sharing::vip_of(view, &spec.uid).and_then(|vip| view.vip(&vip.meta.name));
        let is_decided = vip.is_some_and(|vip| {
            matches!(view.lease(&vip.port), AllocationStatus::Held(_) | AllocationStatus::Refused(..))
        });
        if is_decided || spec.cluster_ips.is_empty() {
            return false;
        }
        let mut peer = Service {
            view,
            spec,
            object: ObjectRef::namespaced(Kind::Service, meta.namespace.clone(), meta.name.clone()),
            restricted: view.stores().is_restricted(&meta.namespace),
            excess: None,
            only_family: None,
            facts: Facts::default(),
        };
        // Its budget can keep a restricted namespace's Service from being served.
        if peer.restricted && meta.namespace != self.object.namespace {
            return false;
        }
        let default_vpc = &view.config().cluster_router;
        let backends = peer.backends();
        let pools = peer.pools(asked);
        (!view.config().enable_lb || peer.home(&backends).is_some_and(|(vpc, _)| vpc == default_vpc))
            && peer.is_ours(asked, &pools)
            && peer.choose(meta, (asked, &pools), default_vpc, None).is_ok()
    }
}
