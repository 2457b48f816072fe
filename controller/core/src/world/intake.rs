//! Applies watch events and lists. What depends on several objects is marked stale, and recomputed once
//! per delivery.

use super::{ReadKey, World};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::isolation::Profile;
use crate::model::watched::{Meta, Object};

impl World {
    /// A watch delivered an object.
    pub(crate) fn insert(&mut self, unix_s: i64, object: Object) {
        self.store(unix_s, object);
        self.index_nodes();
        self.judge_subnets();
    }

    pub(super) fn store(&mut self, unix_s: i64, object: Object) {
        let reference = object.reference();
        let old = self.object(&reference);
        self.update_stores(old.as_ref(), Some(&object));
        self.note_eip_user(old.as_ref(), Some(&object));
        self.note_nat_address(old.as_ref(), Some(&object));
        if let Some(old) = old {
            self.account(reference.kind, old.meta(), false);
        }
        self.account(reference.kind, object.meta(), true);
        self.touched.insert(reference);
        match object {
            Object::Pod(pod) => self.set_pod(unix_s, pod),
            Object::Node(node) => self.set_node(node),
            Object::Namespace(namespace) => self.set_namespace(namespace),
            Object::Subnet(subnet) => self.set_subnet(subnet),
            Object::Vpc(vpc) => self.set_vpc(vpc),
            Object::Ip(ip) => self.set_ip(ip),
            Object::IpPool(pool) => self.set_pool(pool),
            Object::Vip(vip) => self.set_vip(vip),
            Object::ProviderNetwork(network) => self.providers.set_provider(network),
            Object::OvnEip(eip) => self.set_eip(eip),
            Object::Vlan(vlan) => self.set_vlan(vlan),
            Object::Nad(nad) => self.set_nad(nad),
            Object::Machine(kind, machine) => self.set_vm(kind, machine),
            Object::Migration(migration) => self.set_migration(migration),
            Object::Workload(kind, workload) => self.set_workload(kind, workload),
            Object::Other(plural, other) if Kind::Other(plural).is_unsupported() => {
                let key = (plural, other.meta.namespace.clone(), other.meta.name.clone());
                let uid = other.meta.uid.clone();
                let old = self.others.insert(key.clone(), other);
                if old.is_none_or(|old| old.meta.uid != uid) {
                    self.changed.insert(ReadKey::Other(key.0, key.1, key.2));
                }
            }
            _ => {}
        }
    }

    fn update_stores(&mut self, old: Option<&Object>, new: Option<&Object>) {
        self.stores.update(old, new);
        if super::captures::depends_on(old, new) {
            self.acceptance.nodes_changed();
        }
        let may_admit = match new {
            _ if new.or(old).is_some_and(|object| object.kind().is_tenant_kind()) => {
                old.zip(new).is_none_or(|(old, new)| !old.same_input(new))
            }
            Some(Object::Namespace(new)) => old.map(Object::meta).is_some_and(|old| {
                old.labels != new.meta.labels || Profile::of(old).misspelt != Profile::of(&new.meta).misspelt
            }),
            Some(Object::Node(new)) => old.is_some_and(|old| old.meta().labels != new.meta.labels),
            Some(new @ (Object::Subnet(_) | Object::IpPool(_) | Object::Vip(_))) => {
                old.is_some_and(|old| !old.same_input(new))
            }
            Some(new @ (Object::VpcNatGateway(_) | Object::VpcEgressGateway(_))) => {
                old.is_none_or(|old| !old.same_input(new))
            }
            _ => false,
        };
        if may_admit {
            self.allocations.retry_refused();
        }
    }

    /// A watch delivered a deletion.
    pub fn delete(&mut self, object: &ObjectRef) {
        self.drop_object(object);
        self.index_nodes();
        self.judge_subnets();
    }

    pub(super) fn drop_object(&mut self, object: &ObjectRef) {
        let Some(old) = self.object(object) else { return };
        self.update_stores(Some(&old), None);
        self.note_eip_user(Some(&old), None);
        self.note_nat_address(Some(&old), None);
        self.account(object.kind, old.meta(), false);
        self.touched.insert(object.clone());
        let name = &object.name;
        match object.kind {
            Kind::Pod => self.remove_pod(&object.namespace, name),
            Kind::Node => self.remove_node(name),
            Kind::Namespace => {
                self.namespaces.remove(name);
                self.bindings.set(name, None);
                self.requeue_retained(|kept, _| kept.namespace == *name);
                self.changed.insert(ReadKey::Namespace(name.clone()));
            }
            Kind::Subnet => {
                let old = self.subnets.remove(name);
                self.subnet_names(old.as_deref(), None);
                self.acceptance.stale.insert(name.clone());
            }
            Kind::Vpc => self.remove_vpc(name),
            Kind::Ip => self.remove_ip(name),
            Kind::IpPool => self.remove_pool(name),
            Kind::Vip => self.remove_vip(name),
            Kind::ProviderNetwork => self.providers.remove_provider(name),
            Kind::OvnEip => self.remove_eip(name),
            Kind::Vlan => self.remove_vlan(name),
            Kind::Nad => self.remove_nad(&(object.namespace.clone(), name.clone())),
            kind @ (Kind::StatefulSet | Kind::Deployment) => {
                self.remove_workload(&(kind, object.namespace.clone(), name.clone()));
            }
            kind @ (Kind::VirtualMachine | Kind::VirtualMachineInstance) => {
                self.remove_vm(kind, &(object.namespace.clone(), name.clone()));
            }
            Kind::Migration => self.remove_migration(&(object.namespace.clone(), name.clone())),
            Kind::Other(plural) if object.kind.is_unsupported() => {
                self.others.remove(&(plural, object.namespace.clone(), name.clone()));
                self.changed.insert(ReadKey::Other(plural, object.namespace.clone(), name.clone()));
            }
            _ => {}
        }
    }

    /// A watch (re)listed: what is not in the list is gone.
    pub(crate) fn replace_all(&mut self, unix_s: i64, kind: Kind, objects: Vec<Object>) {
        let mut gone = self.names(kind);
        let mut objects = objects;
        objects.sort_by_cached_key(Object::reference);
        for object in objects {
            gone.remove(&object.reference());
            self.store(unix_s, object);
        }
        for object in gone {
            self.drop_object(&object);
        }
        // Whether a subnet is used decides whether it stays in its VPC.
        if kind == Kind::Ip {
            self.acceptance.stale.extend(self.subnets.keys().cloned());
        }
        self.index_nodes();
        self.judge_subnets();
        self.listed.insert(kind);
        if kind == Kind::ENDPOINTS {
            self.stores.set_endpoints_listed();
        }
        self.stores.set_unreadable(kind, false);
        if kind.is_tenant_kind() {
            self.allocations.retry_refused();
        }
        self.sums.entry(kind).or_default();
    }

    /// Re-evaluates the pods whose grace period has ended.
    pub fn end_graces(&mut self, unix_s: i64) {
        while let Some(first) = self.graces.first().filter(|(at, ..)| unix_s > *at).cloned() {
            self.graces.remove(&first);
            if let Some(pod) = self.stored_pod(&first.1, &first.2).map(|s| s.object.clone()) {
                self.set_pod(unix_s, pod);
            }
        }
    }

    pub(super) fn account(&mut self, kind: Kind, meta: &Meta, add: bool) {
        // The same checksum as the watch's, so that the two can be compared.
        let hash = crate::model::watched::fingerprint(meta);
        let (count, sum) = self.sums.entry(kind).or_default();
        if add {
            *count += 1;
            *sum = sum.wrapping_add(hash);
        } else {
            *count = count.saturating_sub(1);
            *sum = sum.wrapping_sub(hash);
        }
    }
}
