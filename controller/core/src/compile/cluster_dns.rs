//! Finds the cluster's own DNS, whose objects each distribution names differently.

use crate::compile::view::View;
use crate::model::compiled::{Kind, ObjectRef};
use crate::model::links::{CLUSTER_DNS_LABEL, Link};
use crate::model::watched::{Object, Parsed, ServiceSpec};
use crate::stores::SYSTEM_NAMESPACE;

/// NodeLocal DNSCache's way to CoreDNS, which has the same label.
const UPSTREAM: &str = "kube-dns-upstream";

/// The Service with kubeadm's name, or else the oldest with the label.
pub(super) fn service(view: &dyn View) -> Option<&Parsed<ServiceSpec>> {
    let stores = view.stores();
    let labelled = || {
        let mut all = stores.linked::<Parsed<ServiceSpec>>(Link::ClusterDns).map(|service| &**service);
        all.find(|service| !service.spec.cluster_ips.is_empty() && &*service.meta.name != UPSTREAM)
    };
    stores.find(SYSTEM_NAMESPACE, CLUSTER_DNS_LABEL.1).or_else(labelled)
}

/// Whether a Service is that one.
pub(super) fn is(view: &dyn View, namespace: &str, name: &str) -> bool {
    namespace == SYSTEM_NAMESPACE && service(view).is_some_and(|dns| *dns.meta.name == *name)
}

/// The image of the Deployment with kubeadm's name, or else of the oldest CoreDNS with the label.
pub(super) fn image(view: &dyn View) -> Option<&str> {
    fn image_of(object: &Object) -> Option<&str> {
        match object {
            Object::Workload(_, workload) => Some(&workload.image),
            _ => None,
        }
    }

    let stores = view.stores();
    let labelled = || {
        let mut images = stores.linked_objects(Kind::Deployment, Link::ClusterDns).filter_map(image_of);
        images.find(|image| image.contains("coredns"))
    };
    let named = stores.object(&ObjectRef::namespaced(Kind::Deployment, SYSTEM_NAMESPACE, "coredns"));
    named.and_then(image_of).or_else(labelled)
}
