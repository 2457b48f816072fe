//! Addresses that outlive their pod; see `docs/tasks/addresses.md`.
//!
//! The IP object records the workload for which an address is retained. A new pod of a Deployment takes over
//! one of its retained ports. Where evidence is missing, such as a StatefulSet's UID after a restart, the
//! address is retained.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{keys, names, net};

use super::workload_ports::{PortState, WorkloadPortIndex};
use crate::ipam::{Error, PoolRequest, Request, pool_request};
use crate::model::compiled::Kind;
use crate::model::projected::{Allocation, INSTANCE, MACHINE, RetainedView};
use crate::model::watched::{Ip, Meta, StringMap, Workload};
use crate::world::addresses::allocations::Owner;
use crate::world::tenants::admission;
use crate::world::tenants::routed;
use crate::world::{ByName, Views, World};

/// Kind, namespace, name.
pub(super) type WorkloadKey = (Kind, Arc<str>, Arc<str>);

/// How long an address stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::world) enum Policy {
    /// While the workload may have that pod: the default for StatefulSets, and `immutable`.
    Workload,
    /// Until its IP object is deleted by hand: `never`.
    Never,
}

/// The workload for which a port's address is retained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Record {
    workload: WorkloadKey,
    /// The workload's UID, if a pod named it.
    uid: Option<Arc<str>>,
    policy: Policy,
    /// The value of the annotation, or empty.
    asked: Arc<str>,
    pod: Arc<str>,
    node: Arc<str>,
    /// The port's provider, which [`World::record`] derives from its name.
    provider: Arc<str>,
}

/// The retention state.
#[derive(Default)]
pub(in crate::world) struct Retention {
    pub(in crate::world) workloads: BTreeMap<WorkloadKey, Arc<Workload>>,
    pub(in crate::world) kept: Views<RetainedView>,
    /// By port.
    records: ByName<Record>,
    /// Ports with a record.
    workload_ports: WorkloadPortIndex,
}

impl Retention {
    /// Whether the port's address may outlive its pod.
    pub(in crate::world) fn has_record(&self, port: &str) -> bool {
        self.records.contains_key(port)
    }

    /// A workload was recreated under the same name, and inherits nothing.
    pub(in crate::world) fn recreated(&mut self, key: &WorkloadKey, old: &Arc<str>) {
        for port in self.workload_ports.idle(key) {
            if let Some(record) = self.records.get_mut(port) {
                record.uid = Some(old.clone());
            }
        }
    }

    pub(in crate::world) fn forget(&mut self, port: &Arc<str>) {
        let Some(record) = self.records.remove(port) else { return };
        let gone = PortState { allocated: false, idle: false, busy: false };
        self.workload_ports.put((&record.workload, &record.provider), port, gone);
    }

    /// A hint for the error if the pod's rollout is deadlocked.
    pub(in crate::world) fn dead_lock(&self, meta: &Meta, error: &Error) -> Option<Arc<str>> {
        if !matches!(error, Error::PoolExhausted { .. } | Error::ListExhausted { .. }) {
            return None;
        }
        let (key, _) = workload_of(meta).filter(|(key, _)| key.0 == Kind::Deployment)?;
        let workload = self.workloads.get(&key)?;
        (workload.unavailable == 0 && workload.surge > 0).then(|| {
            format!(
                "{error}. The rollout of Deployment {} is blocked: it starts new pods before it stops old \
                 ones (maxUnavailable 0, maxSurge {}), and no address is free for them. Add {} addresses, \
                 or set maxSurge 0 and maxUnavailable 1",
                key.2, workload.surge, workload.surge
            )
            .into()
        })
    }
}

/// The key of a pod's workload, and its UID if the pod names it. A Deployment's name is its ReplicaSet's
/// without the pod template hash.
pub(in crate::world) fn workload_of(meta: &Meta) -> Option<(WorkloadKey, Option<Arc<str>>)> {
    meta.owners.iter().find_map(|owner| {
        let group = owner.api_version.split_once('/').map_or("", |(group, _)| group);
        match (group, &*owner.kind) {
            ("apps", "StatefulSet") if meta.name.starts_with(&*owner.name) => {
                let key = (Kind::StatefulSet, meta.namespace.clone(), owner.name.clone());
                Some((key, Some(owner.uid.clone())))
            }
            ("apps", "ReplicaSet") => {
                let hash = meta.labels.get("pod-template-hash")?;
                let name = owner.name.strip_suffix(&**hash)?.strip_suffix('-')?;
                Some(((Kind::Deployment, meta.namespace.clone(), name.into()), None))
            }
            _ => None,
        }
    })
}

/// The trailing number of a pod's name.
pub(in crate::world) fn ordinal(pod: &str) -> Option<u64> {
    pod.rsplit_once('-')?.1.parse().ok()
}

/// What the annotation `ip_retain` of a pod asks for.
///
/// # Errors
/// [`Error::InvalidRequest`] for another word, or one that has no meaning for the pod.
pub(in crate::world) fn asked(meta: &Meta) -> Result<Option<Policy>, Error> {
    let text = meta.annotations.get(keys::IP_RETAIN).map_or("", |text| text.trim());
    match text {
        "" => Ok(None),
        "never" => Ok(Some(Policy::Never)),
        "immutable" if workload_of(meta).is_some() || instance_of(meta).is_some() => {
            Ok(Some(Policy::Workload))
        }
        "immutable" => Err(Error::InvalidRequest(format!(
            "annotation {}: immutable requires a pod of a Deployment or StatefulSet; use never to retain \
             the address by pod name, or remove the annotation",
            keys::IP_RETAIN
        ))),
        other => Err(Error::InvalidRequest(format!(
            "annotation {}: {other:?} is unknown; use immutable or never, or remove it",
            keys::IP_RETAIN
        ))),
    }
}

/// The instance of a virtual machine that a pod runs.
fn instance_of(meta: &Meta) -> Option<Arc<str>> {
    crate::world::project::owner(meta).filter(|(kind, _)| &**kind == INSTANCE).map(|(_, name)| name)
}

fn record_of_pod(meta: &Meta, node: &Arc<str>, keep_vm_ip: bool) -> Option<Record> {
    let asked = asked(meta).ok()?;
    if let Some(machine) = instance_of(meta).filter(|_| keep_vm_ip) {
        return Some(Record {
            workload: (Kind::VirtualMachine, meta.namespace.clone(), machine.clone()),
            uid: None,
            policy: asked.unwrap_or(Policy::Workload),
            asked: meta.annotations.get(keys::IP_RETAIN).cloned().unwrap_or_default(),
            pod: machine,
            node: node.clone(),
            provider: Arc::default(),
        });
    }
    if asked.is_none() && !meta.owners.iter().any(|owner| &*owner.kind == "StatefulSet") {
        return None;
    }
    let (workload, uid) = match workload_of(meta) {
        Some((key, uid)) if key.0 == Kind::StatefulSet || asked.is_some() => (key, uid),
        _ => {
            asked.filter(|policy| *policy == Policy::Never)?;
            ((Kind::Pod, meta.namespace.clone(), meta.name.clone()), None)
        }
    };
    Some(Record {
        workload,
        uid,
        policy: asked.unwrap_or(Policy::Workload),
        asked: meta.annotations.get(keys::IP_RETAIN).cloned().unwrap_or_default(),
        pod: meta.name.clone(),
        node: node.clone(),
        provider: Arc::default(),
    })
}

fn record_of_ip(ip: &Ip, keep_vm_ip: bool) -> Option<Record> {
    let namespace = ip.spec.namespace.clone();
    let asked = ip.meta.annotations.get(keys::IP_RETAIN).cloned().unwrap_or_default();
    let named = ip.meta.annotations.get(keys::IP_RETAIN_FOR).and_then(|text| text.split_once('/'));
    let workload = match named {
        Some(("Deployment", name)) => (Kind::Deployment, namespace, name.into()),
        Some(("StatefulSet", name)) => (Kind::StatefulSet, namespace, name.into()),
        Some((MACHINE, name)) => (Kind::VirtualMachine, namespace, name.into()),
        Some(("Pod", name)) => (Kind::Pod, namespace, name.into()),
        _ if &*ip.spec.pod_type == MACHINE && keep_vm_ip => {
            (Kind::VirtualMachine, namespace, ip.spec.pod_name.clone())
        }
        _ if &*ip.spec.pod_type == "StatefulSet" => {
            let (set, number) = ip.spec.pod_name.rsplit_once('-')?;
            number.parse::<u64>().ok()?;
            (Kind::StatefulSet, namespace, set.into())
        }
        _ => return None,
    };
    Some(Record {
        workload,
        uid: None,
        policy: if &*asked == "never" { Policy::Never } else { Policy::Workload },
        asked,
        pod: ip.spec.pod_name.clone(),
        node: ip.spec.node_name.clone(),
        provider: Arc::default(),
    })
}

impl Record {
    /// The IP object's annotations that identify the workload after a restart. As in Kube-OVN, type and name
    /// suffice for StatefulSets and VMs.
    fn annotations(&self) -> StringMap {
        if self.asked.is_empty() {
            return StringMap::new();
        }
        let kind = match self.workload.0 {
            Kind::StatefulSet => "StatefulSet",
            Kind::Deployment => "Deployment",
            Kind::VirtualMachine => MACHINE,
            _ => "Pod",
        };
        StringMap::from([
            (keys::IP_RETAIN.into(), self.asked.clone()),
            (keys::IP_RETAIN_FOR.into(), format!("{kind}/{}", self.workload.2).into()),
        ])
    }
}

/// Annotations that the IP object of a pod needs to be kept after it.
pub(in crate::world) fn annotations(meta: &Meta, keep_vm_ip: bool) -> StringMap {
    record_of_pod(meta, &"".into(), keep_vm_ip).map(|record| record.annotations()).unwrap_or_default()
}

/// Only users create IP objects without both Weir's finalizer and its label.
pub(in crate::world) fn made_by_user(ip: &Ip) -> bool {
    let managed = |f: &Arc<str>| matches!(&**f, keys::FINALIZER | keys::DEPRECATED_FINALIZER);
    !ip.meta.finalizers.iter().any(managed) && !ip.meta.labels.contains_key(keys::IP_RESERVED_LABEL)
}

/// Whether a user has reserved the address.
pub(in crate::world) fn reserved(ip: &Ip) -> bool {
    ip.meta.labels.get(keys::IP_RESERVED_LABEL).is_some_and(|value| &**value == "true")
}

impl World {
    pub(in crate::world) fn set_workload(&mut self, kind: Kind, workload: Arc<Workload>) {
        let key = (kind, workload.meta.namespace.clone(), workload.meta.name.clone());
        let old = self.retention.workloads.insert(key.clone(), workload.clone());
        let same = old.is_some_and(|old| {
            (old.replicas, old.start, old.surge, old.unavailable, &old.template, &old.meta.uid)
                == (
                    workload.replicas,
                    workload.start,
                    workload.surge,
                    workload.unavailable,
                    &workload.template,
                    &workload.meta.uid,
                )
                && old.meta.deleting_at.is_some() == workload.meta.deleting_at.is_some()
        });
        if !same {
            if workload.start != 0 {
                self.allocations.retry_refused();
            }
            self.queue_idle(&key);
        }
    }

    pub(in crate::world) fn remove_workload(&mut self, key: &WorkloadKey) {
        self.retention.workloads.remove(key);
        self.queue_idle(key);
    }

    /// Re-evaluates retained ports after a change of a subnet or of a namespace's subnets.
    pub(in crate::world) fn requeue_retained(
        &mut self,
        concerned: impl Fn(&RetainedView, &Allocation) -> bool,
    ) {
        let kept = self.retention.kept.iter().filter(|(port, view)| {
            self.ipam.lease(port).is_some_and(|allocation| concerned(view, allocation))
        });
        for port in kept.map(|(port, _)| port.clone()).collect::<Vec<_>>() {
            self.allocations.queue(port);
        }
    }

    pub(super) fn queue_idle(&mut self, key: &WorkloadKey) {
        for port in self.retention.workload_ports.idle(key).cloned().collect::<Vec<_>>() {
            self.allocations.queue(port);
        }
    }

    /// Records the workload for which a pod's address will be retained.
    pub(in crate::world) fn note_owner_of(&mut self, port: &Arc<str>, namespace: &str, name: &str) {
        let Some(stored) = self.stored_pod(namespace, name) else { return };
        let record = record_of_pod(&stored.object.meta, &stored.object.node, self.config.keep_vm_ip);
        match record {
            Some(record) => self.record(port, record),
            None => self.retention.forget(port),
        }
    }

    fn record(&mut self, port: &Arc<str>, record: Record) {
        let provider = names::provider_in(port, &record.pod, &record.workload.1);
        let record = Record { provider: provider.unwrap_or(keys::DEFAULT_PROVIDER).into(), ..record };
        let ports_of = |record: &Record| (record.workload.clone(), record.provider.clone());
        let moved = self.retention.records.get(port).is_some_and(|old| ports_of(old) != ports_of(&record));
        if moved {
            self.retention.forget(port);
        }
        self.retention.records.insert(port.clone(), record);
    }

    /// Records the workload that an IP object names, unless a pod has already done so.
    pub(in crate::world) fn note_record(&mut self, ip: &Ip) {
        if !self.retention.records.contains_key(&ip.meta.name)
            && !self.allocations.wanted.contains_key(&ip.meta.name)
            && let Some(record) = record_of_ip(ip, self.config.keep_vm_ip)
        {
            self.record(&ip.meta.name.clone(), record);
        }
    }

    /// Decides whether a port is retained, and returns the result.
    pub(in crate::world) fn update_retention(&mut self, port: &Arc<str>, wanted: bool) -> bool {
        let kept = if wanted { None } else { self.keep(port) };
        let is_kept = kept.is_some();
        let allocated = self.ipam.lease(port).is_some();
        if let Some(record) = self.retention.records.get(port) {
            let state = PortState { allocated, idle: allocated && is_kept, busy: allocated && wanted };
            let ports_of = (&record.workload, &record.provider);
            // The workload may now exceed its limit, so re-evaluate its last idle port.
            let more = self.retention.workload_ports.put(ports_of, port, state);
            let ports_of = self.retention.workload_ports.of(ports_of.0, ports_of.1).filter(|_| more);
            let last = ports_of.and_then(|ports_of| ports_of.idle().next_back()).filter(|last| *last != port);
            if let Some(last) = last.cloned() {
                self.allocations.queue(last);
            }
        }
        self.retention.kept.set(port, kept.map(Arc::new));
        is_kept
    }

    /// Whether an owner may take over an allocation that is not known to be its own.
    pub(in crate::world) fn may_inherit(&self, allocation: &Allocation, owner: &Owner) -> bool {
        let (Owner::Pod(..) | Owner::Attachment(..), Some(pod)) = (owner, self.owner_meta(owner)) else {
            return true;
        };
        let ip = self.ips.get(&allocation.port);
        let kept = |ip: &Arc<Ip>| {
            let forever = ip.meta.annotations.get(keys::IP_RETAIN).is_some_and(|policy| &**policy == "never");
            forever || reserved(ip) || made_by_user(ip)
        };
        // A leader may have stopped between writing the IP object and annotating the pod.
        let own = allocation.owner.is_empty()
            && !self.allocations.moving.contains(&allocation.port)
            && ip.is_none_or(|ip| ip.meta.created_at >= pod.created_at);
        own || allocation.owner == pod.uid
            || self.allocations.lasting.contains(&allocation.port)
            || self.retention.records.contains_key(&allocation.port)
            || ip.is_some_and(kept)
    }

    /// Whether an unwanted port's address is retained.
    pub(in crate::world) fn keeps(&self, port: &Arc<str>) -> bool {
        self.keep(port).is_some()
    }

    fn keep(&self, port: &Arc<str>) -> Option<RetainedView> {
        let ip = self.ips.get(port);
        if ip.is_some_and(|ip| ip.meta.deleting_at.is_some()) {
            return None;
        }
        let uid = ip.map(|ip| ip.meta.uid.clone());
        if let Some(ip) =
            ip.filter(|ip| reserved(ip) || (made_by_user(ip) && !self.allocations.has_row(port)))
        {
            return Some(RetainedView {
                pod: ip.spec.pod_name.clone(),
                namespace: ip.spec.namespace.clone(),
                pod_type: ip.spec.pod_type.clone(),
                node: ip.spec.node_name.clone(),
                reserved: true,
                row: false,
                annotations: StringMap::new(),
                uid,
            });
        }
        let allocation = self.ipam.lease(port)?;
        let record = self.retention.records.get(port)?;
        let evicted =
            admission::eviction(self, &record.workload.1, &record.pod, &allocation.subnet).is_some();
        if evicted || !self.retains(port, record, allocation) {
            return None;
        }
        let pod_type = match record.workload.0 {
            Kind::StatefulSet => "StatefulSet",
            Kind::VirtualMachine => MACHINE,
            _ => "",
        };
        Some(RetainedView {
            pod: record.pod.clone(),
            namespace: record.workload.1.clone(),
            pod_type: pod_type.into(),
            node: record.node.clone(),
            reserved: false,
            // Another CNI's interface has no row.
            row: record.workload.0 != Kind::Deployment && self.of_ovn(&allocation.subnet),
            annotations: record.annotations(),
            uid,
        })
    }

    fn retains(&self, port: &Arc<str>, record: &Record, allocation: &Allocation) -> bool {
        if record.policy == Policy::Never {
            // A tenant cannot delete IP objects, so its addresses end with its network.
            let subnet = &allocation.subnet;
            if routed::is_shared_by_blocks(subnet) {
                return self.namespaces.contains_key(&record.workload.1);
            }
            return !self.terminating_subnets.contains(subnet)
                || self.stores().tenant_of(Kind::Subnet, subnet).is_none();
        }
        if record.workload.0 == Kind::VirtualMachine {
            return self.vm_retains(port, &record.workload, record.uid.as_ref(), allocation);
        }
        let Some(workload) = self.retention.workloads.get(&record.workload) else { return false };
        let same = record.uid.as_ref().is_none_or(|uid| *uid == workload.meta.uid);
        if !same
            || workload.meta.deleting_at.is_some()
            || !self.still_served(&record.workload.1, &workload.template, allocation)
        {
            return false;
        }
        if record.workload.0 == Kind::StatefulSet {
            if !self.still_has(port, record) {
                return false;
            }
            let range = workload.start..workload.start.saturating_add(workload.replicas);
            return ordinal(&record.pod).is_some_and(|ordinal| range.contains(&ordinal));
        }
        // One address per possible pod on each network.
        let may = usize::try_from(workload.replicas.saturating_add(workload.surge)).unwrap_or(usize::MAX);
        let ports_of = self.retention.workload_ports.of(&record.workload, &record.provider);
        ports_of.map_or(may > 0, |ports_of| ports_of.has_room(port, may))
    }

    /// Whether the port's pod, if any, still has this interface. One whose definition is missing counts as
    /// present.
    fn still_has(&self, port: &Arc<str>, record: &Record) -> bool {
        let (namespace, name) = (&record.workload.1, &record.pod);
        if !self.pod_view(namespace, name).is_some_and(|pod| pod.wants_network) {
            return true;
        }
        let interfaces = self.interfaces(namespace, name);
        let of_default = *record.provider == *keys::DEFAULT_PROVIDER;
        let Some(interfaces) = interfaces else { return of_default };
        (of_default && interfaces.default)
            || interfaces.problem.is_some()
            || interfaces.list.iter().any(|other| other.port == *port)
    }

    /// Re-evaluates the retained ports of this pod name, which may have lost an interface.
    pub(in crate::world) fn requeue_retained_of(&mut self, namespace: &str, name: &str) {
        let base: Arc<str> = names::pod_port(name, namespace, keys::DEFAULT_PROVIDER).into();
        let kept = self.retention.kept.range(base.clone()..).map(|(port, _)| port);
        let kept: Vec<_> = kept.take_while(|port| port.starts_with(&*base)).cloned().collect();
        for port in kept {
            self.allocations.queue(port);
        }
    }

    /// The next pod would be on this subnet again, and could have the address.
    pub(super) fn still_served(
        &self,
        namespace: &str,
        template: &StringMap,
        allocation: &Allocation,
    ) -> bool {
        let Some(subnet) = self.subnet_views.get(&allocation.subnet) else { return false };
        let nets = net::parse_dual_cidrs(&subnet.spec.cidr_block).unwrap_or_default();
        let inside = |ip: std::net::IpAddr| subnet.invalid.is_some() || nets.contains(&ip);
        if ![allocation.v4.map(Into::into), allocation.v6.map(Into::into)].into_iter().flatten().all(inside) {
            return false;
        }
        if subnet.spec.provider != keys::DEFAULT_PROVIDER {
            // An attachment's subnet is its provider's.
            return true;
        }
        let asks = |key: &str| template.get(key).map_or("", |text| text.trim());
        let switch = asks(keys::LOGICAL_SWITCH);
        if !switch.is_empty() {
            return switch.split(',').any(|name| name.trim() == &*allocation.subnet);
        }
        if let Ok(PoolRequest::Named(pool)) = pool_request(asks(keys::IP_POOL))
            && let Some(subnet) = self.pools.subnet_of_pool(&pool)
        {
            return subnet == allocation.subnet;
        }
        self.namespace_subnets(namespace).contains(&allocation.subnet)
    }

    /// The kept port whose address a new pod of a Deployment takes over.
    pub(in crate::world) fn spare_of(
        &self,
        meta: &Meta,
        provider: &str,
        request: &Request,
    ) -> Option<Arc<str>> {
        asked(meta).ok()??;
        let (workload, _) = workload_of(meta).filter(|(key, _)| key.0 == Kind::Deployment)?;
        let ports_of = self.retention.workload_ports.of(&workload, provider)?;
        let fits = |port: &&Arc<str>| {
            let allocation = self.ipam.lease(port);
            !self.allocations.has_row(port)
                && allocation.is_some_and(|allocation| self.fits(allocation, request))
        };
        ports_of.idle().find(fits).cloned()
    }
}
