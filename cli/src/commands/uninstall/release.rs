//! Keeps the network when a failed Helm release is uninstalled, which k3s, RKE2 and Flux do before they retry.

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::DeleteParams;

use super::workloads::Installation;
use crate::cluster::wait::{self, Progress};
use crate::cluster::workloads::{OVS, OVS_DPDK};
use crate::cluster::{pull, temporary, unless_gone};
use crate::util::output::say;

/// ConfigMaps that the chart's first and last hook create.
const STARTED: &str = "weir-release-started";
const FINISHED: &str = "weir-release-finished";

/// Whether Helm's last install, upgrade or rollback did not reach its end.
pub(super) async fn has_failed(installation: &Installation<'_>) -> Result<bool> {
    let api = installation.connection.api::<ConfigMap>();
    let Some(started) = api.get_opt(STARTED).await? else { return Ok(false) };
    // A rollback and a reinstall repeat an earlier revision's number.
    Ok(api.get_opt(FINISHED).await?.is_none_or(|finished| {
        finished.data != started.data
            || finished.metadata.creation_timestamp < started.metadata.creation_timestamp
    }))
}

/// Leaves Open vSwitch running without its DaemonSet. The next installation adopts the pods.
pub(super) async fn keep_network(installation: &Installation<'_>) -> Result<()> {
    for name in [pull::PULL, pull::STANDBY] {
        temporary::stop(installation.connection, name).await?;
    }
    let api = installation.connection.api::<DaemonSet>();
    for name in [OVS.name, OVS_DPDK.name] {
        unless_gone(api.delete(name, &DeleteParams::orphan()).await)
            .with_context(|| format!("failed to orphan the pods of {name}"))?;
        // Until it is gone, Helm's own deletion would still reach the pods.
        let check = async || {
            Ok(api
                .get_opt(name)
                .await?
                .map_or(Progress::Done(()), |_| Progress::pending("orphaning its pods".into())))
        };
        wait::until(name, installation.timeout, check).await?;
    }
    say(
        "the release had failed, so the nodes and databases stay as they are, and Open vSwitch keeps running; \
         to remove Weir from the nodes, install it again and run `weir uninstall`",
    );
    Ok(())
}

/// Deletes the ConfigMaps that Helm leaves.
pub(super) async fn forget(installation: &Installation<'_>) -> Result<()> {
    for name in [STARTED, FINISHED, "ovn-databases"] {
        let deleted = installation.connection.api::<ConfigMap>().delete(name, &DeleteParams::default()).await;
        unless_gone(deleted).with_context(|| format!("failed to delete ConfigMap {name}"))?;
    }
    Ok(())
}
