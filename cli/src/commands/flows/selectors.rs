//! The labels by which a suggested policy names a workload. They must outlast a rollout.

use std::collections::BTreeMap;

use crds::flows::Flow;
use serde_json::Value;

use crate::cluster::Cluster;

/// Labels that differ between the pods of a workload, by the ends of their keys.
const UNSTABLE: [&str; 11] = [
    "pod-template-hash",
    "pod-template-generation",
    "controller-revision-hash",
    "controller-uid",
    "job-name",
    "job-completion-index",
    "/pod-name",
    "/pod-index",
    "kubevirt.io/created-by",
    "kubevirt.io/nodeName",
    "kubevirt.io/migrationJobUID",
];

/// The last words of the keys of labels that change with a release.
const OF_RELEASE: [&str; 14] = [
    "version",
    "revision",
    "rev",
    "chart",
    "hash",
    "checksum",
    "commit",
    "sha",
    "build",
    "tag",
    "timestamp",
    "date",
    "uid",
    "generation",
];
const JOB_NAME: &str = "batch.kubernetes.io/job-name";

pub(super) type Labels = BTreeMap<String, String>;
/// By `KIND/NAME`.
pub(super) type Selectors = BTreeMap<String, Labels>;

/// The workloads' own selectors, which cannot change.
pub(super) fn declared(cluster: &Cluster, namespace: &str) -> anyhow::Result<Selectors> {
    let list =
        cluster.pipe(&["get", "deployments,statefulsets,daemonsets", "-n", namespace, "-o", "json"], b"")?;
    let list: Value = serde_json::from_slice(&list)?;
    let selector = |object: &Value| {
        let workload = format!("{}/{}", object["kind"].as_str()?, object["metadata"]["name"].as_str()?);
        let selector = Some(&object["spec"]["selector"]).filter(|it| it["matchExpressions"].is_null())?;
        Some((workload, serde_json::from_value(selector["matchLabels"].clone()).ok()?))
    };
    Ok(list["items"].as_array().into_iter().flatten().filter_map(selector).collect())
}

fn is_stable(key: &str) -> bool {
    let last_word = key.rsplit(['/', '.', '-', '_']).next().unwrap_or(key);
    !UNSTABLE.iter().any(|end| key.ends_with(end))
        && !OF_RELEASE.iter().any(|word| word.eq_ignore_ascii_case(last_word))
}

/// The stable labels that all recorded pods of each workload have, unless there are none.
pub(super) fn observed(flows: &[Flow]) -> Selectors {
    let mut all = Selectors::new();
    for end in
        flows.iter().flat_map(|flow| [&flow.source, &flow.destination]).filter(|end| !end.labels.is_empty())
    {
        let labels = all.entry(end.workload.clone()).or_insert_with(|| end.labels.clone());
        labels.retain(|key, value| end.labels.get(key) == Some(value) && is_stable(key));
    }
    for (workload, labels) in all.iter_mut().filter(|(_, labels)| labels.is_empty()) {
        labels.extend(workload.strip_prefix("Job/").map(|name| (JOB_NAME.into(), name.into())));
    }
    all.retain(|_, labels| !labels.is_empty());
    all
}
