//! Deletes the gateways and DNS servers that the controller has generated. Their owners stay, so nothing else would.

use anyhow::{Context, Result};
use crds::keys::{APPLIED_HASH, OWNER_UID_LABEL};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{ApiResource, DeleteParams, ListParams};

use super::is_reachable;
use super::workloads::Installation;
use crate::cluster::wait::{self, Progress};
use crate::cluster::{MetaExt, PodExt, unless_gone};
use crate::util::output::say;

fn is_generated(workload: &ObjectMeta) -> bool {
    let mut owners = workload.owner_references.iter().flatten();
    workload.annotation(APPLIED_HASH).is_some() && owners.any(|owner| owner.api_version == crds::API_VERSION)
}

/// The controller must have stopped, and the daemons must still run, so that the pods can terminate.
pub(super) async fn delete(installation: &Installation<'_>) -> Result<()> {
    let connection = installation.connection;

    let mut count = 0;
    for resource in [ApiResource::erase::<Deployment>(&()), ApiResource::erase::<StatefulSet>(&())] {
        let all = connection.dynamic(&resource, None).list_metadata(&ListParams::default()).await;
        let all = all.with_context(|| format!("failed to list {}", resource.plural))?;

        for workload in all.iter().map(|it| &it.metadata).filter(|it| is_generated(it)) {
            let api = connection.dynamic(&resource, Some(workload.namespace()));
            let deleted = unless_gone(api.delete(workload.name(), &DeleteParams::background()).await);
            deleted
                .with_context(|| format!("failed to delete {} {}", resource.kind, workload.full_name()))?;
            count += 1;
        }
    }
    if count == 0 {
        return Ok(());
    }

    let check = async || {
        let pods = connection.all::<Pod>().list(&ListParams::default().labels(OWNER_UID_LABEL)).await?;
        let nodes = connection.nodes().await?;
        let left = pods.iter().find(|pod| is_reachable(&nodes, pod.node_name()));
        Ok(left.map_or(Progress::Done(()), |pod| {
            Progress::pending(format!("stopping {}", pod.metadata.full_name()))
        }))
    };
    // A tenant can give a pod that label, and must not keep Weir from being removed.
    match wait::until("generated workloads", installation.timeout.min(60), check).await {
        Ok(()) => say(format!("deleted {count} generated workloads")),
        Err(error) => say(format!("generated workloads: {error:#}")),
    }
    Ok(())
}
