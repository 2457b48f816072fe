//! The view of a pod of this node.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use super::{list, map, named, text};
use crate::kube::probes::{self, Probe};

/// Namespace and name of a pod or a Service.
pub(crate) type PodKey = (Arc<str>, Arc<str>);

/// A pod of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodView {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// UID, which distinguishes a pod from an earlier one of the same name.
    pub uid: String,
    /// For a mirror pod, the UID by which the kubelet and runtime know the static pod; otherwise empty.
    pub mirror_of: String,
    /// Annotations of the `kubernetes.io` family and Multus's.
    pub annotations: BTreeMap<String, String>,
    /// Whether it is being deleted.
    pub deleting: bool,
    /// The deletion deadline, including the grace period.
    pub ends: Option<jiff::Timestamp>,
    /// Succeeded or Failed: its sandbox has no network any more.
    pub finished: bool,
    /// Name of the KubeVirt VirtualMachineInstance that owns it.
    pub vmi: Option<String>,
    /// The probes and hooks for which the kubelet connects to it.
    pub probes: Vec<Probe>,
}

/// Kubernetes' standard annotations that limit what a pod receives and sends.
pub(crate) const BANDWIDTH: [&str; 2] = ["kubernetes.io/ingress-bandwidth", "kubernetes.io/egress-bandwidth"];

/// The entry of [`PodView::annotations`] with a pod's workload. No real annotation of this name is kept.
const WORKLOAD: &str = "workload";

fn workload(pod: &Value) -> Option<(String, String)> {
    let (metadata, owner) = (&pod["metadata"], &pod["metadata"]["ownerReferences"][0]);
    let owner = owner["kind"].as_str().zip(owner["name"].as_str())?;
    Some((
        WORKLOAD.into(),
        crds::flows::workload("", Some(owner), metadata["labels"]["pod-template-hash"].as_str()),
    ))
}

impl PodView {
    /// `KIND/NAME` of what runs it.
    pub(crate) fn workload(&self) -> String {
        self.annotations
            .get(WORKLOAD)
            .cloned()
            .unwrap_or_else(|| crds::flows::workload(&self.name, None, None))
    }

    /// Whether a call with this UID (`K8S_POD_UID`; empty when the runtime gives none) is about this pod.
    pub(crate) fn is_called(&self, uid: &str) -> bool {
        uid.is_empty() || uid == self.uid || uid == self.mirror_of
    }

    /// Whether the pod is neither terminating nor finished.
    pub(crate) fn goes_on(&self) -> bool {
        !self.deleting && !self.finished
    }

    /// Whether the pod may still use its network: it has not finished and its grace period is not over.
    pub(crate) fn may_serve(&self) -> bool {
        let in_grace = || self.ends.is_some_and(|end| jiff::Timestamp::now() < end);
        !self.finished && (!self.deleting || in_grace())
    }

    /// The annotation `<provider>.kubernetes.io/<key>`, trimmed, unless empty.
    pub fn annotation(&self, provider: &str, key: &str) -> Option<&str> {
        self.annotations
            .get(&crds::keys::pod_key(provider, key))
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    }

    /// A boolean annotation, in any letter case.
    ///
    /// # Errors
    /// The text of an event, when it is neither true nor false.
    pub(crate) fn boolean(&self, provider: &str, key: &str) -> Result<Option<bool>, String> {
        let Some(text) = self.annotation(provider, key) else { return Ok(None) };
        text.to_ascii_lowercase().parse().map(Some).map_err(|_| {
            let (key, text) = (crds::keys::pod_key(provider, key), format!("{text:.40}"));
            format!("annotation {key}: {text:?} is neither true nor false and is ignored")
        })
    }

    /// Decodes the JSON object.
    pub(in crate::kube) fn project(value: &Value) -> Result<Self, String> {
        Ok(Self {
            name: named(value)?,
            namespace: text(value, "/metadata/namespace"),
            uid: text(value, "/metadata/uid"),
            mirror_of: text(value, "/metadata/annotations/kubernetes.io~1config.mirror"),
            annotations: map(value, "/metadata/annotations", |key| {
                (key.contains(".kubernetes.io/") && !key.starts_with("kubectl.kubernetes.io/"))
                    || key.starts_with("kubevirt.io/")
                    || BANDWIDTH.contains(&key)
            })
            .into_iter()
            .chain(workload(value))
            .collect(),
            deleting: value.pointer("/metadata/deletionTimestamp").is_some(),
            ends: text(value, "/metadata/deletionTimestamp").parse().ok(),
            finished: matches!(text(value, "/status/phase").as_str(), "Succeeded" | "Failed"),
            vmi: list(value, "/metadata/ownerReferences")
                .iter()
                .filter(|owner| text(owner, "/apiVersion").starts_with("kubevirt.io/"))
                .find(|owner| text(owner, "/kind") == "VirtualMachineInstance")
                .map(|owner| text(owner, "/name")),
            probes: probes::of_pod(value),
        })
    }
}
