//! Reads the state of a workload's pods and their nodes.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::api::{Api, ListParams};
use kube::core::Selector;
use kube::{Client, ResourceExt};

/// One of Weir's workloads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name {
    pub(crate) name: &'static str,
    pub(crate) is_daemon_set: bool,
}

pub(crate) const CENTRAL: Name = Name { name: "ovn-central", is_daemon_set: false };
pub(crate) const OVS: Name = Name { name: "ovs-ovn", is_daemon_set: true };
pub(crate) const CONTROLLER: Name = Name { name: "kube-ovn-controller", is_daemon_set: false };
pub(crate) const DAEMON: Name = Name { name: "kube-ovn-cni", is_daemon_set: true };

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) name: Name,
    /// Its controller has seen the latest spec. Until then, the rest describes an older one.
    pub(super) observed: bool,
    pub(super) desired: usize,
    pub(super) pods: Vec<PodState>,
    pub(super) unreachable_nodes: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PodState {
    pub(super) name: String,
    pub(super) uid: String,
    /// Empty for a Deployment's pod that is not scheduled.
    pub(super) node: String,
    /// It has the latest template.
    pub(super) current: bool,
    pub(super) terminating: bool,
    /// Why it is not ready.
    pub(super) unready: Option<String>,
    /// For `ovs-ovn`: what else shows that the node's network does not work.
    pub(super) network_problem: Option<String>,
    pub(super) unreachable: bool,
    pub(super) skipped: bool,
}

impl PodState {
    pub(super) fn is_left_out(&self) -> bool {
        self.unreachable || self.skipped
    }
}

impl fmt::Display for PodState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node.as_str() {
            "" => write!(f, "pod {}", self.name),
            node => write!(f, "pod {} on node {node}", self.name),
        }
    }
}

/// All nodes by name.
pub(crate) async fn nodes(client: &Client) -> Result<BTreeMap<String, Node>> {
    let list = Api::<Node>::all(client.clone()).list(&ListParams::default()).await;
    Ok(list.context("failed to list nodes")?.into_iter().map(|node| (node.name_any(), node)).collect())
}

fn condition<'a>(node: &'a Node, kind: &str) -> Option<&'a str> {
    let conditions = node.status.as_ref()?.conditions.as_ref()?;
    conditions.iter().find(|condition| condition.type_ == kind).map(|condition| condition.status.as_str())
}

/// Whether the node's kubelet reports. A node that is merely not ready still starts and stops pods.
pub(crate) fn is_reachable(node: &Node) -> bool {
    matches!(condition(node, "Ready"), Some("True" | "False"))
}

/// The node that a pod is scheduled to or that its DaemonSet created it for; otherwise an empty string.
pub(crate) fn node_of(pod: &Pod) -> &str {
    let Some(spec) = &pod.spec else { return "" };
    let pinned = || {
        let affinity = spec.affinity.as_ref()?.node_affinity.as_ref()?;
        let terms =
            &affinity.required_during_scheduling_ignored_during_execution.as_ref()?.node_selector_terms;
        terms.first()?.match_fields.as_ref()?.first()?.values.as_ref()?.first()
    };
    spec.node_name.as_ref().or_else(pinned).map_or("", String::as_str)
}

/// Why a pod is not ready, such as `ImagePullBackOff`.
pub(crate) fn unready(pod: &Pod) -> Option<String> {
    let status = pod.status.clone().unwrap_or_default();
    let conditions = status.conditions.unwrap_or_default();
    if conditions.iter().any(|condition| condition.type_ == "Ready" && condition.status == "True") {
        return None;
    }
    let containers = status.init_container_statuses.into_iter().chain(status.container_statuses).flatten();
    let waiting = containers.into_iter().find_map(|container| container.state?.waiting?.reason);
    let unscheduled = || conditions.into_iter().find(|condition| condition.type_ == "PodScheduled")?.message;
    Some(
        waiting.or_else(unscheduled).map_or("not ready".to_owned(), |reason| format!("not ready ({reason})")),
    )
}

/// Reads a workload with the pods that its selector matches.
pub(super) async fn workload(
    client: &Client,
    namespace: &str,
    name: Name,
    skipped: &[String],
) -> Result<Workload> {
    let spec = match name.is_daemon_set {
        true => daemon_set(client, namespace, name.name).await,
        false => deployment(client, namespace, name.name).await,
    };
    let spec = spec.with_context(|| format!("failed to read {name} in namespace {namespace}"))?;
    let api = Api::<Pod>::namespaced(client.clone(), namespace);
    // Evicted pods stay in the API but count for nothing.
    let alive = spec.selected.fields("status.phase!=Failed,status.phase!=Succeeded");
    let pods = api.list(&alive).await.context("failed to list pods")?;
    let mut unready_daemons = BTreeMap::new();
    if name == OVS {
        let daemons = api.list(&ListParams::default().labels("app=kube-ovn-cni")).await;
        for pod in daemons.context("failed to list pods")? {
            if let Some(reason) = unready(&pod) {
                unready_daemons
                    .insert(node_of(&pod).to_owned(), format!("pod {} is {reason}", pod.name_any()));
            }
        }
    }
    let nodes = nodes(client).await?;
    let state = |pod: Pod| {
        let (node, object) = (node_of(&pod).to_owned(), nodes.get(node_of(&pod)));
        let unavailable =
            name == OVS && object.and_then(|node| condition(node, "NetworkUnavailable")) == Some("True");
        let unavailable = unavailable.then(|| "its condition NetworkUnavailable is true".to_owned());
        PodState {
            name: pod.name_any(),
            uid: pod.uid().unwrap_or_default(),
            current: spec.hash.is_some() && pod.labels().get(spec.hash_label) == spec.hash.as_ref(),
            terminating: pod.metadata.deletion_timestamp.is_some(),
            unready: unready(&pod),
            network_problem: unready_daemons.get(&node).cloned().or(unavailable),
            unreachable: !node.is_empty() && !object.is_some_and(is_reachable),
            skipped: skipped.contains(&node),
            node,
        }
    };
    Ok(Workload {
        name,
        observed: spec.observed && spec.hash.is_some(),
        desired: spec.desired.try_into().unwrap_or_default(),
        pods: pods.into_iter().map(state).collect(),
        unreachable_nodes: nodes.values().filter(|node| !is_reachable(node)).count(),
    })
}

/// What DaemonSets and Deployments have in common.
struct Spec {
    observed: bool,
    desired: i32,
    selected: ListParams,
    /// The pod label that identifies a template, and its value for the latest.
    hash_label: &'static str,
    hash: Option<String>,
}

fn selected(selector: LabelSelector) -> Result<ListParams> {
    Ok(ListParams::default().labels_from(&Selector::try_from(selector)?))
}

fn is_owned(object: &impl ResourceExt, owner: &impl ResourceExt) -> bool {
    object.owner_references().iter().any(|reference| Some(&reference.uid) == owner.meta().uid.as_ref())
}

async fn daemon_set(client: &Client, namespace: &str, name: &str) -> Result<Spec> {
    let object = Api::<DaemonSet>::namespaced(client.clone(), namespace).get(name).await?;
    let selected = selected(object.spec.clone().unwrap_or_default().selector)?;
    let revisions = Api::<ControllerRevision>::namespaced(client.clone(), namespace).list(&selected).await?;
    let latest = revisions.iter().filter(|one| is_owned(*one, &object)).max_by_key(|one| one.revision);
    let (status, hash_label) = (object.status.unwrap_or_default(), "controller-revision-hash");
    Ok(Spec {
        observed: status.observed_generation >= object.metadata.generation,
        desired: status.desired_number_scheduled,
        selected,
        hash_label,
        hash: latest.and_then(|latest| latest.labels().get(hash_label).cloned()),
    })
}

async fn deployment(client: &Client, namespace: &str, name: &str) -> Result<Spec> {
    let object = Api::<Deployment>::namespaced(client.clone(), namespace).get(name).await?;
    let spec = object.spec.clone().unwrap_or_default();
    let selected = selected(spec.selector)?;
    let sets = Api::<ReplicaSet>::namespaced(client.clone(), namespace).list(&selected).await?;
    let revision =
        |set: &&ReplicaSet| set.annotations().get("deployment.kubernetes.io/revision")?.parse::<u64>().ok();
    let latest = sets.iter().filter(|set| is_owned(*set, &object)).max_by_key(revision);
    let hash_label = "pod-template-hash";
    Ok(Spec {
        observed: object.status.unwrap_or_default().observed_generation >= object.metadata.generation,
        desired: spec.replicas.unwrap_or(1),
        selected,
        hash_label,
        hash: latest.and_then(|latest| latest.labels().get(hash_label).cloned()),
    })
}

/// Treats a missing object as success.
pub(crate) fn unless_gone<T>(result: kube::Result<T>) -> kube::Result<()> {
    match result {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        result => result.map(drop),
    }
}
