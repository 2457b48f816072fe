//! Chooses between OVN's two upgrade orders. For the rolling one, ovn-central is paused until the nodes are done.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use crds::{keys, ovn_release};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt;
use kube::api::{Patch, PatchParams};
use serde_json::json;

use crate::changes::Allow;
use crate::cluster::Connection;
use crate::cluster::workloads::CENTRAL;
use crate::util::output::say;

/// Distinguishes this pause from an operator's own.
const HELD: &str = "ovn.kubernetes.io/nodes-first";
/// What `--allow` takes for an upgrade that leaves the waiting nodes behind.
pub(crate) const DATABASES_FIRST: &str = "databases-first";

/// Runs before the new manifests are applied. `new` is the version of their OVN.
pub(super) async fn choose(connection: &Connection<'_>, new: &str, allow: &Allow) -> Result<()> {
    let release =
        ovn_release::parse(new).with_context(|| format!("{new} is not an OVN version, such as 25.03.1"))?;
    let config = connection.api::<ConfigMap>().get_opt("ovn-databases").await?;
    let old = config.and_then(|config| config.annotations().get(keys::NORTHD_VERSION).cloned());
    let Some(old) = old.filter(|old| ovn_release::parse(old) != Some(release)) else {
        say(format!("OVN stays at {new}"));
        return Ok(());
    };

    let rolling = ovn_release::is_rolling_upgrade(&old, new);
    ensure!(
        rolling || allow.has(DATABASES_FIRST),
        "nothing was changed, because OVN has no rolling upgrade from {old} to {new}: until its turn, a node would start \
         no pods and miss all changes; accept that by adding {DATABASES_FIRST} to --allow (with Helm, to hooks.allow)"
    );
    say(format!("OVN {new}: the {} are upgraded first", if rolling { "nodes" } else { "databases" }));
    hold(connection, rolling).await
}

/// The version in what `ovn-controller --version` has printed, or else that of this machine's program.
pub(super) fn version(printed: Option<String>) -> Result<String> {
    let installed =
        || String::from_utf8(Command::new("ovn-controller").arg("--version").output().ok()?.stdout).ok();
    let version =
        printed.or_else(installed).and_then(|text| text.split_whitespace().nth(1).map(str::to_owned));
    version
        .context("the new image's OVN version is unknown; use `weir upgrade --filename` instead of --prepare")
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
