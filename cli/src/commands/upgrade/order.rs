//! Chooses between OVN's two upgrade orders. For the rolling one, ovn-central is paused until the nodes are done.

use anyhow::{Context, Result, ensure};
use crds::{keys, ovn_release};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::cluster::Connection;
use crate::cluster::workloads::CENTRAL;
use crate::util::output::say;

/// Distinguishes this pause from an operator's own.
const HELD: &str = "ovn.kubernetes.io/nodes-first";

/// Runs before the new manifests are applied. Without a version, it asks the OVN of this image.
pub(super) async fn prepare(connection: &Connection<'_>, version: Option<&str>) -> Result<()> {
    let new = version.map(str::to_owned).or_else(installed);
    let new = new
        .context("failed to run ovn-controller; give the new image's OVN version, as in --prepare=25.03.1")?;
    ensure!(ovn_release::parse(&new).is_some(), "{new} is not an OVN version, such as 25.03.1");
    let config = connection.api::<ConfigMap>().get_opt("ovn-databases").await?;
    let old = config.and_then(|config| config.annotations().get(keys::NORTHD_VERSION).cloned());
    let rolling = old.is_some_and(|old| ovn_release::is_rolling_upgrade(&old, &new));
    say(format!("OVN {new}: the {} are upgraded first", if rolling { "nodes" } else { "databases" }));
    hold(connection, rolling).await
}

fn installed() -> Option<String> {
    let output = std::process::Command::new("ovn-controller").arg("--version").output().ok()?;
    String::from_utf8(output.stdout).ok()?.split_whitespace().nth(1).map(str::to_owned)
}

pub(super) async fn is_held(connection: &Connection<'_>) -> Result<bool> {
    let central = connection.api::<Deployment>().get_opt(CENTRAL.name).await?;
    Ok(central.is_some_and(|central| central.annotations().contains_key(HELD)))
}

/// Pauses or resumes the rollout of ovn-central.
pub(super) async fn hold(connection: &Connection<'_>, held: bool) -> Result<()> {
    if is_held(connection).await? == held {
        return Ok(());
    }
    let patch = json!({"metadata": {"annotations": {HELD: held.then_some("true")}}, "spec": {"paused": held.then_some(true)}});
    let api = connection.api::<Deployment>();
    let patched = api.patch(CENTRAL.name, &PatchParams::default(), &Patch::Merge(patch)).await;
    patched.map(drop).with_context(|| format!("failed to pause or resume {CENTRAL}"))
}
