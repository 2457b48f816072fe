//! What the user of one namespace can do to others. The controller's property tests try many more mixes with
//! ovn-trace.

mod limits;
mod paths;
mod shared_services;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers::eventually;
use e2e::workload::Namespace;
use lab::api;
use serde_json::Value;

/// Waits for a warning about an object of the namespace.
fn warned(cluster: &Cluster, namespace: &Namespace<'_>, name: &str, words: &str) -> Result<()> {
    let path =
        format!("/api/v1/namespaces/{}/events?fieldSelector=involvedObject.name%3D{name}", namespace.name);
    eventually(&format!("an event on {name} with {words:?}"), || {
        let events = api::list(&cluster.lab, &path)?;
        let messages: Vec<_> = events.iter().map(|event| api::text(event, "/message")).collect();
        ensure!(messages.iter().any(|message| message.contains(words)), "{messages:?}");
        Ok(())
    })
}

fn patch(cluster: &Cluster, object: &str, patch: &Value) -> Result<()> {
    cluster.kubectl(&["patch", object, "--type=merge", "-p", &patch.to_string()]).map(drop)
}
