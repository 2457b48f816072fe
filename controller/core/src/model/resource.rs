//! API resources: the group, scope and paths of each kind.

use crate::model::compiled::{Kind, ObjectRef};

/// The base path and `apiVersion` of an API group.
type Group = (&'static str, &'static str);

pub(super) const CORE: Group = ("/api/v1", "v1");
pub(super) const APPS: Group = ("/apis/apps/v1", "apps/v1");
pub(super) const DISCOVERY: Group = ("/apis/discovery.k8s.io/v1", "discovery.k8s.io/v1");
pub(super) const NETWORKING: Group = ("/apis/networking.k8s.io/v1", "networking.k8s.io/v1");
pub(super) const MULTUS: Group = ("/apis/k8s.cni.cncf.io/v1", "k8s.cni.cncf.io/v1");
pub(super) const KUBEVIRT: Group = ("/apis/kubevirt.io/v1", "kubevirt.io/v1");
pub(super) const POLICY_ALPHA1: Group =
    ("/apis/policy.networking.k8s.io/v1alpha1", "policy.networking.k8s.io/v1alpha1");
pub(super) const POLICY_ALPHA2: Group =
    ("/apis/policy.networking.k8s.io/v1alpha2", "policy.networking.k8s.io/v1alpha2");
const POLICY_BETA1: Group = ("/apis/policy.networking.k8s.io/v1beta1", "policy.networking.k8s.io/v1beta1");
const KUBE_OVN: Group = ("/apis/kubeovn.io/v1", crds::API_VERSION);

/// Which refusals of the API server count as an empty list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Presence {
    /// None: the controller waits for the kind.
    Required,
    /// Only 404. These objects retain IPs, so missing RBAC must not look as if there were none.
    IfServed,
    /// 404. After 403 the controller starts too, but keeps the rows; see [`Kind::holds_state`].
    Optional,
}

/// The API resource of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource {
    /// The kind.
    pub kind: Kind,
    /// `/api/v1` or `/apis/<group>/<version>`.
    pub base: &'static str,
    /// Plural name in URLs.
    pub plural: &'static str,
    /// `apiVersion` of objects.
    pub api_version: &'static str,
    /// `kind` of objects.
    pub name: &'static str,
    /// Objects live in namespaces.
    pub namespaced: bool,
    /// Status is written through the subresource.
    pub status_subresource: bool,
    /// Whether the cluster must serve it.
    pub(crate) presence: Presence,
}

/// A required, namespaced kind with a status subresource.
pub(super) fn builtin((base, api_version): Group, plural: &'static str, name: &'static str) -> Resource {
    // `Resource::of` sets the kind.
    let (kind, presence) = (Kind::Pod, Presence::Required);
    Resource { kind, base, plural, api_version, name, namespaced: true, status_subresource: true, presence }
}

/// An optional kind of kubeovn.io.
pub(super) fn crd<K: crds::Kind>() -> Resource {
    Resource {
        namespaced: K::INFO.scope == crds::Scope::Namespaced,
        status_subresource: K::INFO.has_status_subresource,
        ..builtin(KUBE_OVN, K::INFO.plural, K::INFO.kind).optional()
    }
}

/// A kind of policy.networking.k8s.io.
pub(super) fn admin_policy(group: Group, plural: &'static str, name: &'static str) -> Resource {
    builtin(group, plural, name).cluster_scoped().optional()
}

impl Resource {
    pub(super) fn cluster_scoped(self) -> Self {
        Self { namespaced: false, ..self }
    }

    pub(super) fn no_status(self) -> Self {
        Self { status_subresource: false, ..self }
    }

    pub(super) fn required(self) -> Self {
        Self { presence: Presence::Required, ..self }
    }

    pub(super) fn if_served(self) -> Self {
        Self { presence: Presence::IfServed, ..self }
    }

    pub(super) fn optional(self) -> Self {
        Self { presence: Presence::Optional, ..self }
    }

    /// The resource as a controller that may lead watches it. Missing RBAC must not look as if there were no policies
    /// to enforce. The preview of a migration never leads, and has only Kube-OVN's permissions.
    pub fn for_leader(self) -> Self {
        if Kind::ADMIN_POLICIES.contains(&self.kind) { self.if_served() } else { self }
    }

    /// The same kind in another version with the same schema, which a cluster may serve instead.
    pub fn other_version(self) -> Option<Self> {
        let (base, api_version) = if self.base == POLICY_ALPHA2.0 { POLICY_BETA1 } else { POLICY_ALPHA2 };
        (self.kind == Kind::ClusterNetworkPolicy).then_some(Self { base, api_version, ..self })
    }

    /// Whether this HTTP status of a list request means that the cluster has no such objects.
    pub fn means_absent(&self, code: u16) -> bool {
        matches!((self.presence, code), (Presence::IfServed, 404) | (Presence::Optional, 403 | 404))
    }

    /// The discovery path to query before listing. A cluster without KubeVirt grants nothing in
    /// its group, and the API server answers 403 before it would answer 404.
    pub fn discovery(&self) -> Option<&'static str> {
        (self.base == KUBEVIRT.0).then_some(self.base)
    }

    /// Every kind that the controller watches.
    pub fn watched() -> Vec<Self> {
        Kind::NEEDED.iter().copied().chain([Kind::Endpoints]).map(Self::of).collect()
    }

    /// The kind as users write it (plural, lower case); accepts singular and kind
    /// names in any case.
    pub fn find(name: &str) -> Option<Self> {
        let name = name.to_ascii_lowercase();
        Self::watched().into_iter().find(|resource| {
            let singular = resource.name.to_ascii_lowercase();
            resource.plural == name || singular == name
        })
    }

    /// Path of the collection over all namespaces.
    pub fn collection(&self) -> String {
        format!("{}/{}", self.base, self.plural)
    }

    /// Path of the collection that an object is created in.
    pub fn parent(&self, namespace: &str) -> String {
        if self.namespaced {
            format!("{}/namespaces/{namespace}/{}", self.base, self.plural)
        } else {
            self.collection()
        }
    }

    /// Path of an object.
    pub fn object(&self, object: &ObjectRef) -> String {
        format!("{}/{}", self.parent(&object.namespace), object.name)
    }
}

impl Kind {
    /// The plural name in URLs.
    pub fn plural(self) -> &'static str {
        Resource::of(self).plural
    }

    /// Whether rows or addresses may depend on objects of this kind although it is [`Presence::Optional`].
    pub fn holds_state(self) -> bool {
        !matches!(self, Self::Endpoints | Self::ServiceCidr) && !Self::ADMIN_POLICIES.contains(&self)
    }

    /// Whether the kind belongs to kubeovn.io.
    pub(crate) fn is_custom(self) -> bool {
        Resource::of(self).base == KUBE_OVN.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths() {
        let pod = Resource::of(Kind::Pod);
        assert_eq!(pod.collection(), "/api/v1/pods");
        assert_eq!(pod.object(&ObjectRef::namespaced(Kind::Pod, "a", "b")), "/api/v1/namespaces/a/pods/b");
        let ip = Resource::of(Kind::Ip);
        assert_eq!(ip.object(&ObjectRef::cluster(Kind::Ip, "b.a")), "/apis/kubeovn.io/v1/ips/b.a");
    }

    #[test]
    fn missing_rbac_is_not_an_empty_list_of_workloads() {
        let absent = |kind| [403, 404, 500].map(|code| Resource::of(kind).means_absent(code));
        assert_eq!(absent(Kind::Subnet), [false, false, false]);
        assert_eq!(absent(Kind::StatefulSet), [false, true, false]);
        assert_eq!(absent(Kind::Vip), [true, true, false]);
    }

    #[test]
    fn every_kind_of_the_group_is_watched_once() {
        let watched = Resource::watched();
        assert_eq!(watched.len(), crds::KINDS.len() + 18);
        for resource in &watched {
            assert_eq!(Resource::of(resource.kind), *resource);
            assert_eq!(Resource::find(resource.name).as_ref(), Some(resource));
        }
    }
}
