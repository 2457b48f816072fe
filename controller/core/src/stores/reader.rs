//! Reads of the stores, recorded as dependencies of the unit that is being compiled.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;

use super::{COMPETING, Store, StoreKey, Stores};
use crate::model::compiled::{Kind, ObjectRef, RowKey, Table};
use crate::model::config::Config;
use crate::model::dependencies::{PortName, ReadKey};
use crate::model::isolation::Isolation;
use crate::model::kinds::Typed;
use crate::model::labels::Labels;
use crate::model::links::{self, Link};
use crate::model::owner::GeneratedFor;
use crate::model::selector::{PodSelector, Scope};
use crate::model::watched::{Endpoints, Meta, Object, Protocol};
use crate::selection::Membership;

/// Read access to the object store and its indexes.
#[derive(Clone, Copy)]
pub(crate) struct StoreReader<'a> {
    pub(super) stores: &'a Stores,
    reads: Option<&'a RefCell<Vec<ReadKey>>>,
}

/// A stored Subnet or Vpc may hold a rejected spec, so reading one by type fails to compile.
fn typed<T: Typed>(object: &Object) -> Option<&Arc<T>> {
    const {
        assert!(
            !matches!(T::KIND, Kind::Subnet | Kind::Vpc),
            "read the accepted spec with View::subnet or View::vpc"
        )
    };
    T::of(object)
}

impl Stores {
    pub(crate) fn reader(&self) -> StoreReader<'_> {
        StoreReader { stores: self, reads: None }
    }
}

impl<'a> StoreReader<'a> {
    pub(crate) fn recording(self, reads: Option<&'a RefCell<Vec<ReadKey>>>) -> Self {
        Self { reads, ..self }
    }

    pub(super) fn record(self, key: StoreKey) {
        if let Some(reads) = self.reads {
            reads.borrow_mut().push(ReadKey::Store(key));
        }
    }

    pub(super) fn read<G: Ord + Clone + Debug, K: Ord + Debug, V: PartialEq + Debug>(
        self,
        store: &'a Store<G, K, V>,
        group: G,
    ) -> impl Iterator<Item = &'a V> {
        self.record((store.read_key)(group.clone()));
        store.group(group)
    }

    /// An object of any kind but Pod and IP.
    pub(crate) fn object(self, object: &ObjectRef) -> Option<&'a Object> {
        self.record(StoreKey::Object(object.clone()));
        self.stores.objects.get(object)
    }

    /// The object for which another was generated, unless it was deleted. A later object with its name does not count.
    pub(crate) fn owner(self, owner: &GeneratedFor<'_>) -> Option<&'a Object> {
        self.object(&owner.reference()).filter(|found| *found.meta().uid == *owner.uid)
    }

    /// An object by type. The namespace is empty for cluster-scoped kinds.
    pub(crate) fn get<T: Typed>(self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&'a Arc<T>> {
        self.object(&ObjectRef::namespaced(T::KIND, namespace.clone(), name.clone())).and_then(typed)
    }

    /// All objects of a kind. A change to any of them recompiles the reader.
    pub(crate) fn list<T: Typed + 'a>(self) -> impl Iterator<Item = &'a Arc<T>> {
        self.record(StoreKey::List(T::KIND));
        self.stores.of_kind(T::KIND).filter_map(|(_, object)| typed(object))
    }

    /// The objects of a kind in one namespace, which is empty for a cluster-scoped kind.
    pub(crate) fn in_namespace(self, kind: Kind, namespace: &str) -> impl Iterator<Item = &'a Object> {
        self.record(StoreKey::List(kind));
        let following = self.stores.objects.range(ObjectRef::namespaced(kind, namespace, "")..);
        following
            .take_while(move |(name, _)| name.kind == kind && *name.namespace == *namespace)
            .map(|(_, object)| object)
    }

    /// The names of all objects of a kind, likewise.
    pub(crate) fn names(self, kind: Kind) -> impl Iterator<Item = &'a Arc<str>> {
        self.record(StoreKey::List(kind));
        self.stores.of_kind(kind).map(|(_, object)| &object.meta().name)
    }

    /// A cluster-scoped object by type.
    pub(crate) fn named<T: Typed>(self, name: &str) -> Option<&'a Arc<T>> {
        self.get(&Arc::default(), &name.into())
    }

    /// The objects of a kind that have a link, the oldest first.
    pub(crate) fn linked_objects(self, kind: Kind, link: Link) -> impl Iterator<Item = &'a Object> {
        self.record(StoreKey::Linked(kind, link.clone()));
        self.stores.linked.get(&(kind, link)).into_iter().flat_map(|objects| objects.values())
    }

    /// The same by type.
    pub(crate) fn linked<T: Typed + 'a>(self, link: Link) -> impl Iterator<Item = &'a Arc<T>> {
        self.linked_objects(T::KIND, link).filter_map(typed)
    }

    /// The UID of the unit's own object and the warning about its annotations; see [`StoreKey::AnnotationWarning`].
    pub(crate) fn annotation_warning(self, own: &ObjectRef) -> Option<&'a (Arc<str>, String)> {
        self.stores.annotation_warnings.group(own.clone()).next()
    }

    /// Like [`Self::get`], for names that come from a spec.
    pub(crate) fn find<T: Typed>(self, namespace: &str, name: &str) -> Option<&'a T> {
        self.get::<T>(&namespace.into(), &name.into()).map(Arc::as_ref)
    }

    /// All objects of a kind, or only those of a namespace, the oldest first.
    pub(crate) fn oldest<T: Typed>(self, namespace: Option<&str>) -> Vec<&'a T> {
        let mut objects: Vec<&Object> = match namespace {
            Some(name) => self.linked_objects(T::KIND, links::of_namespace(name)).take(COMPETING).collect(),
            None => {
                self.record(StoreKey::List(T::KIND));
                self.stores.of_kind(T::KIND).map(|(_, object)| object).collect()
            }
        };
        objects.sort_by_cached_key(|object| object.meta().age());
        objects.into_iter().filter_map(typed::<T>).map(Arc::as_ref).collect()
    }

    /// Whether the unit's own object is among the [`COMPETING`] oldest of its kind in its namespace. Unlike a read of
    /// the others, this does not make every change in a crowded namespace recompile all of them.
    pub(crate) fn competes(self, kind: Kind, own: &Meta) -> bool {
        let all = self.stores.linked.get(&(kind, links::of_namespace(&own.namespace)));
        all.and_then(|all| all.keys().nth(COMPETING - 1)).is_none_or(|last| own.age() <= *last)
    }

    /// The names of a namespace's pods, except those on the host network.
    pub(crate) fn pods_in(self, namespace: &Arc<str>) -> impl Iterator<Item = Arc<str>> {
        self.record(StoreKey::PodsIn(namespace.clone()));
        self.stores.selection.pods_in(namespace, &Labels::default()).into_iter().map(|(_, name)| name)
    }

    /// The Services of a namespace that have this endpoint. It is not recorded, and so not for units.
    pub(crate) fn services_of(
        self,
        namespace: &Arc<str>,
        ip: IpAddr,
        port: (Protocol, u16),
    ) -> BTreeSet<Arc<str>> {
        let first = ObjectRef::namespaced(Kind::EndpointSlice, namespace.clone(), "");
        let slices = self.stores.objects.range(first..).map_while(|(_, object)| match object {
            Object::EndpointSlice(slice) if slice.meta.namespace == *namespace => Some(slice),
            _ => None,
        });
        let has = |slice: &Endpoints| {
            slice.ports.iter().any(|it| (it.protocol, it.port) == port)
                && slice.endpoints.iter().any(|it| it.ip == ip)
        };
        slices
            .filter(|slice| has(&slice.spec))
            .filter_map(|it| it.meta.labels.get(super::SERVICE_NAME).cloned())
            .collect()
    }

    /// The EndpointSlices of a Service.
    pub(crate) fn endpoints(self, namespace: &Arc<str>, name: &Arc<str>) -> Vec<&'a Arc<Endpoints>> {
        self.read(&self.stores.slices, (namespace.clone(), name.clone())).collect()
    }

    /// Whether the generated Endpoints objects are known. The controller does not wait for them.
    pub(crate) fn endpoints_listed(self) -> bool {
        self.read(&self.stores.endpoints_listed, ()).next().is_some()
    }

    pub(crate) fn any_policy(self) -> bool {
        self.read(&self.stores.any_policy, ()).next().is_some()
    }

    /// Constant for the process, not recorded.
    pub(crate) fn isolation(self) -> &'a Isolation {
        &self.stores.config.isolation
    }

    /// Constant for the process, not recorded.
    pub(crate) fn config(self) -> &'a Config {
        &self.stores.config
    }

    /// The kinds whose objects are unknown, because listing them is forbidden.
    pub(crate) fn unreadable(self) -> impl Iterator<Item = Kind> {
        self.read(&self.stores.unreadable, ()).copied()
    }

    /// The `hostPort`s of a node's pods, except those on the host network.
    pub(crate) fn host_ports(self, node: &str) -> impl Iterator<Item = (Protocol, u16)> {
        self.record(StoreKey::HostPorts(node.into()));
        self.stores.host_ports.get(node.into()).copied()
    }

    /// Whether the northbound database has this address set, port group, load balancer, meter or option of `NB_Global`.
    pub(crate) fn in_database(self, table: Table, name: &str) -> bool {
        self.read(&self.stores.in_database, RowKey::new(table, name)).next().is_some()
    }

    /// The entries that an address set of former endpoints has in the northbound database.
    pub(crate) fn entries_in_force(self, set: Arc<str>) -> impl Iterator<Item = IpAddr> {
        self.read(&self.stores.entries_in_force, set).copied()
    }

    /// The address sets of a selector, each with its number of the selector's named port. The numbers do not
    /// depend on labels, so a label change rewrites no ACL.
    pub(crate) fn address_sets(self, selector: &PodSelector) -> Vec<(Option<u16>, String)> {
        let Some((name, protocol)) = selector.port.clone() else {
            return vec![(None, selector.set_name(None))];
        };
        let key = match &selector.scope {
            Scope::Namespace(namespace) => (Some(namespace.clone()), name, protocol),
            Scope::Namespaces(_) => (None, name, protocol),
        };
        self.numbers(key).map(|port| (Some(port), selector.set_name(Some(port)))).collect()
    }

    /// The numbers of a port name, in order.
    pub(crate) fn numbers(self, name: PortName) -> impl Iterator<Item = u16> {
        self.record(StoreKey::PortNumbers(name.clone()));
        self.stores.port_numbers.get(name).copied()
    }

    /// The port groups and address sets that select a pod.
    pub(crate) fn memberships(self, namespace: &Arc<str>, name: &Arc<str>) -> Vec<Membership> {
        let pod = (namespace.clone(), name.clone());
        self.record(StoreKey::Memberships(pod.clone()));
        self.stores.selection.memberships(&pod)
    }
}
