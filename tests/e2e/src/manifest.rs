//! YAML manifests that a test applies as a user would.

use anyhow::{Context, Result};
use lab::progress::{Look, wait_for};
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::cluster::{Cluster, PATIENCE};

/// Applied objects, deleted on drop.
pub struct Manifest<'a> {
    cluster: &'a Cluster,
    file: NamedTempFile,
}

impl<'a> Manifest<'a> {
    /// Applies all documents.
    pub fn apply(cluster: &'a Cluster, yaml: &str) -> Result<Self> {
        let manifest = Self { cluster, file: NamedTempFile::new()? };
        std::fs::write(&manifest.file, yaml)?;
        manifest.kubectl(&["apply"])?;
        Ok(manifest)
    }

    /// Waits until its pods and its objects of kubeovn.io are ready.
    pub fn ready(self) -> Result<Self> {
        wait_for("the manifest's objects to be ready", PATIENCE * 2, || {
            let list: Value = serde_json::from_str(&self.kubectl(&["get", "--output=json"])?)?;
            let objects = list["items"].as_array().map_or(std::slice::from_ref(&list), Vec::as_slice);
            let waiting = objects.iter().filter(|object| match object["kind"].as_str() {
                Some("ProviderNetwork") => object["status"]["ready"] != true,
                Some("IP") => false,
                kind => {
                    (kind == Some("Pod") || object["apiVersion"] == crds::API_VERSION)
                        && lab::api::condition(object, "Ready") != "True"
                }
            });
            let waiting: Vec<_> =
                waiting.map(|it| format!("{} {}", it["kind"], it["metadata"]["name"])).collect();
            Ok(if waiting.is_empty() { Look::Ready(()) } else { Look::NotYet(waiting.join(", ")) })
        })?;
        Ok(self)
    }

    fn delete(&self) -> Result<()> {
        let deleted = self.kubectl(&["delete", "--ignore-not-found", "--wait=false", "--output=name"])?;
        let namespaces: Vec<_> = deleted.lines().filter_map(|line| line.strip_prefix("namespace/")).collect();
        lab::termination::delete_namespaces(&self.cluster.lab, &namespaces)?;

        // This waits for the objects with finalizers.
        self.kubectl(&["delete", "--ignore-not-found", "--timeout=2m"]).map(drop)
    }

    fn kubectl(&self, arguments: &[&str]) -> Result<String> {
        let path = self.file.path().to_str().context("the temporary file's path is not UTF-8")?;
        self.cluster.kubectl(&[arguments, &["--filename", path]].concat())
    }
}

impl Drop for Manifest<'_> {
    fn drop(&mut self) {
        let _cleaning = crate::evidence::before_cleanup(&self.cluster.lab);
        if let Err(error) = self.delete() {
            eprintln!("could not remove a manifest's objects: {error:#}");
        }
    }
}
