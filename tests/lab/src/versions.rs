//! The oldest and newest programs that Weir supports. [`crate::programs`] has the usual ones.

use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::cache::Cache;
use crate::{conda, programs};

/// The oldest supported Kubernetes.
pub const OLDEST_KUBERNETES: &str = "1.29.4";
/// The version that `go/kube-newest/go.mod` pins.
pub const NEWEST_KUBERNETES: &str = "1.37.2";

/// The folder with the programs of [`OLDEST_KUBERNETES`].
pub fn oldest_kubernetes(cache: &Cache) -> Result<PathBuf> {
    programs::packaged_kubernetes(cache, OLDEST_KUBERNETES).context("the oldest Kubernetes needs micromamba")
}

/// The folder with the programs of [`NEWEST_KUBERNETES`].
pub fn newest_kubernetes(cache: &Cache) -> Result<PathBuf> {
    programs::module(cache, "kube-newest", &programs::kube_flags(NEWEST_KUBERNETES), &[("kube", ".")])
}

/// The executable of the oldest supported Helm.
pub fn oldest_helm(cache: &Cache) -> Result<PathBuf> {
    let folder = conda::install(cache, "conda-helm", &["kubernetes-helm=3.17.1"], &["helm"], |_| Ok(()));
    Ok(folder.context("the oldest Helm needs micromamba")?.join("helm"))
}
