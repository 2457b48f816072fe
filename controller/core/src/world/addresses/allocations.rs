//! The lifecycle of allocations.
//!
//! A port gets its address before it is compiled, once the watches and the replica are loaded and existing
//! allocations are restored ([`World::restore_leases`]). The address is released when nothing wants the port
//! and its row and IP object are gone. A new pod of the same name inherits it only if a retention rule
//! applies and it satisfies the pod's request. Otherwise the pod waits for the release, so that no address is
//! ever in two rows.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crds::{keys, names};

use super::ip_requests::{Demand, RequestState};
use super::retries::Retries;
use super::standby::Unconfirmed;
use super::switch_ports::{self, UnwrittenPorts};
use crate::ipam::{Choice, Error, Family, Ipam, Request, mac};
use crate::model::isolation::NOT_ADMITTED;
use crate::model::projected::{Allocation, AllocationStatus};
use crate::model::watched::Meta;
use crate::world::tenants::admission;
use crate::world::tenants::holders;
use crate::world::tenants::probes::{self, ProbedPorts};
use crate::world::tenants::routed;
use crate::world::workloads::backups;
use crate::world::{ReadKey, World};

/// Who wants a port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::world) enum Owner {
    Pod(Arc<str>, Arc<str>),
    Node(Arc<str>),
    Vip(Arc<str>),
    Eip(Arc<str>),
    /// An IptablesEIP.
    Nat(Arc<str>),
    /// A secondary interface: the pod's namespace and name, and the provider.
    Attachment(Arc<str>, Arc<str>, Arc<str>),
    /// The multicast querier of that subnet.
    Querier(Arc<str>),
    /// The router port of an underlay subnet with `u2oInterconnection`.
    U2o(Arc<str>),
}

/// The former owner of a port: the pod's namespace and name, and the provider.
pub(super) type Departed = (Arc<str>, Arc<str>, Arc<str>);

/// Why a port has no address, and the subnets whose changes call for a retry.
struct Refusal {
    reason: Arc<str>,
    message: Arc<str>,
    subnets: Vec<Arc<str>>,
}

/// The state of ports around their allocations.
#[derive(Default)]
pub(in crate::world) struct AllocationState {
    /// Existing allocations have been restored, so new ones may be made.
    pub(in crate::world) started: bool,
    /// A source of the restore has changed since it ran.
    pub(in crate::world) stale: bool,
    pub(super) unconfirmed: Unconfirmed,
    /// Ports that something alive wants.
    pub(in crate::world) wanted: BTreeMap<Arc<str>, Owner>,
    /// Names of port rows in the replica.
    pub(in crate::world) rows: BTreeSet<Arc<str>>,
    pub(in crate::world) unwritten: UnwrittenPorts,
    /// The subnets that a port has found full since their switches last lost a port.
    pub(super) full_switches: BTreeSet<Arc<str>>,
    /// The rows that outlive a pod, so that a successor must not wait for their removal.
    pub(in crate::world) lasting: BTreeSet<Arc<str>>,
    /// The rows that held their subnet's gateway address at the time of the restore.
    pub(super) at_gateway: BTreeMap<Arc<str>, Allocation>,
    /// Ports whose new owner requests something other than the old allocation.
    pub(in crate::world) moving: BTreeSet<Arc<str>>,
    refused: BTreeMap<Arc<str>, Refusal>,
    /// Ports that wait, without a warning, for their namespace, a default subnet or a subnet's finalizer.
    waiting: BTreeSet<Arc<str>>,
    /// Ports that a follower could not serve, for when it becomes the leader.
    deferred: BTreeSet<Arc<str>>,
    pub(in crate::world) todo: VecDeque<Arc<str>>,
    retries: Retries,
    pub(in crate::world) probed: ProbedPorts,
    /// Deleted pods whose addresses are not released yet, by port.
    pub(in crate::world) departed: BTreeMap<Arc<str>, Departed>,
    queued: BTreeSet<Arc<str>>,
    /// Caches the errors of exhausted subnets for dynamic requests while one queue is processed.
    exhausted: BTreeMap<Dynamic, Error>,
}

/// The subnets and family of a dynamic request.
type Dynamic = (Vec<Arc<str>>, Option<Family>);

impl AllocationState {
    /// A row of that port is in the replica.
    pub(in crate::world) fn has_row(&self, port: &str) -> bool {
        self.rows.contains(port)
    }

    /// Why a port has no address.
    pub(in crate::world) fn refusal(&self, port: &str) -> Option<&Arc<str>> {
        self.refused.get(port).map(|refusal| &refusal.message)
    }

    /// Marks a source of the restore as changed, and queues the port.
    pub(in crate::world) fn changed(&mut self, port: Arc<str>) {
        self.stale = true;
        self.queue(port);
    }

    pub(in crate::world) fn queue(&mut self, port: Arc<str>) {
        self.unconfirmed.add(&port);
        if self.queued.insert(port.clone()) {
            self.todo.push_back(port);
        }
    }

    /// Withdraws the port if its owner satisfies `meant`, and returns whether it did.
    pub(in crate::world) fn unwant(&mut self, port: &str, meant: impl FnOnce(&Owner) -> bool) -> bool {
        self.wanted.get(port).is_some_and(meant) && self.wanted.remove(port).is_some()
    }

    /// Asks for another try of all failed and waiting ports.
    pub(in crate::world) fn retry_refused(&mut self) {
        self.retries.want();
    }

    pub(super) fn retry_in(&mut self, subnet: &Arc<str>) {
        let ports: Vec<_> =
            self.refused.iter().filter(|(_, r)| r.subnets.contains(subnet)).map(|(p, _)| p.clone()).collect();
        for port in ports {
            self.queue(port);
        }
    }

    pub(in crate::world) fn state(&self, ipam: &Ipam, port: &str) -> AllocationStatus {
        if let Some(refusal) = self.refused.get(port) {
            return AllocationStatus::Refused(refusal.reason.clone(), refusal.message.clone());
        }
        if self.moving.contains(port) {
            return AllocationStatus::Moving;
        }
        match ipam.lease(port) {
            Some(allocation) => AllocationStatus::Held(allocation.clone()),
            None if self.deferred.contains(port) => AllocationStatus::Pending,
            None => AllocationStatus::None,
        }
    }
}

impl World {
    pub(in crate::world) fn want_pod(&mut self, namespace: &Arc<str>, name: &Arc<str>) {
        if let Some(machine) = self.vms.of_pod(namespace, name).cloned() {
            return self.want_vm(&(namespace.clone(), machine));
        }
        self.requeue_retained_of(namespace, name);
        let port: Arc<str> = names::pod_port(name, namespace, keys::DEFAULT_PROVIDER).into();
        let interfaces = self.interfaces(namespace, name);
        let replaced = interfaces.is_some_and(|interfaces| !interfaces.default);
        if !replaced && self.pod_view(namespace, name).is_some_and(|pod| pod.wants_network) {
            self.note_owner_of(&port, namespace, name);
            self.allocations.wanted.insert(port.clone(), Owner::Pod(namespace.clone(), name.clone()));
            self.allocations.departed.remove(&port);
        } else if self.allocations.unwant(&port, |owner| matches!(owner, Owner::Pod(..)))
            && self.ipam.lease(&port).is_some()
        {
            let provider = keys::DEFAULT_PROVIDER.into();
            self.allocations.departed.insert(port.clone(), (namespace.clone(), name.clone(), provider));
        }
        self.allocations.changed(port);
    }

    pub(in crate::world) fn want_node(&mut self, name: &Arc<str>) {
        let port: Arc<str> = names::node_port(name).into();
        if self.nodes.contains_key(name) {
            self.claim(&port, Owner::Node(name.clone()));
        } else {
            self.allocations.wanted.remove(&port);
            self.reconsider_name(&port);
        }
        self.allocations.changed(port);
    }

    /// Whether another restore might give a different result.
    pub(crate) fn leases_stale(&self) -> bool {
        self.allocations.stale
    }

    /// The numbers of allocated, failed and moving ports.
    pub(crate) fn lease_counts(&self) -> (usize, usize, usize) {
        (self.ipam.len(), self.allocations.refused.len(), self.allocations.moving.len())
    }

    pub(in crate::world) fn owner_meta(&self, owner: &Owner) -> Option<&Meta> {
        match owner {
            Owner::Pod(namespace, name) | Owner::Attachment(namespace, name, _) => {
                Some(&self.stored_pod(namespace, name)?.object.meta)
            }
            Owner::Node(name) => Some(&self.nodes.get(name)?.object.meta),
            Owner::Vip(name) => Some(&self.vips.objects.get(name)?.meta),
            Owner::Eip(name) => Some(&self.eips.objects.get(name)?.meta),
            Owner::Nat(name) => Some(&self.nat_eip(name)?.meta),
            Owner::Querier(subnet) | Owner::U2o(subnet) => Some(&self.subnets.get(subnet)?.meta),
        }
    }

    /// Processes the queued ports. Only a leader (`give`) allocates; a follower learns from the leader's IP
    /// objects.
    pub(crate) fn settle_leases(&mut self, give: bool) {
        self.settle_leases_at(give, None);
    }

    /// When a postponed retry is due.
    pub(crate) fn retry_at(&self) -> Option<u64> {
        self.allocations.retries.wake_at()
    }

    /// Queues the ports to retry, and puts those with a published address first.
    fn queue_retries(&mut self, now_ms: Option<u64>) {
        let AllocationState { retries, waiting, refused, .. } = &mut self.allocations;
        let wanted = retries.take(now_ms, waiting.iter().chain(refused.keys()));
        let Some(wanted) = wanted else { return };
        for port in wanted {
            self.allocations.waiting.remove(&port);
            self.allocations.queue(port);
        }
        let mut todo = std::mem::take(&mut self.allocations.todo);
        todo.make_contiguous().sort_by_cached_key(|port| backups::rank(self, port));
        self.allocations.todo = todo;
    }

    /// The same as [`Self::settle_leases`]. With a time, it may postpone retries.
    pub(crate) fn settle_leases_at(&mut self, give: bool, now_ms: Option<u64>) {
        if !self.allocations.started {
            return;
        }
        if give {
            self.allocations.unconfirmed = Unconfirmed::All;
            for port in self.allocations.deferred.iter().cloned().collect::<Vec<_>>() {
                self.allocations.queue(port);
            }
        }
        self.allocations.exhausted.clear();
        self.queue_retries(now_ms);
        while let Some(port) = self.allocations.todo.pop_front() {
            self.allocations.queued.remove(&port);
            self.learn(&port, give);
            self.settle_port(&port, give);
            switch_ports::note_unwritten(self, &port);
            probes::index(self, &port);
            self.update_orphan(&port);
            self.update_protection(&port);
            self.note_urgency(port);
            if self.allocations.todo.is_empty() {
                self.queue_retries(now_ms);
            }
        }
    }

    fn note_urgency(&mut self, port: Arc<str>) {
        let stuck = self.allocations.waiting.contains(&port) || self.allocations.refused.contains_key(&port);
        if stuck && (self.published(&port) || self.ips.contains_key(&port) || self.allocations.has_row(&port))
        {
            self.allocations.retries.urgent.insert(port);
        } else {
            self.allocations.retries.urgent.remove(&port);
        }
    }

    /// Learns an allocation from an IP object that the leader or a user created.
    fn learn(&mut self, port: &Arc<str>, give: bool) {
        // On the leader, the allocation precedes its IP object. On a follower, a row or the annotations confirm it.
        let is_confirmed = || give || self.allocations.rows.contains(port) || self.published(port);
        if (self.ipam.lease(port).is_some() && is_confirmed()) || self.vips.vip_of_port(port).is_some() {
            return;
        }
        let Some(allocation) = self.ips.get(port).and_then(|ip| self.of_ip(ip)) else { return };
        let held = self.ipam.lease(port);
        let differs = |held: &Allocation| {
            (&held.subnet, held.v4, held.v6) != (&allocation.subnet, allocation.v4, allocation.v6)
        };
        if held.is_some_and(|held| differs(held)) {
            self.ipam.release(port);
            self.changed.insert(ReadKey::Lease(port.clone()));
        }
        self.restore(allocation);
    }

    fn settle_port(&mut self, port: &Arc<str>, give: bool) {
        let before = self.allocations.state(&self.ipam, port);
        self.allocations.deferred.remove(port);
        let leftovers =
            self.allocations.rows.contains(port) || self.ips.contains_key(port) || self.eips.eip_row(port);
        let wanted = self.allocations.wanted.get(port).cloned();
        if give && wanted.is_some() && self.ipam.lease(port).is_none() && self.awaited(port) {
            // The reservation was made for the port's current owner.
            self.reserve(port, give);
        }
        let held = self.ipam.lease(port).cloned();
        let Some(owner) = wanted.or_else(|| self.pass_on(port)) else {
            self.allocations.waiting.remove(port);
            self.allocations.moving.remove(port);
            let kept = self.update_retention(port, false);
            if !kept {
                self.allocations.refused.remove(port);
            }
            match held {
                Some(allocation) if !kept && !leftovers => self.free(&allocation),
                None if kept => self.reserve(port, give),
                _ => {}
            }
            if self.ipam.lease(port).is_none() {
                self.update_retention(port, false);
            }
            return self.note_allocation(port, &before);
        };
        self.settle_wanted(port, &owner, (held, leftovers), give);
        self.update_retention(port, true);
        self.note_allocation(port, &before);
    }

    /// Passes an unwanted port name to a Vip or OvnEip that had yielded it to a pod.
    fn pass_on(&mut self, port: &Arc<str>) -> Option<Owner> {
        let heir = self.waiting_eip(port).or_else(|| self.waiting_vip(port))?;
        if self.keeps(port) {
            return None;
        }
        self.allocations.wanted.insert(port.clone(), heir.clone());
        match &heir {
            Owner::Eip(name) => self.project_eip(name),
            Owner::Vip(name) => self.project_vip(name),
            _ => {}
        }
        Some(heir)
    }

    /// Whether a user's reservation is still pending.
    fn awaited(&self, port: &Arc<str>) -> bool {
        self.ips.get(port).is_some_and(|ip| ip.meta.deleting_at.is_none() && self.unserved(ip))
    }

    /// Allocates the address of a pending reservation.
    fn reserve(&mut self, port: &Arc<str>, give: bool) {
        if !give {
            self.allocations.deferred.insert(port.clone());
            return;
        }
        let asked = self.ips.get(port).map(|ip| self.reservation_request(ip));
        if let Some(Ok(request)) = &asked
            && request.subnets.iter().any(|subnet| self.awaits_finalizer(subnet))
        {
            self.allocations.waiting.insert(port.clone());
            return;
        }
        let result = match asked {
            Some(Ok(request)) => self.ipam.allocate(&request).map_err(|error| (error, request.subnets)),
            Some(Err(error)) => Err((error, Vec::new())),
            None => return,
        };
        match result {
            Ok(_) => {
                self.allocations.refused.remove(port);
            }
            Err((error, subnets)) => self.refuse(port, &error, subnets),
        }
    }

    fn settle_wanted(
        &mut self,
        port: &Arc<str>,
        owner: &Owner,
        (mut held, leftovers): (Option<Arc<Allocation>>, bool),
        give: bool,
    ) {
        if let Owner::Pod(namespace, pod) | Owner::Attachment(namespace, pod, _) = owner
            && let Some(allocation) = &held
            && let Some(why) = admission::eviction(self, namespace, pod, &allocation.subnet)
        {
            if leftovers {
                let message = format!("{why}; this pod is disconnected").into();
                let refusal = Refusal { reason: NOT_ADMITTED.into(), message, subnets: Vec::new() };
                self.allocations.refused.insert(port.clone(), refusal);
                self.allocations.moving.insert(port.clone());
                return;
            }
            self.allocations.moving.remove(port);
            self.free(allocation);
            held = None;
        }
        let uid = self.owner_meta(owner).map(|meta| meta.uid.clone()).unwrap_or_default();
        let serves = held.as_ref().is_some_and(|allocation| allocation.owner == uid);
        let moving = self.allocations.moving.contains(port);
        // This address follows the subnet's spec in place, and stays if the new one is refused.
        let follows_spec = matches!(owner, Owner::U2o(_)) && !moving;
        if serves && !moving && !follows_spec {
            self.allocations.refused.remove(port);
            return;
        }
        let ask = self.ask(port, owner, &uid);
        if let Some(allocation) = held.filter(|_| !follows_spec) {
            let inherited = match &ask {
                RequestState::Demand(demand) => {
                    self.may_inherit(&allocation, owner)
                        && self.fits(&allocation, &demand.request)
                        && self.ipam.allocate(&demand.request).is_ok()
                }
                // Without a row or an IP object, a restart would not find the address either.
                RequestState::Wait if leftovers => {
                    self.allocations.waiting.insert(port.clone());
                    return;
                }
                RequestState::Wait | RequestState::Refuse(_) => false,
            };
            if inherited {
                self.allocations.waiting.remove(port);
                self.allocations.moving.remove(port);
                self.allocations.refused.remove(port);
                return;
            }
            if leftovers {
                self.allocations.moving.insert(port.clone());
                if let RequestState::Refuse(error) = ask {
                    self.refuse(port, &error, Vec::new());
                }
                return;
            }
            self.allocations.moving.remove(port);
            self.free(&allocation);
        }
        if let Some(backups::Replacement { reason, message }) =
            backups::replacement_of_port(self, port, owner)
        {
            let refusal = Refusal { reason: reason.into(), message: message.into(), subnets: Vec::new() };
            self.allocations.refused.insert(port.clone(), refusal);
            return;
        }
        match ask {
            RequestState::Wait => {
                self.allocations.waiting.insert(port.clone());
            }
            RequestState::Refuse(error) => self.refuse(port, &error, Vec::new()),
            RequestState::Demand(_) if !give => {
                self.allocations.deferred.insert(port.clone());
            }
            RequestState::Demand(demand) => self.give(port, owner, &uid, &demand),
        }
    }

    fn give(&mut self, port: &Arc<str>, owner: &Owner, uid: &Arc<str>, demand: &Demand) {
        let request = &demand.request;
        let dynamic = request.v4.is_none()
            && request.v6.is_none()
            && request.mac.is_none()
            && request.choices.is_empty()
            && request.pools.is_empty();
        let handed = demand.from.as_ref().and_then(|from| {
            let allocation = self.ipam.hand_to(from, port, uid)?;
            Some((from.clone(), allocation))
        });
        if let Some((from, _)) = handed {
            self.allocations.refused.remove(port);
            self.allocations.waiting.remove(port);
            self.vip_taken(&from, port);
            self.retention.forget(&from);
            self.allocations.departed.remove(&from);
            self.changed.insert(ReadKey::Lease(from.clone()));
            self.allocations.changed(from);
            return;
        }
        let kind: Option<Dynamic> = dynamic.then(|| (request.subnets.clone(), request.family));
        let known = kind.as_ref().and_then(|kind| self.allocations.exhausted.get(kind).cloned());
        let result = match (known, switch_ports::avoid_full_switches(self, owner, request)) {
            (Some(error), _) => Err(error),
            (None, Some((narrowed, error))) => self.ipam.allocate(&narrowed).or(Err(error)),
            (None, None) => self.ipam.allocate(request),
        };
        match result {
            Ok(_) => {
                self.allocations.refused.remove(port);
                self.allocations.waiting.remove(port);
            }
            Err(error) => {
                if let Some(kind) = kind.filter(|_| matches!(error, Error::Exhausted { .. })) {
                    self.allocations.exhausted.insert(kind, error.clone());
                }
                let stuck = self.owner_meta(owner).and_then(|meta| self.retention.dead_lock(meta, &error));
                self.refuse(port, &error, request.subnets.clone());
                if let Some((message, refusal)) = stuck.zip(self.allocations.refused.get_mut(port)) {
                    (refusal.reason, refusal.message) = ("RolloutDeadlock".into(), message);
                }
            }
        }
    }

    fn refuse(&mut self, port: &Arc<str>, error: &Error, subnets: Vec<Arc<str>>) {
        let asker = self.allocations.wanted.get(port).and_then(|owner| self.owner_meta(owner));
        let error =
            holders::hide(self, &asker.map(|meta| meta.namespace.clone()).unwrap_or_default(), error.clone());
        let refusal = Refusal { reason: error.reason().into(), message: error.to_string().into(), subnets };
        self.allocations.refused.insert(port.clone(), refusal);
    }

    pub(in crate::world) fn free(&mut self, allocation: &Allocation) {
        self.emit_release(allocation);
        if !self.vip_returns(&allocation.port) {
            self.ipam.release(&allocation.port);
        }
        if !self.allocations.wanted.contains_key(&allocation.port) {
            self.retention.forget(&allocation.port);
        }
        self.allocations.exhausted.retain(|(subnets, _), _| !subnets.contains(&allocation.subnet));
        self.allocations.retry_in(&allocation.subnet);
        if routed::counts_towards_quota(self, &allocation.subnet) {
            self.allocations.retry_refused();
        }
    }

    fn note_allocation(&mut self, port: &Arc<str>, before: &AllocationStatus) {
        if self.allocations.state(&self.ipam, port) != *before {
            self.changed.insert(ReadKey::Lease(port.clone()));
            if let Some(vip) = self.vips.vip_of_port(port).cloned() {
                self.project_vip(&vip);
                self.allocations.retry_refused();
            }
            if let Some(eip) = self.eips.eip_of_port(port).cloned() {
                self.project_eip(&eip);
            }
        }
    }

    pub(in crate::world) fn fits(&self, allocation: &Allocation, request: &Request) -> bool {
        let family = match request.family {
            Some(Family::V4) => allocation.v6.is_none(),
            Some(Family::V6) => allocation.v4.is_none(),
            None => true,
        };
        let pooled = request.pools.get(&allocation.subnet).is_none_or(|pools| {
            let mut of = allocation.ips().filter_map(|ip| self.ipam.pool_of(&allocation.subnet, ip));
            of.any(|pool| pools.contains(pool))
        });
        family
            && pooled
            && request.subnets.contains(&allocation.subnet)
            && Choice { v4: request.v4, v6: request.v6 }.is_held_by(allocation)
            && (request.choices.is_empty()
                || request.choices.iter().any(|choice| choice.is_held_by(allocation)))
            && request.mac.is_none_or(|wanted| mac::parse(&allocation.mac) == Some(wanted))
    }
}
