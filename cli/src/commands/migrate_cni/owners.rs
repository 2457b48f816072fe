//! How many pods a workload wants, which tells one that was scaled down from one that cannot create a replacement.

use anyhow::Result;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::autoscaling::v1::Scale;
use k8s_openapi::api::core::v1::Pod;
use serde::{Deserialize, Serialize};

use super::workloads;
use crate::cluster::{Cluster, MetaExt, Object};
use crate::util::json::field;

/// The object that recreates a pod.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Owner {
    api_version: String,
    kind: String,
    namespace: String,
    name: String,
    uid: String,
}

impl Owner {
    pub(super) fn of(pod: &Pod) -> Option<Self> {
        let reference = workloads::owner(pod)?.clone();
        Some(Self {
            api_version: reference.api_version,
            kind: reference.kind,
            namespace: pod.metadata.namespace().to_owned(),
            name: reference.name,
            uid: reference.uid,
        })
    }

    /// The number of pods that it wants, unless its kind does not tell. Pods of a Job end by themselves.
    pub(super) fn desired(&self, cluster: &Cluster) -> Result<Option<usize>> {
        // A pod's author chooses the reference, and kubectl would take a kind with a leading dash for a flag.
        if !self.kind.chars().all(|letter| letter.is_ascii_alphanumeric()) {
            return Ok(None);
        }

        let resource = match self.api_version.split_once('/') {
            Some((group, version)) => format!("{}.{version}.{group}", self.kind),
            None => self.kind.clone(),
        };
        let object = cluster.find_any(&resource, &self.namespace, &self.name)?;
        let exists = |object: &Object| {
            field(&object.0, "/metadata/uid") == self.uid
                && object.0["metadata"]["deletionTimestamp"].is_null()
        };
        let Some(object) = object.filter(|it| exists(it) && self.kind != "Job") else { return Ok(Some(0)) };

        let count = match object.downcast::<DaemonSet>() {
            Some(set) => set.status.map(|status| status.desired_number_scheduled),
            None => self.scale(cluster, &resource)?,
        };
        Ok(count.map(usize::try_from).transpose()?)
    }

    fn scale(&self, cluster: &Cluster, resource: &str) -> Result<Option<i32>> {
        let namespace = format!("--namespace={}", self.namespace);
        let flags = ["--subresource=scale", "--ignore-not-found", "--output=json", "--"];
        let text =
            cluster.pipe(&[&["get", resource, &namespace], &flags[..], &[&self.name]].concat(), b"")?;
        if text.is_empty() {
            return Ok(None);
        }

        let scale: Scale = serde_json::from_slice(&text)?;
        Ok(Some(scale.spec.and_then(|spec| spec.replicas).unwrap_or_default()))
    }
}

impl std::fmt::Display for Owner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{} {}/{}", self.kind, self.namespace, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kind_that_looks_like_a_flag_does_not_reach_kubectl() {
        let cluster = Cluster::new("false".into(), "kube-system".into());
        let owner = |kind: &str| Owner {
            api_version: "v1".into(),
            kind: kind.into(),
            namespace: "shop".into(),
            name: "web".into(),
            uid: "1".into(),
        };

        assert_eq!(owner("--cache-dir=x").desired(&cluster).unwrap(), None);
        assert!(owner("ReplicationController").desired(&cluster).is_err(), "kubectl was not asked");
    }
}
