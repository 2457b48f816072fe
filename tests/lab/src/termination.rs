//! Deletes namespaces without the delays of Kubernetes' namespace controller.
//!
//! That controller starts after five seconds, and waits at least as long again if it finds pods. This module takes the
//! same steps at once: it deletes the pods, then all other objects, and releases the namespace when none is left. So an
//! object with a stuck finalizer still holds up its namespace.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use crate::api;
use crate::discovery::{self, Resource};
use crate::progress::{Look, wait_for};
use crate::state::Lab;

const LIMIT: Duration = Duration::from_secs(120);

/// Deletes those of these namespaces that exist, and waits until they are gone.
pub fn delete_namespaces(lab: &Lab, names: &[&str]) -> Result<()> {
    wait_for(&format!("the namespaces {names:?} to be gone"), LIMIT, || {
        let mut remaining = api::list(lab, "/api/v1/namespaces")?;
        remaining.retain(|namespace| names.contains(&name_of(namespace)));
        if remaining.is_empty() {
            return Ok(Look::Ready(()));
        }

        for namespace in remaining.iter().filter(|namespace| !is_terminating(namespace)) {
            delete(lab, &format!("/api/v1/namespaces/{}", name_of(namespace)))?;
        }
        // The pause before the next look lets the API server begin to refuse new objects.
        ensure!(remaining.iter().all(is_terminating), "their deletion has just begun");

        ensure_empty(lab, &remaining, &[discovery::find(lab, "v1", "Pod")?])?;
        let mut resources = discovery::all(lab)?;
        resources.retain(|resource| {
            resource.namespaced && resource.verbs.iter().any(|verb| verb == "deletecollection")
        });
        ensure_empty(lab, &remaining, &resources)?;

        for namespace in &mut remaining {
            namespace["spec"]["finalizers"] = json!([]);
            api::write(
                lab,
                "PUT",
                &format!("/api/v1/namespaces/{}/finalize", name_of(namespace)),
                namespace,
            )?;
        }
        Ok(Look::NotYet("they are empty".into()))
    })
}

/// Deletes the namespaces' objects of these kinds, and fails if any of them remains.
fn ensure_empty(lab: &Lab, namespaces: &[Value], resources: &[Resource]) -> Result<()> {
    let mut left = Vec::new();
    for namespace in namespaces.iter().map(name_of) {
        for resource in resources {
            let path = resource.collection(namespace);
            let mut objects = api::list(lab, &path)?;
            if !objects.iter().all(is_terminating) {
                delete(lab, &path)?;
                objects = api::list(lab, &path)?;
            }
            if !objects.is_empty() {
                left.push(format!("{} in {namespace}", resource.name));
            }
        }
    }

    ensure!(left.is_empty(), "there are still {}", left.join(", "));
    Ok(())
}

fn delete(lab: &Lab, path: &str) -> Result<()> {
    let options = json!({"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"});
    api::write(lab, "DELETE", path, &options)
}

fn name_of(object: &Value) -> &str {
    api::text(object, "/metadata/name")
}

fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}
