//! The resources that a lab's API server serves.

use anyhow::{Context, Result};
use serde::Deserialize;
use serde_json::Value;

use crate::api;
use crate::state::Lab;

/// A kind in one API version.
#[derive(Deserialize)]
pub(crate) struct Resource {
    #[serde(skip)]
    api_version: String,
    /// Its plural, with a suffix such as `/status` for a subresource.
    pub(crate) name: String,
    kind: String,
    pub(crate) namespaced: bool,
    #[serde(default)]
    pub(crate) verbs: Vec<String>,
}

impl Resource {
    /// The path of its objects in a namespace. A cluster-scoped kind ignores the namespace.
    pub(crate) fn collection(&self, namespace: &str) -> String {
        let version = version_path(&self.api_version);
        if self.namespaced {
            format!("{version}/namespaces/{namespace}/{}", self.name)
        } else {
            format!("{version}/{}", self.name)
        }
    }
}

fn version_path(api_version: &str) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    format!("/{root}/{api_version}")
}

fn in_version(lab: &Lab, api_version: &str) -> Result<Vec<Resource>> {
    let list = api::get(lab, &version_path(api_version))?;
    let mut resources = Vec::<Resource>::deserialize(&list["resources"])?;
    for resource in &mut resources {
        api_version.clone_into(&mut resource.api_version);
    }
    Ok(resources)
}

/// The resource of a kind.
pub(crate) fn find(lab: &Lab, api_version: &str, kind: &str) -> Result<Resource> {
    let mut resources = in_version(lab, api_version)?.into_iter();
    let found = resources.find(|resource| resource.kind == kind && !resource.name.contains('/'));
    found.with_context(|| format!("{api_version} has no kind {kind}"))
}

/// The resources of all API versions.
pub(crate) fn all(lab: &Lab) -> Result<Vec<Resource>> {
    let mut resources = in_version(lab, "v1")?;
    for group in elements(&api::get(lab, "/apis")?["groups"]) {
        for version in elements(&group["versions"]) {
            resources.extend(in_version(lab, api::text(version, "/groupVersion"))?);
        }
    }
    Ok(resources)
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}
