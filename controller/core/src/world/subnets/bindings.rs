//! Which subnets the pods of a namespace use.

use std::collections::BTreeSet;
use std::sync::Arc;

use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::model::config::Config;
use crate::model::labels::Labels;
use crate::model::projected::{SubnetView, VpcView};
use crate::model::watched::StringMap;
use crate::stores::{Relation, SYSTEM_NAMESPACE};
use crate::world::tenants::routed;
use crate::world::{ByName, World};

/// The Subnets and Vpcs that bind namespaces. Terminating subnets are left out.
#[derive(Default)]
pub(in crate::world) struct Binders {
    /// The namespaces that each subnet lists.
    listed: Relation<Arc<str>, Arc<str>>,
    /// The subnets that select namespaces.
    selectors: ByName<Vec<Labels>>,
    /// The namespaces of each custom VPC that has a default subnet.
    vpcs: Relation<Arc<str>, Arc<str>>,
    stale: BTreeSet<Arc<str>>,
}

fn shared(names: &[String]) -> impl Iterator<Item = Arc<str>> {
    names.iter().map(|name| name.as_str().into())
}

impl Binders {
    pub(super) fn note_vpc(
        &mut self,
        config: &Config,
        name: &Arc<str>,
        old: Option<&VpcView>,
        new: Option<&VpcView>,
    ) {
        let binding = new.filter(|vpc| {
            *name != config.cluster_router && !vpc.mirrored && !vpc.spec.default_subnet.is_empty()
        });
        self.stale
            .extend(self.vpcs.set(name, binding.into_iter().flat_map(|vpc| shared(&vpc.spec.namespaces))));
        if old.map(|vpc| &vpc.spec.default_subnet) != new.map(|vpc| &vpc.spec.default_subnet) {
            self.stale.extend(self.vpcs.keys(name).cloned());
        }
    }
}

impl World {
    /// Marks the namespaces that a change of a subnet may bind or release.
    pub(super) fn note_binding(
        &mut self,
        name: &Arc<str>,
        old: Option<&SubnetView>,
        new: Option<&SubnetView>,
    ) {
        let Binders { listed, selectors, vpcs, stale } = &mut self.binders;
        let spec = new
            .filter(|view| !view.deleting && view.spec.provider == keys::DEFAULT_PROVIDER)
            .map(|view| &view.spec);
        stale.extend(listed.set(name, spec.into_iter().flat_map(|spec| shared(&spec.namespaces))));
        let before = selectors.remove(name).unwrap_or_default();
        let now: Vec<_> =
            spec.into_iter().flat_map(|spec| &spec.namespace_selectors).map(Labels::from).collect();
        if before != now {
            let selected = |labels| before.iter().chain(&now).any(|selector| selector.matches(labels));
            stale.extend(
                self.namespaces.iter().filter(|(_, it)| selected(&it.view.1)).map(|(name, _)| name.clone()),
            );
        }
        selectors.extend((!now.is_empty()).then(|| (name.clone(), now)));
        for vpc in old.into_iter().chain(new).map(|view| &*view.spec.vpc) {
            if self.vpcs.get(vpc).is_some_and(|vpc| *vpc.view.spec.default_subnet == **name) {
                stale.extend(vpcs.keys(vpc).cloned());
            }
        }
    }

    pub(super) fn bind_stale(&mut self) {
        self.binders.stale.append(&mut self.pools.rebound);
        for namespace in std::mem::take(&mut self.binders.stale) {
            self.bind(&namespace);
        }
    }

    pub(in crate::world) fn bind(&mut self, namespace: &Arc<str>) {
        let Some(stored) = self.namespaces.get(namespace) else { return };
        if self.bindings.set(namespace, Some(Arc::new(self.bound(namespace, &stored.view.1)))) {
            self.requeue_retained(|kept, _| kept.namespace == *namespace);
            self.allocations.retry_refused();
        }
    }

    /// The subnets of a namespace: the default subnet of its custom VPC, then those that list or select it, in
    /// name order. Without any, those in which it has blocks, or else the cluster's default subnet.
    fn bound(&self, namespace: &str, labels: &StringMap) -> Vec<Arc<str>> {
        let selecting =
            self.binders.selectors.iter().filter(|(_, any)| any.iter().any(|it| it.matches(labels)));
        let mut others: BTreeSet<_> =
            selecting.map(|(name, _)| name).chain(self.binders.listed.owners(namespace)).collect();
        let first = self.default_of_vpc(namespace).inspect(|first| _ = others.remove(first));
        let mut names: Vec<_> = first.into_iter().chain(others).cloned().collect();
        names.retain(|name| !routed::is_shared_by_blocks(name));
        if names.is_empty() {
            names = routed::segments(self, namespace);
        }
        if names.is_empty() { vec![self.config.default_ls.clone()] } else { names }
    }

    /// The default subnet of the custom VPC that names the namespace; of several such VPCs the first by name counts.
    fn default_of_vpc(&self, namespace: &str) -> Option<&Arc<str>> {
        let vpc = self.binders.vpcs.owners(namespace).next().filter(|_| namespace != SYSTEM_NAMESPACE)?;
        // Ignore a subnet that is missing or in another VPC.
        let (subnet, view) =
            self.subnet_views.get_key_value(&*self.vpcs.get(vpc)?.view.spec.default_subnet)?;
        (*view.spec.vpc == **vpc && !view.deleting).then_some(subnet)
    }
}

/// Kubernetes label selector semantics; an empty selector selects everything, an
/// unknown operator nothing.
pub(crate) fn matches(selector: &LabelSelector, labels: &StringMap) -> bool {
    Labels::from(selector).matches(labels)
}
