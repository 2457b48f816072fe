//! The restricted namespaces whose pods are only in TenantNetworks, and their selectors of other namespaces.
//!
//! Those selectors are filed by network instead of by label, so that they cost nothing to pods that are not connected.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Store, StoreKey, StoreReader, Stores};
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::owner::GeneratedFor;
use crate::model::selector::PodSelector;
use crate::model::verify::Differences;
use crate::model::watched::Object;
use crate::selection::Index;

pub(super) struct Enclosure {
    /// The subnets in which each namespace has IP objects, and the reverse.
    subnets: Index<Arc<str>, Arc<str>>,
    users: Index<Arc<str>, Arc<str>>,
    pub(super) enclosed: Store<Arc<str>, (), ()>,
    /// The selectors by the Vpc of the network that sees them.
    pub(super) selectors: Index<Arc<str>, PodSelector>,
    stale: BTreeSet<Arc<str>>,
}

impl Enclosure {
    pub(super) fn new() -> Self {
        Self {
            subnets: Index::default(),
            users: Index::default(),
            enclosed: Store::new(StoreKey::Enclosed),
            selectors: Index::default(),
            stale: BTreeSet::new(),
        }
    }

    pub(super) fn verify(&self, fresh: &Self, found: &mut Differences) {
        self.enclosed.verify(&fresh.enclosed, found);
        found.same(|| "subnets in use".into(), &self.subnets, &fresh.subnets);
        found.same(|| "selectors of networks".into(), &self.selectors, &fresh.selectors);
    }
}

impl Stores {
    /// Marks the namespaces that a change of an object may enclose or release.
    pub(super) fn note_enclosure(&mut self, old: Option<&Object>, new: Option<&Object>, same: bool) {
        let enclosure = &mut self.enclosure;
        for (object, add) in [(new, true), (old, false)] {
            let Some(Object::Ip(ip)) = object else { continue };
            let namespace = &ip.spec.namespace;
            if enclosure.subnets.count(namespace.clone(), ip.spec.subnet.clone(), add) {
                enclosure.users.count(ip.spec.subnet.clone(), namespace.clone(), add);
                enclosure.stale.insert(namespace.clone());
                self.changed.push(StoreKey::SubnetsInUse(namespace.clone()));
            }
        }
        let Some(object) = new.or(old) else { return };
        let meta = object.meta();
        match object.kind() {
            Kind::Namespace => enclosure.stale.extend([meta.name.clone()]),
            _ if same => {}
            Kind::Subnet
                if [old, new].into_iter().flatten().any(|it| GeneratedFor::of(it.meta()).is_some()) =>
            {
                enclosure.stale.extend(enclosure.users.get(meta.name.clone()).cloned())
            }
            Kind::TenantNetwork => enclosure.stale.extend([meta.namespace.clone()]),
            Kind::TenantNetworkClass => enclosure.stale.extend(self.tenancy.restricted.iter().cloned()),
            _ => {}
        }
    }

    pub(super) fn settle_enclosure(&mut self) {
        for namespace in std::mem::take(&mut self.enclosure.stale) {
            let reader = self.reader();
            let enclosed = reader.needs_own_network(&namespace).is_some()
                && reader
                    .subnets_in_use(&namespace)
                    .all(|subnet| reader.tenant_of(Kind::Subnet, subnet).is_some());
            if enclosed != reader.is_enclosed(&namespace) {
                self.review_namespace(&namespace);
                self.enclosure.enclosed.set(namespace, (), enclosed.then_some(()));
            }
        }
    }

    /// Adds or removes one use of a selector in a network.
    pub(super) fn count_network_selector(&mut self, vpc: Arc<str>, selector: PodSelector, add: bool) {
        if self.enclosure.selectors.count(vpc.clone(), selector, add) {
            self.changed.push(StoreKey::NetworkSelectors(vpc));
        }
    }
}

impl<'a> StoreReader<'a> {
    pub(crate) fn is_enclosed(self, namespace: &Arc<str>) -> bool {
        self.read(&self.stores.enclosure.enclosed, namespace.clone()).next().is_some()
    }

    /// The subnets in which a namespace has addresses.
    pub(crate) fn subnets_in_use(self, namespace: &Arc<str>) -> impl Iterator<Item = &'a Arc<str>> {
        self.record(StoreKey::SubnetsInUse(namespace.clone()));
        self.stores.enclosure.subnets.get(namespace.clone())
    }

    /// Whether a policy's selector matches a pod in any network. `port` is the number of its named port, if it has one.
    pub(crate) fn selects(
        self,
        selector: &PodSelector,
        namespace: &Arc<str>,
        pod: &Arc<str>,
        port: Option<u16>,
    ) -> bool {
        let name = (namespace.clone(), pod.clone());
        self.record(StoreKey::Memberships(name.clone()));
        self.stores.selection.test(selector, &name).contains(&port)
    }

    /// The selectors of a network that match a pod, each with the number that the pod gives its named port.
    pub(crate) fn network_selectors(
        self,
        vpc: &Arc<str>,
        pod: &ObjectRef,
    ) -> Vec<(&'a PodSelector, Option<u16>)> {
        self.record(StoreKey::NetworkSelectors(vpc.clone()));
        let name = (pod.namespace.clone(), pod.name.clone());
        self.record(StoreKey::Memberships(name.clone()));
        let selection = &self.stores.selection;
        let selectors = self.stores.enclosure.selectors.get(vpc.clone());
        selectors
            .flat_map(|selector| {
                selection.test(selector, &name).into_iter().map(move |port| (selector, port))
            })
            .collect()
    }
}
