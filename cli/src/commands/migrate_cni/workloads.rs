//! The pods that an eviction would harm, or that cannot be evicted.

use std::collections::BTreeMap;

use anyhow::Result;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use kube::core::{Selector, SelectorExt};

use super::report::Report;
use super::snapshot::Snapshot;
use crate::cluster::{Cluster, MetaExt, PodExt};
use crate::util::output::first_few;

/// Something that is lost with an evicted pod.
pub(super) struct Loss {
    /// Its name for `--allow`.
    pub(super) name: &'static str,
    consequence: &'static str,
    pub(super) affects: fn(&Pod) -> bool,
}

pub(super) const LOSSES: [Loss; 3] = [
    Loss {
        name: "bare-pods",
        consequence: "nothing recreates these pods after their eviction",
        affects: |pod| owner(pod).is_none(),
    },
    Loss {
        name: "empty-dirs",
        consequence: "these pods lose the contents of their emptyDir volumes",
        affects: |pod| {
            pod.spec.iter().flat_map(|spec| &spec.volumes).flatten().any(|it| it.empty_dir.is_some())
        },
    },
    Loss {
        name: "jobs",
        consequence: "these pods are interrupted, which counts against their Jobs' backoffLimit",
        affects: |pod| owner(pod).is_some_and(|owner| owner.kind == "Job"),
    },
];

/// The pods of all namespaces that have or will get an address from a plugin.
pub(super) fn pods(cluster: &Cluster) -> Result<Vec<Pod>> {
    Ok(cluster.list_all::<Pod>()?.into_iter().filter(has_pod_network).collect())
}

pub(super) fn has_pod_network(pod: &Pod) -> bool {
    let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
    !pod.is_host_network() && !matches!(phase, Some("Succeeded" | "Failed"))
}

/// The object that would recreate the pod.
pub(super) fn owner(pod: &Pod) -> Option<&OwnerReference> {
    pod.owner_references().iter().find(|owner| owner.controller == Some(true))
}

pub(super) fn check(snapshot: &Snapshot, report: &mut Report) {
    let names_where = |holds: &dyn Fn(&Pod) -> bool| -> Vec<String> {
        snapshot.pods.iter().filter(|pod| holds(pod)).map(|pod| pod.metadata.full_name()).collect()
    };

    for loss in LOSSES {
        report.differ(loss.name, loss.consequence, names_where(&loss.affects));
    }
    report.differ(
        "budgets",
        "disruption budgets now forbid the eviction of these pods, so the switch would wait and then stop",
        names_where(&|pod| is_held(pod, &snapshot.budgets)),
    );
    report.differ(
        "static-pods",
        "these pods cannot be evicted; restart each yourself when the switch waits for it",
        names_where(&is_static),
    );

    let mut replicas = BTreeMap::<&str, usize>::new();
    for owner in snapshot.pods.iter().filter_map(owner) {
        *replicas.entry(&owner.uid).or_default() += 1;
    }
    let single = names_where(&|pod| owner(pod).is_some_and(|owner| replicas[&*owner.uid] == 1));
    if !single.is_empty() {
        let names = first_few(&single, 10);
        report
            .warnings
            .push(format!("these pods have no other replica, and are briefly unavailable: {names}"));
    }
}

pub(super) fn is_static(pod: &Pod) -> bool {
    owner(pod).is_some_and(|owner| owner.kind == "Node")
}

/// Whether the pod's budget is used up. The API server also refuses to evict a pod that has several.
fn is_held(pod: &Pod, budgets: &[PodDisruptionBudget]) -> bool {
    let selects = |budget: &&PodDisruptionBudget| {
        let selector = budget.spec.as_ref().and_then(|spec| Selector::try_from(spec.selector.clone()?).ok());
        selector.is_some_and(|selector| selector.matches(pod.labels()))
    };
    let nearby = budgets.iter().filter(|budget| budget.metadata.namespace == pod.metadata.namespace);

    match nearby.filter(selects).collect::<Vec<_>>()[..] {
        [] => false,
        [budget] => budget.status.as_ref().is_none_or(|status| status.disruptions_allowed == 0),
        _ => true,
    }
}
