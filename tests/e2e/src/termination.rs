//! Removes a test's namespaces without the delays of Kubernetes' namespace controller.
//!
//! That controller starts after five seconds, and waits at least as long again if it finds pods. This module takes the
//! same steps at once: it deletes the pods, then all other objects, and releases the namespace when none is left. So an
//! object with a stuck finalizer still holds up its namespace.

use anyhow::{Result, ensure};
use lab::api;
use lab::progress::{Look, wait_for};
use lab::state::Lab;
use serde_json::json;

use crate::cluster::PATIENCE;

/// A namespaced kind whose objects can be deleted together.
struct Resource {
    /// The path of its API version, such as `/apis/apps/v1`.
    version: String,
    plural: String,
}

/// Waits until these namespaces, which are already being deleted, are gone.
pub(crate) fn finish(lab: &Lab, namespaces: &[&str]) -> Result<()> {
    wait_for(&format!("the namespaces {namespaces:?} to be gone"), PATIENCE, || {
        let all = api::list(lab, "/api/v1/namespaces")?;
        let remaining: Vec<_> = all
            .iter()
            .filter(|namespace| namespaces.contains(&api::text(namespace, "/metadata/name")))
            .collect();
        if remaining.is_empty() {
            return Ok(Look::Ready(()));
        }

        let mut names = Vec::new();
        for namespace in &remaining {
            let name = api::text(namespace, "/metadata/name");
            ensure!(namespace["status"]["phase"] == "Terminating", "namespace {name} is not being deleted");
            names.push(name);
        }

        let pods = Resource { version: "/api/v1".into(), plural: "pods".into() };
        ensure_empty(lab, &names, &[pods])?;
        ensure_empty(lab, &names, &resources(lab)?)?;

        for (name, namespace) in names.iter().zip(remaining) {
            let mut released = namespace.clone();
            released["spec"]["finalizers"] = json!([]);
            api::write(lab, "PUT", &format!("/api/v1/namespaces/{name}/finalize"), &released)?;
        }
        Ok(Look::NotYet("they are empty".into()))
    })
}

/// Deletes the namespaces' objects of these kinds, and fails if any of them remains.
fn ensure_empty(lab: &Lab, namespaces: &[&str], resources: &[Resource]) -> Result<()> {
    let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"});
    let mut left = Vec::new();

    for namespace in namespaces {
        for Resource { version, plural } in resources {
            let path = format!("{version}/namespaces/{namespace}/{plural}");
            let objects = api::list(lab, &path)?;
            if objects.iter().any(|object| object["metadata"]["deletionTimestamp"].is_null()) {
                api::write(lab, "DELETE", &path, &options)?;
            }
            if !objects.is_empty() && !api::list(lab, &path)?.is_empty() {
                left.push(format!("{plural} in {namespace}"));
            }
        }
    }

    ensure!(left.is_empty(), "there are still {}", left.join(", "));
    Ok(())
}

/// Asks the API server for its namespaced kinds.
fn resources(lab: &Lab) -> Result<Vec<Resource>> {
    let mut versions = vec!["/api/v1".to_owned()];
    for group in api::get(lab, "/apis")?["groups"].as_array().into_iter().flatten() {
        let served = group["versions"].as_array().into_iter().flatten();
        versions.extend(served.map(|version| format!("/apis/{}", api::text(version, "/groupVersion"))));
    }

    let mut resources = Vec::new();
    for version in versions {
        for resource in api::get(lab, &version)?["resources"].as_array().into_iter().flatten() {
            let verbs = resource["verbs"].as_array();
            let is_deletable = verbs.is_some_and(|verbs| verbs.contains(&json!("deletecollection")));
            if resource["namespaced"] == true && is_deletable {
                let plural = api::text(resource, "/name").to_owned();
                resources.push(Resource { version: version.clone(), plural });
            }
        }
    }
    Ok(resources)
}
