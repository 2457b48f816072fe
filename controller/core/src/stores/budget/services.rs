//! What the Services of restricted namespaces count against the budgets, and which of their VIPs are in force.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Charge;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::cost;
use crate::model::dependencies::Name;
use crate::model::watched::{Parsed, ServiceSpec};
use crate::stores::{Store, StoreKey, StoreReader, Stores};

pub(in crate::stores) struct Services {
    pub(in crate::stores) stale: BTreeSet<Name>,
    nodes: usize,
    /// The number of nodes, rounded up to a power of two so that it rarely changes an estimate.
    pub(super) size: Store<(), (), usize>,
    /// The VIPs and template variables in the database: for each row that has one, its name and the number of backends.
    pub(super) in_force: Store<Arc<str>, Arc<str>, (Arc<str>, usize)>,
}

impl Services {
    pub(super) fn new() -> Self {
        Self {
            stale: BTreeSet::new(),
            nodes: 0,
            size: Store::new(|()| StoreKey::ClusterSize),
            in_force: Store::new(StoreKey::BackendsInForce),
        }
    }
}

impl Stores {
    /// Records the backends that a VIP or a template variable has in a row of the database.
    pub(crate) fn set_backends_in_force(&mut self, row: &Arc<str>, key: Arc<str>, backends: Option<&str>) {
        let value = backends.map(|list| (row.clone(), list.split_terminator(',').count()));
        self.budgets.services.in_force.set(key, row.clone(), value);
    }

    pub(in crate::stores) fn count_node(&mut self, added: bool) {
        let before = self.reader().cluster_size();
        let services = &mut self.budgets.services;
        services.nodes = if added { services.nodes + 1 } else { services.nodes - 1 };
        services.size.set((), (), Some(services.nodes.next_power_of_two()));
        if self.reader().cluster_size() != before {
            self.tenancy.restricted.clone().iter().for_each(|namespace| self.review_services(namespace));
        }
    }

    /// Marks the Services of a namespace.
    pub(in crate::stores) fn review_services(&mut self, namespace: &Arc<str>) {
        let names = self.names_in(Kind::Service, namespace);
        self.budgets.services.stale.extend(names);
    }

    /// Charges the marked Services. One over its own budget counts as much as it can have in force.
    pub(super) fn charge_services(&mut self) {
        for (namespace, name) in std::mem::take(&mut self.budgets.services.stale) {
            let reader = self.reader();
            let budget = reader.object_budget(&namespace);
            let flows = match reader.get(&namespace, &name) {
                Some(service) if reader.is_restricted(&namespace) => reader.service_flows(service),
                _ => 0,
            };
            let flows = if cost::exceeds(flows, budget) { budget } else { flows };
            self.budgets.charge(ObjectRef::namespaced(Kind::Service, namespace, name), Charge::flat(flows));
        }
    }
}

impl<'a> StoreReader<'a> {
    pub(crate) fn service_flows(self, service: &Parsed<ServiceSpec>) -> u64 {
        let slices = self.endpoints(&service.meta.namespace, &service.meta.name);
        cost::of_service(&service.spec, &slices, || self.cluster_size())
    }

    /// The rows that have a VIP or template variable, each with its number of backends there.
    pub(crate) fn backends_in_force(
        self,
        key: &str,
    ) -> impl Iterator<Item = &'a (Arc<str>, usize)> + use<'a> {
        self.read(&self.stores.budgets.services.in_force, key.into())
    }

    fn cluster_size(self) -> usize {
        self.read(&self.stores.budgets.services.size, ()).next().copied().unwrap_or(1)
    }
}
