//! An Ingress controller for tests: Traefik, and the CRDs of the Gateway API.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;

use crate::cache::{Cache, Key};
use crate::progress::step;
use crate::run::{capture, check, command};
use crate::{api, conda};

const TRAEFIK_VERSION: &str = "3.7.1";
const GATEWAY_API: &str = "sigs.k8s.io/gateway-api@v1.5.1";

/// Downloads a Go module and returns its folder.
fn source(cache: &Cache, module: &str) -> Result<PathBuf> {
    let answer = capture(command("go", ["mod", "download", "-json", module]).current_dir(cache.root()))?;
    Ok(api::text(&serde_json::from_str(&answer)?, "/Dir").into())
}

/// Installs or builds Traefik and returns the executable.
pub fn traefik(cache: &Cache) -> Result<PathBuf> {
    let package = format!("traefik={TRAEFIK_VERSION}");
    if let Some(folder) = conda::install(cache, "conda-traefik", &[&package], &["traefik"], |_| Ok(())) {
        return Ok(folder.join("traefik"));
    }
    cache.get("traefik", &Key::default().text("version", TRAEFIK_VERSION).finish(), |draft| {
        // `go install` refuses a module with replacements.
        let source = source(cache, &format!("github.com/traefik/traefik/v3@v{TRAEFIK_VERSION}"))?;
        let mut go = command("go", ["build", "-o"]);
        step("build Traefik", || check(go.arg(draft).arg("./cmd/traefik").current_dir(&source)))
    })
}

/// The CRDs of the Gateway API's standard channel, as one manifest.
pub fn gateway_definitions(cache: &Cache) -> Result<String> {
    let mut documents = Vec::new();
    for entry in fs::read_dir(source(cache, GATEWAY_API)?.join("config/crd/standard"))? {
        let text = fs::read_to_string(entry?.path())?;
        if text.contains("\nkind: CustomResourceDefinition") {
            documents.push(text);
        }
    }
    Ok(documents.join("\n---\n"))
}
