//! Narrows a pod's request to what its namespace may use. A port that already serves its pod is never asked
//! about, so it stays unless it is evicted from a TenantNetwork.

use std::net::IpAddr;
use std::sync::Arc;

use crds::keys;
use crds::net::IpRange;

use super::World;
use super::allocations::Owner;
use super::ip_requests::{Demand, RequestState};
use crate::ipam::{Choice, Error, Request};
use crate::model::isolation::VpcMode;
use crate::model::owner::GeneratedFor;
use crate::model::watched::Vip;

/// Why a pod loses its address. The owner of a TenantNetwork cannot delete the pods of a namespace that it removes.
pub(super) fn eviction(world: &World, namespace: &Arc<str>, pod: &str, subnet: &Arc<str>) -> Option<String> {
    let vpc = &world.subnet_views.get(subnet)?.spec.vpc;
    GeneratedFor::of(&world.vpcs.get(vpc.as_str())?.object.meta)?;
    world.stores().vpc_refusal(&world.config, namespace, vpc)?;
    world.refusal(namespace, pod, subnet)
}

impl World {
    /// Records what a Vpc admits, after any change to it.
    pub(super) fn note_admitted(&mut self, vpc: &Arc<str>) {
        let before = (self.stores().vpc_namespaces(vpc).cloned(), self.stores().vpc_mode());
        let stored = self.vpcs.get(vpc);
        let tenant = stored.and_then(|stored| GeneratedFor::of(&stored.object.meta));
        let namespaces = match (stored, tenant) {
            // The owner of a deleted network has no `sharedWith` left to edit.
            (Some(stored), Some(owner)) if stored.view.deleting => &[owner.namespace.to_owned()][..],
            (Some(stored), _) => &stored.view.spec.namespaces,
            (None, _) => &[],
        };
        self.stores.tenancy.set_vpc_namespaces(vpc, namespaces);
        let default = stored.filter(|_| *vpc == self.config.cluster_router);
        // The annotation records the mode in effect, and so outlasts a rejected edit of the field.
        let accepted = default.filter(|stored| stored.view.rejected.is_none());
        let field = accepted.and_then(|stored| stored.object.spec.added.access.vpc_namespaces.as_deref());
        let annotation = default.and_then(|stored| stored.object.meta.annotations.get(keys::VPC_NAMESPACES));
        if let Some(text) = field.or(annotation.map(|text| &**text)) {
            self.stores.tenancy.record_mode(VpcMode::parse(text).unwrap_or(VpcMode::Enforce));
        }
        if (before.0.as_ref(), before.1) != (self.stores().vpc_namespaces(vpc), self.stores().vpc_mode()) {
            self.allocations.retry_refused();
            if tenant.is_some() {
                for subnet in self.vpc_subnets.get(vpc).into_iter().flat_map(|subnets| subnets.iter()) {
                    self.ipam
                        .holders(subnet, usize::MAX)
                        .into_iter()
                        .for_each(|port| self.allocations.queue(port));
                }
            }
        }
    }

    /// Chooses the mode at the first start. A cluster in which a controller has run may rely on any subnet being open.
    pub(super) fn choose_vpc_mode(&mut self, has_ports: bool) {
        if self.stores().recorded_mode().is_none() {
            let served =
                self.vpcs.get(&self.config.cluster_router).is_some_and(|vpc| vpc.object.status.standby);
            self.stores.tenancy.record_mode(if has_ports || served {
                VpcMode::Warn
            } else {
                VpcMode::Enforce
            });
        }
    }

    pub(super) fn admit(&self, owner: &Owner, mut demand: Box<Demand>) -> RequestState {
        let (Owner::Pod(namespace, pod) | Owner::Attachment(namespace, pod, _)) = owner else {
            return RequestState::Demand(demand);
        };
        let Demand { request, from } = &mut *demand;
        // The target pod of a migration takes over the port of a running VM.
        let held = self.ipam.lease(&request.port).filter(|_| self.published(&request.port));
        if held.is_some_and(|held| self.may_inherit(held, owner) && self.fits(held, request)) {
            return RequestState::Demand(demand);
        }
        if !self.namespaces.contains_key(namespace) {
            return RequestState::Wait;
        }
        let refusal = |subnet: &Arc<str>| {
            self.refusal(namespace, pod, subnet).or_else(|| self.stores().abandonment(subnet))
        };
        // Further subnets are only places to look for a static address, or to go when the first is full.
        let first = request.subnets.first().and_then(refusal);
        let inherited = from.as_ref().and_then(|from| refusal(&self.ipam.lease(from)?.subnet));
        request.subnets.retain(|subnet| refusal(subnet).is_none());
        let is_static = request.v4.is_some() || request.v6.is_some() || !request.choices.is_empty();
        let mut problem = first.filter(|_| is_static || request.subnets.is_empty());
        if inherited.is_some() {
            *from = None;
        }
        if problem.is_none() && self.stores().is_restricted(namespace) {
            let vip = from.as_ref().and_then(|from| self.vips.objects.get(self.vips.vip_of_port(from)?));
            problem = match vip {
                Some(vip) => (!self.may_carry(namespace, pod, vip)).then(|| format!("Vip {}", vip.meta.name)),
                None => self.confine(namespace, request),
            }
            .map(|what| format!("{what} is not granted to the restricted namespace {namespace}"))
            .or_else(|| self.attachments.network_refusal(namespace, pod));
        }
        problem.map_or(RequestState::Demand(demand), |message| RequestState::Refuse(Error::Blocked(message)))
    }

    pub(super) fn refusal(&self, namespace: &Arc<str>, pod: &str, subnet: &Arc<str>) -> Option<String> {
        let (spec, bound) = (&self.subnet_views.get(subnet)?.spec, || self.namespace_subnets(namespace));
        let refusal = self.stores().pod_refusal(&self.config, (namespace, pod), (subnet, spec), bound)?;
        refusal.enforced.then_some(refusal.message)
    }

    /// Whether a new pod could take a Vip's addresses.
    pub(super) fn may_carry(&self, namespace: &Arc<str>, pod: &str, vip: &Vip) -> bool {
        let open = vip.spec.namespace.is_empty() && !self.stores().is_restricted(namespace);
        (open || *vip.spec.namespace == **namespace)
            && GeneratedFor::of(&vip.meta).is_none()
            && self.refusal(namespace, pod, &super::vips::subnet_of(vip).into()).is_none()
    }

    /// Keeps a restricted request inside its namespace's pools, and names what it asks for beyond them.
    fn confine(&self, namespace: &str, request: &mut Request) -> Option<String> {
        let granted = self.namespace_pools(namespace);
        if let Some(pool) = request.pools.values().flatten().find(|pool| !granted.contains(pool)) {
            return Some(format!("IPPool {pool}"));
        }
        if request.pools.is_empty() {
            self.bound_pools(request, namespace, true);
        }
        let choices = request.choices.iter().cloned().chain([Choice { v4: request.v4, v6: request.v6 }]);
        let addresses: Vec<IpAddr> = choices.flat_map(Choice::addresses).collect();
        for (name, subnet) in request.subnets.iter().filter_map(|name| self.subnet_views.get_key_value(name))
        {
            // IPAM does not know the MAC addresses of a physical network.
            if request.mac.is_some() && !(subnet.is_ovn() && subnet.spec.vlan.is_empty()) {
                return Some(format!("choosing a MAC address in subnet {name}"));
            }
            let nets = crds::net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default();
            let excluded = |ip| {
                subnet.spec.exclude_ips.iter().flat_map(|text| IpRange::parse(text)).any(|it| it.contains(ip))
            };
            for ip in addresses.iter().filter(|ip| nets.contains(ip)) {
                let allowed = match self.ipam.pool_of(name, *ip) {
                    Some(pool) => granted.contains(pool) || self.rack_pools(name).any(|rack| rack == pool),
                    None => !request.pools.contains_key(name) && !excluded(ip),
                };
                if !allowed || self.node_ips.contains(ip) {
                    return Some(format!("address {ip}"));
                }
            }
        }
        None
    }
}
