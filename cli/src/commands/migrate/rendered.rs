//! `--from-manifests`: derives the chart values without a cluster.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::installation::{CENTRAL, Installation};
use super::{Options, checks, dependents, values};
use crate::util::object::{abridged, find, kind, namespace, text};
use crate::util::output::print;

/// Prints the values, and on standard error what the manifests show of the report.
pub(super) fn run(options: &Options, default_namespace: &str) -> Result<()> {
    let mut objects = Vec::new();
    for file in &options.from_manifests {
        objects.extend(read(file).with_context(|| format!("failed to read {}", file.display()))?);
    }
    let found = installation(objects, default_namespace)?;
    let mut derived = values::derive(&found)?;
    let values = options.overridden(&derived)?;
    if found.members().is_empty() {
        ensure!(
            values["ovn"]["members"].is_array(),
            "ovn-central has no NODE_IPS; set ovn.members with --values"
        );
        derived["ovn"]["members"] = values["ovn"]["members"].clone();
    }
    let problems = checks::manifest_problems(&found, &derived, &values);
    ensure!(problems.is_empty(), "cannot migrate: {}", problems.join("; "));
    crate::manifests::objects(&values, namespace(&found.central)).context("invalid chart values")?;

    for feature in checks::unsupported(&found).into_iter().chain(dependents::unsupported(&found, &values)) {
        eprintln!("warning: {}: {} ({})", feature.name, feature.consequence, abridged(&feature.objects));
    }
    for warning in values::warnings(&found).into_iter().chain(dependents::warnings(&found)) {
        eprintln!("warning: {warning}");
    }
    eprintln!(
        "Manifests do not show the datapath, the CNI chain, the features in use or all database clients; `weir migrate` checks those."
    );
    Ok(print(&if options.json { format!("{values:#}\n") } else { crate::yaml::to_string(&values)? })?)
}

fn read(file: &Path) -> Result<Vec<Value>> {
    let objects = crate::yaml::read_objects(file)?;
    ensure!(objects.iter().all(|it| it["metadata"].is_object()), "a document is not a Kubernetes object");
    Ok(objects)
}

pub(super) fn installation(mut objects: Vec<Value>, default_namespace: &str) -> Result<Installation> {
    let is_workload =
        |object: &Value| ["Deployment", "DaemonSet", "StatefulSet", "CronJob"].contains(&kind(object));
    for workload in objects.iter_mut().filter(|it| is_workload(it) && namespace(it).is_empty()) {
        workload["metadata"]["namespace"] = default_namespace.into();
    }
    let home = find(&objects, CENTRAL).map_or(default_namespace, namespace);
    let own = objects.iter().filter(|object| ["", home].contains(&namespace(object))).cloned().collect();
    let mut found = Installation::of(own).context("the manifests hold no complete Kube-OVN installation")?;
    found.resources =
        objects.iter().filter(|it| text(it, "/apiVersion") == crds::API_VERSION).cloned().collect();
    found.all_workloads = objects.into_iter().filter(is_workload).collect();
    Ok(found)
}
