//! What `install` and `migrate-cni` share: the survey of a cluster, the chart values that suit it, and Helm.

mod addresses;
pub(crate) mod conflicts;
pub(crate) mod found;
pub(crate) mod helm;
pub(crate) mod overrides;
pub(crate) mod survey;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod values;

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use self::values::Choice;
use crate::cluster::Cluster;

/// What the user should know before installing.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// These need `--force`.
    pub(crate) problems: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

/// Refuses what Helm would refuse, before anything is changed.
pub(crate) fn check_values(values: &Value, namespace: &str) -> Result<()> {
    // Only Helm renders these two.
    let mut renderable = values.clone();
    json_patch::merge(
        &mut renderable,
        &json!({"monitoring": {"prometheusOperator": false, "dashboard": false}}),
    );

    crate::manifests::objects(&renderable, namespace).map(drop).context("invalid chart values")
}

/// The values as a file, with the one step that they cannot express.
pub(crate) fn document(choice: &Choice) -> Result<String> {
    let mut text = String::new();
    if !choice.unlabelled.is_empty() {
        let nodes = choice.unlabelled.join(" ");
        text += &format!("# These values need: kubectl label node {nodes} {}\n", choice.label);
    }
    Ok(text + &crate::yaml::to_string(&choice.values)?)
}

pub(crate) fn prepare(cluster: &Cluster, choice: &Choice) -> Result<()> {
    let namespace = cluster.namespace();
    if cluster.find::<Namespace>("", namespace)?.is_none() {
        let labels = [("pod-security.kubernetes.io/enforce".into(), "privileged".into())].into();
        let metadata =
            ObjectMeta { name: Some(namespace.into()), labels: Some(labels), ..ObjectMeta::default() };
        let object = serde_json::to_vec(&Namespace { metadata, ..Namespace::default() })?;
        cluster.pipe(&["create", "--filename=-"], &object)?;
    }

    for node in &choice.unlabelled {
        cluster.pipe(&["label", "node", node, &choice.label, "--overwrite"], b"")?;
    }
    Ok(())
}
