//! The daemon's writes to the API server.
//!
//! Each is a merge patch of only the daemon's fields. Callers skip the write if the cached object already matches.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Node, Pod};
use kube::Client;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

/// A failed API request. Retry unless the object is gone.
#[derive(Debug, thiserror::Error)]
#[error("{operation}: {source}")]
pub struct KubeError {
    operation: &'static str,
    source: Box<kube::Error>,
}

impl KubeError {
    pub(super) fn new(operation: &'static str, source: kube::Error) -> Self {
        Self { operation, source: Box::new(source) }
    }
}

/// Sets one annotation of a node.
///
/// # Errors
/// If the request fails.
pub(crate) async fn annotate_node(
    client: &Client,
    node: &str,
    key: &str,
    value: &str,
) -> Result<(), KubeError> {
    patch_node_annotation(client, node, key, Some(value)).await
}

/// Sets one annotation of a node; `None` removes it.
pub(crate) async fn patch_node_annotation(
    client: &Client,
    node: &str,
    key: &str,
    value: Option<&str>,
) -> Result<(), KubeError> {
    let patch = json!({"metadata": {"annotations": {key: value}}});
    Api::<Node>::all(client.clone())
        .patch_metadata(node, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map(|_| ())
        .map_err(|error| KubeError::new("annotate the node", error))
}

/// Sets labels of a node; `None` removes one.
///
/// # Errors
/// If the request fails.
pub(crate) async fn label_node(
    client: &Client,
    node: &str,
    labels: &BTreeMap<String, Option<String>>,
) -> Result<(), KubeError> {
    let patch = json!({"metadata": {"labels": labels}});
    Api::<Node>::all(client.clone())
        .patch_metadata(node, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map(|_| ())
        .map_err(|error| KubeError::new("label the node", error))
}

/// Marks an OvnEip as ready. `uid` guards against a recreated object of the same name.
///
/// # Errors
/// If the request fails.
pub(crate) async fn ovn_eip_ready(client: &Client, name: &str, uid: &str) -> Result<(), KubeError> {
    let patch = json!({"metadata": {"uid": uid}, "status": {"ready": true}});
    let resource = super::cluster::resource(crds::GROUP, "v1", "OvnEip", "ovn-eips");
    Api::<kube::core::DynamicObject>::all_with(client.clone(), &resource)
        .patch_status(name, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map(|_| ())
        .map_err(|error| KubeError::new("mark the OvnEip ready", error))
}

/// Sets annotations of a pod; `None` removes one.
///
/// # Errors
/// If the request fails.
pub(crate) async fn annotate_pod(
    client: &Client,
    namespace: &str,
    pod: &str,
    annotations: &BTreeMap<String, Option<String>>,
) -> Result<(), KubeError> {
    let patch = json!({"metadata": {"annotations": annotations}});
    Api::<Pod>::namespaced(client.clone(), namespace)
        .patch_metadata(pod, &PatchParams::default(), &Patch::Merge(patch))
        .await
        .map(|_| ())
        .map_err(|error| KubeError::new("annotate the daemon's pod", error))
}

/// Sets the node condition `NetworkUnavailable`. Conditions are a list keyed
/// by type, so a strategic merge leaves kubelet's alone.
///
/// # Errors
/// If the request fails.
pub(crate) async fn set_network_unavailable(
    client: &Client,
    node: &str,
    unavailable: bool,
    reason: &str,
    message: &str,
) -> Result<(), KubeError> {
    let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
    let patch = json!({"status": {"conditions": [{
        "type": "NetworkUnavailable",
        "status": if unavailable { "True" } else { "False" },
        "reason": reason,
        "message": message,
        "lastHeartbeatTime": now,
        "lastTransitionTime": now,
    }]}});
    Api::<Node>::all(client.clone())
        .patch_status(node, &PatchParams::default(), &Patch::Strategic(patch))
        .await
        .map(|_| ())
        .map_err(|error| KubeError::new("set the node's condition", error))
}

/// Sets or removes the node's annotation with its BGP sessions, and its speaker's condition: whether all sessions are
/// established, and otherwise a message.
pub(crate) async fn report_bgp(
    client: &Client,
    node: &str,
    sessions: Option<&str>,
    condition: Option<Option<&str>>,
) -> Result<(), KubeError> {
    let api = Api::<Node>::all(client.clone());
    let failed = |error| KubeError::new("report the node's BGP sessions", error);
    let conditions = api.get(node).await.map_err(failed)?.status.and_then(|status| status.conditions);
    let old = conditions.into_iter().flatten().find(|it| it.type_ == crds::bgp::CONDITION);
    let now = json!(jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string());
    let mut new = condition.map_or(json!({"$patch": "delete"}), |failure| {
        let (status, reason) = if failure.is_some() { ("False", "SessionDown") } else { ("True", "SessionsEstablished") };
        let since = old.filter(|old| old.status == status).map_or(now.clone(), |old| json!(old.last_transition_time));
        json!({"status": status, "reason": reason, "message": failure, "lastHeartbeatTime": now, "lastTransitionTime": since})
    });
    new["type"] = crds::bgp::CONDITION.into();
    let patch = json!({"metadata": {"annotations": {crds::keys::BGP_SESSIONS: sessions}}, "status": {"conditions": [new]}});
    api.patch_status(node, &PatchParams::default(), &Patch::Strategic(patch)).await.map(drop).map_err(failed)
}
