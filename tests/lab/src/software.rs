//! Software that tests run in a cluster: Traefik, Prometheus, and the CRDs of the Gateway API.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

use crate::cache::Cache;
use crate::conda;
use crate::go_source::{self, Build};

const GATEWAY_API: &str = "sigs.k8s.io/gateway-api@v1.5.1";

/// Installs a program from conda-forge, or builds it from its Go module, and returns the executable.
fn program(cache: &Cache, name: &str, version: &str, module: &str) -> Result<PathBuf> {
    let package = format!("{name}={version}");
    if let Some(folder) = conda::install(cache, &format!("conda-{name}"), &[&package], &[name], |_| Ok(())) {
        return Ok(folder.join(name));
    }
    let build = Build { name, module, packages: &[&format!("./cmd/{name}")], ..Build::default() };
    Ok(build.folder(cache)?.join(name))
}

/// Traefik's executable.
pub fn traefik(cache: &Cache) -> Result<PathBuf> {
    program(cache, "traefik", "3.7.1", "github.com/traefik/traefik/v3@v3.7.1")
}

/// Prometheus's executable. Debian's build cannot discover targets in Kubernetes.
pub fn prometheus(cache: &Cache) -> Result<PathBuf> {
    // conda-forge has no later version, and the Go module no earlier one.
    program(cache, "prometheus", "2.34.0", "github.com/prometheus/prometheus@v0.35.0")
}

/// The CRDs of the Gateway API's standard channel, as one manifest.
pub fn gateway_definitions(cache: &Cache) -> Result<String> {
    let mut documents = Vec::new();
    for entry in fs::read_dir(go_source::download(cache, GATEWAY_API)?.join("config/crd/standard"))? {
        let text = fs::read_to_string(entry?.path())?;
        if text.contains("\nkind: CustomResourceDefinition") {
            documents.push(text);
        }
    }
    Ok(documents.join("\n---\n"))
}
