//! LoadBalancer Services that share an address.
//!
//! One Service owns the Vip and chooses the nodes that announce it. The others only show its addresses in their status.
//! When the owner leaves, the oldest of them inherits the Vip, so the address is never free or unannounced.
//!
//! The first Service owns the Vip, and its traffic policy decides which nodes announce. When it leaves, the oldest of
//! the others takes over without an interruption. A Service loses the address if an edit makes its key differ from the
//! owner's, or gives the owner or an older Service one of its ports. A differing traffic policy only gets a warning.

use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;

use super::load_balancer::{Choice, Held, NOT_ALLOCATED, dual};
use super::pools::{self, Pool};
use super::{Service, second_family};
use crate::compile::build::report::{self, Outcome, problem};
use crate::compile::build::rows;
use crate::compile::view::View;
use crate::model::compiled::{Fields, Gate, Kind};
use crate::model::links::{self, Link};
use crate::model::owner::{GeneratedFor, first_vip};
use crate::model::watched::{Ingress, LoadBalancer, Meta, Object, ServiceSpec, Vip};

const NOT_SHARED: &str = "LoadBalancerNotShared";
/// The most Services on one address. A change of one recompiles all of them.
const MAX_SERVICES: usize = 64;

/// A LoadBalancer Service.
#[derive(Clone, Copy)]
pub(super) struct Peer<'a> {
    pub(super) meta: &'a Meta,
    pub(super) spec: &'a ServiceSpec,
    pub(super) asked: &'a LoadBalancer,
}

impl<'a> Peer<'a> {
    fn of(object: &'a Object) -> Option<Self> {
        let Object::Service(service) = object else { return None };
        Some(Self { meta: &service.meta, spec: &service.spec, asked: service.spec.load_balancer.as_deref()? })
    }

    fn shows(self, held: &Held<'_>) -> bool {
        held.ips().iter().any(|ip| self.spec.ingress_ips.contains(&ip))
    }

    /// Whether every node that can serve one of them can serve the other.
    fn has_same_nodes(self, other: Self) -> bool {
        let same_pods = self.meta.namespace == other.meta.namespace
            && !self.asked.selector.is_empty()
            && self.asked.selector == other.asked.selector;
        self.spec.external_local == other.spec.external_local && (same_pods || !self.spec.external_local)
    }
}

/// The LoadBalancer Services with a link, the oldest first.
pub(super) fn services(view: &dyn View, link: Link) -> impl Iterator<Item = Peer<'_>> {
    view.stores().linked_objects(Kind::Service, link).filter_map(Peer::of)
}

/// The Vip that a Service owns.
pub(super) fn vip_of<'a>(view: &'a dyn View, uid: &Arc<str>) -> Option<&'a Vip> {
    view.stores().linked::<Vip>(Link::Owner(uid.clone())).next().map(Arc::as_ref)
}

fn owner<'a>(view: &'a dyn View, vip: &Vip) -> Option<Peer<'a>> {
    let owner = GeneratedFor::of(&vip.meta)?;
    Peer::of(view.stores().owner(&owner)?)
}

/// The Services with a sharing key that show a Vip's address, the oldest first.
fn users<'a>(view: &'a dyn View, vip: &Vip) -> Vec<Peer<'a>> {
    let Some(ip) = [&vip.spec.v4_ip, &vip.spec.v6_ip].into_iter().find_map(|text| text.parse().ok()) else {
        return Vec::new();
    };
    let shares = |peer: &Peer<'_>| peer.asked.sharing_key.is_some() && peer.spec.ingress_ips.contains(&ip);
    services(view, Link::Address(ip)).filter(shares).collect()
}

/// The Service that would get a Vip after its owner.
pub(super) fn heir<'a>(view: &'a dyn View, vip: &Vip) -> Option<Peer<'a>> {
    users(view, vip)
        .into_iter()
        .find(|peer| peer.spec.vip.as_ref() == Some(&vip.meta.name) && vip_of(view, &peer.spec.uid).is_none())
}

/// The write that takes a Vip from its owner: it passes to the heir, or is deleted.
pub(in crate::compile) fn release(view: &dyn View, vip: &Vip) -> Fields {
    heir(view, vip).map_or(Fields::Absent, |heir| {
        let owner = GeneratedFor::new(Kind::Service, heir.meta).to_string();
        Fields::Annotations([(keys::GENERATED_FOR.into(), Some(owner.into()))].into())
    })
}

/// Refuses a choice that would take one of the shared addresses along.
pub(super) fn check_move<'a>(choice: Option<Choice<'a>>, shared: &Held<'_>) -> Outcome<Option<Choice<'a>>> {
    let is_shared = |ip| shared.ips().iter().any(|other| other == ip);
    if choice.as_ref().is_some_and(|choice| choice.ips.iter().any(is_shared)) {
        return problem(NOT_ALLOCATED, SAME_ADDRESSES);
    }
    Ok(choice)
}

/// Checks what must hold for as long as a Service uses another's Vip. The messages name no Service, because it may be
/// another tenant's.
fn check_use(view: &dyn View, own: Peer<'_>, host: &Held<'_>) -> Result<(), String> {
    let owner = owner(view, host.vip);
    if let Some(owner) = owner {
        let namespaces = [&own.meta.namespace, &owner.meta.namespace];
        let is_granted = host.pool.settings.shares_across_namespaces()
            && !namespaces.iter().any(|name| view.stores().is_restricted(name));
        if namespaces[0] != namespaces[1] && !is_granted {
            return Err("another namespace has it; that needs the pool's loadBalancer.shareAcrossNamespaces, and unrestricted namespaces".into());
        }
        if owner.asked.sharing_key != own.asked.sharing_key {
            return Err("the Service that has it lacks this sharing key".into());
        }
    }
    let earlier = users(view, host.vip).into_iter().take_while(|peer| peer.spec.uid != own.spec.uid);
    let mut taken = earlier.chain(owner).flat_map(|peer| &peer.spec.ports);
    match taken
        .find(|port| own.spec.ports.iter().any(|it| (it.protocol, it.port) == (port.protocol, port.port)))
    {
        Some(port) => Err(format!("another Service has its port {}/{}", port.port, port.protocol.name())),
        None => Ok(()),
    }
}

pub(super) const SAME_ADDRESSES: &str =
    "Services that share an address must have the same addresses in both families";
const SAME_NODES: &str =
    "all Services on an address need externalTrafficPolicy Cluster, or Local and the same selector";

impl<'a> Service<'a> {
    /// Uses another Service's address if it can. Returns false if the Service needs a Vip of its own.
    pub(super) fn share(
        &mut self,
        meta: &Meta,
        (asked, pools): (&LoadBalancer, &[Pool<'a>]),
        vpc: Option<&Arc<str>>,
        held: Option<&Held<'a>>,
    ) -> bool {
        let view = self.view;
        let Some(vpc) = vpc.filter(|_| asked.sharing_key.is_some()) else { return false };
        if *vpc != view.config().cluster_router {
            self.report(NOT_SHARED, "only Services of the default VPC can share an address");
            return false;
        }
        let own = Peer { meta, spec: self.spec, asked };
        let mut refusal = None;
        for host in self.candidates(own, pools, held.is_some()) {
            match (self.check_join(own, pools, &host), held) {
                (Err(reason), _) => {
                    refusal.get_or_insert((host.ips(), reason));
                    continue;
                }
                (Ok(()), Some(held)) => self.release(held.vip),
                // The nodes are still probing the address.
                (Ok(()), None) if !owner(view, host.vip).is_some_and(|owner| owner.shows(&host)) => {}
                (Ok(()), None) => self.join(own, &host),
            }
            return true;
        }
        if let Some((ips, reason)) = refusal {
            self.report(NOT_SHARED, &format!("the Service cannot share {ips}: {reason}"));
        }
        held.is_none() && self.stay(own, pools)
    }

    /// The Vips that the Service could move to: that of the address it asks for or, if it has no address, those of its key.
    /// A restored Service prefers its former address, shared or not.
    fn candidates(&self, own: Peer<'_>, pools: &[Pool<'a>], has_vip: bool) -> Vec<Held<'a>> {
        let former = self.former(own.asked);
        let can_have_former = || {
            former.iter().all(|ip| self.vips_of_others(*ip).next().is_none())
                && pools.iter().any(|pool| self.has_former_address_in(own.asked, pool))
        };
        let vips: Vec<_> = match self.requested(own.asked).map(|ips| ips.iter().next()) {
            Ok(Some(ip)) => self.vips_of_others(ip).collect(),
            Ok(None) if can_have_former() => Vec::new(),
            Ok(None) if !has_vip && own.asked.ingress.is_empty() => {
                self.with_same_key(own.asked).filter_map(|peer| vip_of(self.view, &peer.spec.uid)).collect()
            }
            _ => Vec::new(),
        };
        let hosts = vips.into_iter().filter_map(|vip| Held::of(self.view, vip));
        let mut hosts: Vec<_> = hosts.filter(|host| !own.shows(host)).collect();
        hosts.sort_by_key(|host| !host.ips().iter().any(|ip| former.contains(&ip)));
        hosts
    }

    fn check_join(&self, own: Peer<'_>, pools: &[Pool<'a>], host: &Held<'a>) -> Result<(), String> {
        let view = self.view;
        let vpc = &view.config().cluster_router;
        check_use(view, own, host)?;
        let is_in_default_vpc = host.vip.meta.annotations.get(keys::VPC).is_none_or(|name| name.is_empty());
        if !is_in_default_vpc || !self.is_satisfied_by(host, (own.asked, pools), vpc) {
            return Err("it differs from the Service's VPC, pool, addresses or IP families".into());
        }
        if !host.pool.admits(view, &own.meta.namespace, vpc) {
            return Err(format!("its pool is not granted to namespace {}", own.meta.namespace));
        }
        if owner(view, host.vip).is_some_and(|owner| !owner.has_same_nodes(own)) {
            return Err(SAME_NODES.into());
        }
        if users(view, host.vip).len() >= MAX_SERVICES {
            return Err(format!("{MAX_SERVICES} Services already share it"));
        }
        Ok(())
    }

    /// Keeps the address in the Service's status, if that is another Service's.
    fn stay(&mut self, own: Peer<'_>, pools: &[Pool<'a>]) -> bool {
        let view = self.view;
        let vips = Vec::from_iter(self.spec.ingress_ips.iter().flat_map(|ip| self.vips_of_others(*ip)));
        let Some(host) = vips.iter().find_map(|vip| Held::of(view, vip)) else {
            // A deleted Vip is created again once it is gone.
            return vips.iter().any(|vip| vip.meta.deleting_at.is_some());
        };
        if let Err(reason) = check_use(view, own, &host) {
            self.report(NOT_SHARED, &format!("the Service can no longer share {}: {reason}", host.ips()));
            return false;
        }
        let chosen = self.choose(own.meta, (own.asked, pools), &view.config().cluster_router, Some(&host));
        match chosen.and_then(|choice| check_move(choice, &host)) {
            Ok(Some(_)) => return false,
            Ok(None) => {}
            Err(problem) => {
                self.report(&problem.reason, &format!("{}; the Service keeps its address", problem.message))
            }
        }
        // Services are edited one at a time, so this must not cost the address.
        if owner(view, host.vip).is_some_and(|owner| !owner.has_same_nodes(own)) {
            self.warn(&format!(
                "the nodes that announce {} may be unable to serve the Service: {SAME_NODES}",
                host.ips()
            ));
        }
        self.join(own, &host);
        true
    }

    /// The address of the host's second Vip, once its owner shows it and if the Service may use it too.
    fn second_address_of(&self, own: Peer<'_>, host: &Held<'_>) -> Option<IpAddr> {
        let view = self.view;
        let second = second_family::held(view, host, self.family_beyond(host)?)?;
        let may_join = || {
            owner(view, host.vip).is_some_and(|owner| owner.shows(&second))
                && second.pool.admits(view, &own.meta.namespace, &view.config().cluster_router)
        };
        let may_use = (own.shows(&second) || may_join()) && check_use(view, own, &second).is_ok();
        second.ips().iter().find(|_| may_use)
    }

    fn join(&mut self, own: Peer<'_>, host: &Held<'_>) {
        if let Some(unused) = vip_of(self.view, &self.spec.uid) {
            self.release(unused);
        }
        self.mark(Some(&host.vip.meta.name));
        let ips = dual(host.ips().iter().chain(self.second_address_of(own, host)));
        self.publish(&Vec::from_iter(ips.iter().map(|ip| Ingress::new(Some(ip), false))));
    }

    pub(super) fn release(&mut self, vip: &Vip) {
        rows::kube(
            &mut self.facts,
            &report::reference(vip),
            &vip.meta.uid,
            Gate::Now,
            release(self.view, vip),
        );
    }

    /// The oldest Services of the namespace that have this one's sharing key.
    pub(super) fn with_same_key(&self, asked: &LoadBalancer) -> impl Iterator<Item = Peer<'a>> + use<'a> {
        let view = self.view;
        let link = asked.sharing_key.as_ref().map(|key| links::sharing_key(&self.object.namespace, key));
        link.into_iter().flat_map(move |link| services(view, link)).take(MAX_SERVICES)
    }

    /// The Vips of other Services that have an address, or ask for it. A second Vip counts as its first.
    fn vips_of_others(&self, ip: IpAddr) -> impl Iterator<Item = &'a Vip> + use<'a> {
        let uid = &*self.spec.uid;
        let stores = self.view.stores();
        let vips = stores.linked::<Vip>(Link::Address(ip));
        let vips = vips
            .filter_map(move |vip| first_vip(&vip.meta.name).map_or(Some(vip), |name| stores.named(name)));
        let vips = vips.map(Arc::as_ref);
        vips.filter(move |vip| GeneratedFor::of(&vip.meta).is_some_and(|owner| owner.uid != uid))
    }

    pub(super) fn shows_address_of_another(&self) -> bool {
        let mut vips = self.spec.ingress_ips.iter().flat_map(|ip| self.vips_of_others(*ip));
        vips.any(|vip| Held::of(self.view, vip).is_some())
    }

    /// Whether Weir wrote the status from a Vip that is another Service's, or is gone. The annotation alone does not
    /// prove that, because users copy it.
    pub(super) fn had_shared_address(&self) -> bool {
        let is_in_pool = |ip: &IpAddr| {
            pools::designated(self.view).iter().any(|pool| pool.contains(self.view, *ip, false))
        };
        self.spec.vip.is_some()
            && (self.shows_address_of_another() || self.spec.ingress_ips.iter().any(is_in_pool))
    }
}
