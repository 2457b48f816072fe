//! The fake API server with the kinds that the controller needs.

use test_support::api::FakeApi;

/// Collections that exist unless removed.
const INSTALLED: &[&str] = &[
    "/api/v1/pods",
    "/api/v1/nodes",
    "/api/v1/namespaces",
    "/api/v1/events",
    "/api/v1/services",
    "/api/v1/endpoints",
    "/apis/discovery.k8s.io/v1/endpointslices",
    "/apis/networking.k8s.io/v1/networkpolicies",
    "/apis/networking.k8s.io/v1/servicecidrs",
    "/apis/coordination.k8s.io/v1/leases",
];

pub(crate) fn api() -> FakeApi {
    let custom = crds::KINDS.iter().map(|info| format!("/apis/kubeovn.io/v1/{}", info.plural));
    FakeApi::new(INSTALLED.iter().map(|path| (*path).to_owned()).chain(custom))
}
