//! Which subnets the pods of a namespace use.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::keys;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::model::io::Config;
use crate::model::labels::Labels;
use crate::model::objects::StringMap;
use crate::model::view::{SubnetView, VpcView};
use crate::stores::SYSTEM_NAMESPACE;

/// The subnets of a namespace: the default subnet of its custom VPC, then those that list or select it, in
/// name order, or else the cluster's default subnet. Terminating subnets are left out.
pub(super) fn bound<'a>(
    config: &Config,
    views: &BTreeMap<Arc<str>, Arc<SubnetView>>,
    vpcs: impl Iterator<Item = (&'a Arc<str>, &'a VpcView)>,
    namespace: &str,
    labels: &StringMap,
) -> Vec<Arc<str>> {
    let binds = |view: &SubnetView| {
        !view.deleting
            && view.spec.provider == keys::DEFAULT_PROVIDER
            && (view.spec.namespaces.iter().any(|n| n == namespace)
                || view.spec.namespace_selectors.iter().any(|s| matches(s, labels)))
    };
    let mut names: Vec<Arc<str>> =
        views.iter().filter(|(_, view)| binds(view)).map(|(name, _)| name.clone()).collect();
    if let Some(first) = default_of_vpc(config, views, vpcs, namespace) {
        names.retain(|name| *name != first);
        names.insert(0, first);
    }
    if names.is_empty() { vec![config.default_ls.clone()] } else { names }
}

/// The default subnet of the custom VPC that names the namespace; of several such
/// VPCs the first by name counts.
fn default_of_vpc<'a>(
    config: &Config,
    views: &BTreeMap<Arc<str>, Arc<SubnetView>>,
    vpcs: impl Iterator<Item = (&'a Arc<str>, &'a VpcView)>,
    namespace: &str,
) -> Option<Arc<str>> {
    if namespace == SYSTEM_NAMESPACE {
        return None;
    }
    let mut owners = vpcs.filter(|(name, vpc)| {
        **name != config.cluster_router
            && !vpc.mirrored
            && !vpc.spec.default_subnet.is_empty()
            && vpc.spec.namespaces.iter().any(|n| n == namespace)
    });
    let (name, vpc) = owners.next()?;
    // Ignore a subnet that is missing or in another VPC.
    let (subnet, view) = views.get_key_value(&*vpc.spec.default_subnet)?;
    (*view.spec.vpc == **name && !view.deleting).then(|| subnet.clone())
}

/// Kubernetes label selector semantics; an empty selector selects everything, an
/// unknown operator nothing.
pub(crate) fn matches(selector: &LabelSelector, labels: &StringMap) -> bool {
    Labels::from(selector).matches(labels)
}
