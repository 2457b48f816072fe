//! The API collections that the barrier and the fixture read.

const COMPILED: [&str; 9] = [
    "/api/v1/namespaces",
    "/api/v1/nodes",
    "/api/v1/pods",
    "/api/v1/services",
    "/apis/discovery.k8s.io/v1/endpointslices",
    "/apis/networking.k8s.io/v1/networkpolicies",
    "/apis/policy.networking.k8s.io/v1alpha1/adminnetworkpolicies",
    "/apis/policy.networking.k8s.io/v1alpha1/baselineadminnetworkpolicies",
    "/apis/policy.networking.k8s.io/v1alpha2/clusternetworkpolicies",
];

const INSTALLED: [&str; 10] = [
    "/api/v1/configmaps",
    "/api/v1/secrets?fieldSelector=type!%3Dhelm.sh/release.v1",
    "/api/v1/serviceaccounts",
    "/apis/apps/v1/daemonsets",
    "/apis/apps/v1/deployments",
    "/apis/apps/v1/statefulsets",
    "/apis/k8s.cni.cncf.io/v1/network-attachment-definitions",
    "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
    "/apis/rbac.authorization.k8s.io/v1/clusterroles",
    "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings",
];

/// What the controller turns into OVN rows.
pub(crate) fn compiled() -> Vec<String> {
    let own = crds::KINDS.iter().map(|kind| format!("/apis/kubeovn.io/v1/{}", kind.plural));
    COMPILED.into_iter().map(str::to_owned).chain(own).collect()
}

/// What tests write, as opposed to what controllers derive from it.
pub(crate) fn configured() -> Vec<String> {
    let mut paths = compiled();
    paths.retain(|path| !["pods", "endpointslices", "ips"].contains(&plural(path)));
    paths.extend(INSTALLED.map(str::to_owned));
    paths
}

/// The resource name in a collection's path.
pub(crate) fn plural(path: &str) -> &str {
    path.split('?').next().and_then(|path| path.rsplit('/').next()).unwrap_or(path)
}
