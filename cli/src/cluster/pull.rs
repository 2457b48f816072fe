//! The temporary DaemonSets that pull the new image. A node may need its switch to reach the registry.

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::Resource;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use serde_json::{Value, json};

use super::workloads::{Name, OVS, OVS_DPDK, SWITCH_PODS};
use super::{Connection, unless_gone};

pub(crate) const PULL: Name = Name { name: "weir-pull", ..OVS };
/// It pulls the image before the upgrade begins, and then stands in for the daemons.
pub(crate) const STANDBY: Name = Name { name: "weir-standby", ..OVS };

/// Creates the DaemonSet, and returns `true`, if any ovs-ovn pod has another image than its template.
pub(crate) async fn start(connection: &Connection<'_>) -> Result<bool> {
    let api = connection.api::<DaemonSet>();
    let ovs = api.get(OVS.name).await?;
    let template = ovs.spec.clone().and_then(|spec| spec.template.spec).unwrap_or_default();
    let dpdk = api.get_opt(OVS_DPDK.name).await?.and_then(|set| set.spec?.template.spec);
    let image = |pod: &PodSpec| pod.containers.first().and_then(|container| container.image.clone());
    let wanted: Vec<_> = dpdk.iter().chain([&template]).map(image).collect();
    let pods = connection.api::<Pod>().list(&ListParams::default().labels(SWITCH_PODS)).await?;
    if pods.iter().flat_map(|pod| &pod.spec).all(|pod| wanted.contains(&image(pod))) {
        return Ok(false);
    }
    let mut pod = idle_pod(&json!(template), PULL.name);
    if let Some(dpdk) = dpdk {
        pull_also(&mut pod, &json!(dpdk));
    }
    apply(connection, PULL, &ovs, &pod).await.map(|()| true)
}

/// Creates or updates a temporary DaemonSet, which Kubernetes deletes with `owner` at the latest.
pub(crate) async fn apply(
    connection: &Connection<'_>,
    name: Name,
    owner: &DaemonSet,
    pod: &Value,
) -> Result<()> {
    let set = json!({
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": name.name, "ownerReferences": [owner.owner_ref(&())]},
        "spec": {
            "selector": {"matchLabels": {"app": name.name}},
            "updateStrategy": {"rollingUpdate": {"maxUnavailable": "100%"}},
            "template": {"metadata": {"labels": {"app": name.name}}, "spec": pod},
        },
    });

    let api = connection.api::<DaemonSet>();
    let applied = api.patch(name.name, &PatchParams::apply("weir").force(), &Patch::Apply(set)).await;
    applied.map(drop).with_context(|| format!("failed to create {name}"))
}

pub(crate) async fn stop(connection: &Connection<'_>, name: Name) -> Result<()> {
    let api = connection.api::<DaemonSet>();
    if api.get_metadata_opt(name.name).await?.is_some() {
        unless_gone(api.delete(name.name, &DeleteParams::background()).await)?;
    }
    Ok(())
}

/// A pod that does nothing, with the image and on the nodes of the pod `model`.
pub(crate) fn idle_pod(model: &Value, name: &str) -> Value {
    let mut spec = json!({
        "hostNetwork": true,
        "automountServiceAccountToken": false,
        "terminationGracePeriodSeconds": 1,
        "containers": [{
            "name": name,
            "image": model["containers"][0]["image"],
            "imagePullPolicy": model["containers"][0]["imagePullPolicy"],
            "command": ["sleep", "infinity"],
            "securityContext": {"runAsUser": 65534},
        }],
    });
    for key in ["nodeSelector", "tolerations", "imagePullSecrets", "priorityClassName"] {
        if let Some(value) = model.get(key) {
            spec[key] = value.clone();
        }
    }
    spec
}

/// Gives an idle pod a second container, with the image of the pod `model`.
pub(crate) fn pull_also(pod: &mut Value, model: &Value) {
    pod["containers"] = json!([pod["containers"][0], idle_pod(model, "second-image")["containers"][0]]);
}
