//! Keeps the manifests from a cluster whose traffic they would change. kubectl applies them without any hook.

use std::time::Duration;

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::Deployment;
use kube::config::Kubeconfig;

use crate::changes::{self, Allow};
use crate::cluster::Cluster;
use crate::cluster::workloads::CONTROLLER;

/// How long the cluster may take to answer its first request.
const PATIENCE: Duration = Duration::from_secs(5);

/// Checks the cluster of the current context. Rendering needs no cluster, so one that does not answer is left out.
pub(super) fn check(cluster: &Cluster, allow: &Allow) -> Result<()> {
    if !Kubeconfig::read().is_ok_and(|config| config.current_context.is_some()) {
        return Ok(());
    }

    let checked = cluster.connect(async |connection| {
        let controllers = connection.api::<Deployment>();
        tokio::time::timeout(PATIENCE, controllers.get_opt(CONTROLLER.name)).await??;

        let server = connection.server().await?;
        let checked = changes::check(connection, allow).await;
        Ok(checked.with_context(|| format!("checked {server}, the cluster of the current context")))
    });
    checked.unwrap_or_else(|error| {
        eprintln!(
            "warning: the cluster was not checked; before an upgrade, run `weir upgrade --check`: {error:#}"
        );
        Ok(())
    })
}
