//! The lines about a global Service, for its ServiceExport, its ServiceImport and the Service that holds its addresses.

use std::collections::BTreeMap;

use anyhow::Result;
use crds::global_services::{CLUSTER_LABEL, GROUP, IMPORT_LABEL};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::Lines;
use crate::cluster::{Cluster, MetaExt, Object};
use crate::util::json::{field, items};

#[derive(Default)]
struct Endpoints {
    ready: usize,
    standing_by: usize,
    unready: usize,
}

/// The controller does not know these kinds.
pub(super) fn is_own_kind(object: &Object) -> bool {
    matches!(object.kind(), "ServiceExport" | "ServiceImport")
}

/// What the conditions of one of those kinds say is wrong.
pub(super) fn problem(object: &Object) -> Option<String> {
    let conditions = &object.0["status"]["conditions"];
    if conditions.is_null() {
        return Some("it has no status; see the log of the Deployment weir-global-services".into());
    }

    let is_bad =
        |it: &&Value| matches!(field(it, "/type"), "Conflict" | "Degraded") == (it["status"] == "True");
    items(conditions).find(is_bad).map(|condition| field(condition, "/message").to_owned())
}

pub(super) fn describe(
    cluster: &Cluster,
    object: &Object,
    metadata: &ObjectMeta,
    lines: &mut Lines,
) -> Result<()> {
    let name = if is_own_kind(object) { Some(metadata.name()) } else { metadata.label(IMPORT_LABEL) };
    let Some(name) = name else { return Ok(()) };
    let namespace = metadata.namespace();
    let Some(Object(import)) = cluster.find_any(&format!("serviceimports.{GROUP}"), namespace, name)? else {
        return Ok(());
    };

    let ips: Vec<_> = items(&import["spec"]["ips"]).filter_map(Value::as_str).collect();
    lines.push(("Name", format!("{name}.{namespace}.svc.clusterset.local")));
    lines.push(("Address", ips.join(" ")));

    let slices = cluster.list::<EndpointSlice>(&[
        "--namespace",
        namespace,
        &format!("--selector={IMPORT_LABEL}={name}"),
    ])?;
    let mut by_cluster = BTreeMap::<&str, Endpoints>::new();
    for slice in &slices {
        let counts = by_cluster.entry(slice.metadata.label(CLUSTER_LABEL).unwrap_or_default()).or_default();
        for conditions in slice.endpoints.iter().flat_map(|endpoint| &endpoint.conditions) {
            match (conditions.ready, conditions.serving) {
                (Some(false), Some(true)) => counts.standing_by += 1,
                (Some(false), _) => counts.unready += 1,
                _ => counts.ready += 1,
            }
        }
    }

    for (source, Endpoints { ready, standing_by, unready }) in by_cluster {
        lines.push((
            "Endpoints",
            format!("{source}: {ready} ready, {standing_by} standing by, {unready} not ready"),
        ));
    }
    Ok(())
}
