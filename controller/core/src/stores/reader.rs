//! Reads of the stores, recorded as dependencies of the unit that is being compiled.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::{Arc, LazyLock};

use ipnet::IpNet;

use super::{Store, StoreKey, Stores};
use crate::model::facts::{ObjectRef, RowKey, Table};
use crate::model::keys::ReadKey;
use crate::model::objects::{Endpoints, PolicySpec, ServiceSpec};
use crate::model::selector::{PodSelector, Scope};
use crate::selection::Membership;

/// Read access to Services, NetworkPolicies and what they select.
#[derive(Clone, Copy)]
pub struct StoreReader<'a> {
    stores: &'a Stores,
    reads: Option<&'a RefCell<Vec<ReadKey>>>,
}

impl Stores {
    pub(crate) fn reader(&self) -> StoreReader<'_> {
        StoreReader { stores: self, reads: None }
    }
}

impl<'a> StoreReader<'a> {
    pub(crate) fn empty() -> Self {
        static EMPTY: LazyLock<Stores> = LazyLock::new(Stores::new);
        EMPTY.reader()
    }

    pub(crate) fn recording(self, reads: Option<&'a RefCell<Vec<ReadKey>>>) -> Self {
        Self { reads, ..self }
    }

    fn record(self, key: StoreKey) {
        if let Some(reads) = self.reads {
            reads.borrow_mut().push(ReadKey::Store(key));
        }
    }

    fn read<G: Ord + Clone + Debug, K: Ord + Debug, V: PartialEq + Debug>(
        self,
        store: &'a Store<G, K, V>,
        group: G,
    ) -> impl Iterator<Item = &'a V> {
        self.record((store.read_key)(group.clone()));
        store.group(group)
    }

    pub(crate) fn service(self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&'a Arc<ServiceSpec>> {
        self.read(&self.stores.services, (namespace.clone(), name.clone())).next()
    }

    /// The EndpointSlices of a Service.
    pub(crate) fn endpoints(self, namespace: &Arc<str>, name: &Arc<str>) -> Vec<&'a Arc<Endpoints>> {
        self.read(&self.stores.slices, (namespace.clone(), name.clone())).collect()
    }

    /// The ranges of all ServiceCIDR objects.
    pub(crate) fn service_cidrs(self) -> impl Iterator<Item = IpNet> {
        self.read(&self.stores.service_cidrs, ()).flat_map(|cidrs| cidrs.iter().copied())
    }

    pub(crate) fn policy(self, namespace: &Arc<str>, name: &Arc<str>) -> Option<&'a Arc<PolicySpec>> {
        self.read(&self.stores.policies, (namespace.clone(), name.clone())).next()
    }

    pub(crate) fn any_policy(self) -> bool {
        self.read(&self.stores.any_policy, ()).next().is_some()
    }

    /// How many objects want a port group of this name.
    pub(crate) fn port_group_users(self, name: &str) -> usize {
        self.read(&self.stores.port_group_users, name.into()).count()
    }

    /// The UID of an object with unknown spec fields, and the warning.
    pub(crate) fn unknown_fields(self, object: &ObjectRef) -> Option<&'a (Arc<str>, Arc<str>)> {
        self.read(&self.stores.unknown_fields, object.clone()).next()
    }

    /// Whether the northbound database has this address set or port group.
    pub(crate) fn in_database(self, table: Table, name: &str) -> bool {
        self.read(&self.stores.in_database, RowKey::new(table, name)).next().is_some()
    }

    /// The numbers that a selector's named port can have. They do not depend on labels, so a
    /// label change rewrites no ACL.
    pub(crate) fn port_numbers(self, selector: &PodSelector) -> Vec<u16> {
        let Some((name, protocol)) = selector.port.clone() else { return Vec::new() };
        let key = match &selector.scope {
            Scope::Namespace(namespace) => (Some(namespace.clone()), name, protocol),
            Scope::Namespaces(_) => (None, name, protocol),
        };
        self.record(StoreKey::PortNumbers(key.clone()));
        self.stores.port_numbers.get(key).copied().collect()
    }

    /// The port groups and address sets that select a pod.
    pub(crate) fn memberships(self, namespace: &Arc<str>, name: &Arc<str>) -> Vec<Membership> {
        let pod = (namespace.clone(), name.clone());
        self.record(StoreKey::Memberships(pod.clone()));
        self.stores.selection.memberships(&pod)
    }
}
