//! The temporary DaemonSets that pull the new image. A node may need its switch to reach the registry.

use anyhow::Result;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{Pod, PodSpec};
use kube::api::ListParams;

use super::Connection;
use super::temporary::Temporary;
use super::workloads::{Name, OVS, OVS_DPDK, SWITCH_PODS};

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

    let mut pull = Temporary::idle(PULL.name, &template);
    if let Some(dpdk) = &dpdk {
        pull.pull_also(dpdk);
    }
    pull.start(connection, &ovs).await.map(|()| true)
}
