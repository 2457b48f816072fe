//! Reads the state of a workload's pods and their nodes.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::{ControllerRevision, DaemonSet, Deployment, ReplicaSet};
use k8s_openapi::api::core::v1::{Node, Pod};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::ResourceExt;
use kube::api::ListParams;
use kube::core::Selector;

use crate::cluster::workloads::Name;
use crate::cluster::{Connection, NodeExt, PodExt};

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

/// Reads a workload with the pods that its selector matches.
pub(super) async fn workload(
    connection: &Connection<'_>,
    name: Name,
    skipped: &[String],
) -> Result<Workload> {
    let spec = match name.is_daemon_set {
        true => daemon_set(connection, name.name).await,
        false => deployment(connection, name.name).await,
    };
    let spec =
        spec.with_context(|| format!("failed to read {name} in namespace {}", connection.namespace))?;
    let api = connection.api::<Pod>();
    // Evicted pods stay in the API but count for nothing.
    let alive = spec.selected.fields("status.phase!=Failed,status.phase!=Succeeded");
    let pods = api.list(&alive).await.context("failed to list pods")?;
    let mut unready_daemons = BTreeMap::new();
    if name.is_switch() {
        let daemons = api.list(&ListParams::default().labels("app=kube-ovn-cni")).await;
        for pod in daemons.context("failed to list pods")? {
            if let Some(reason) = pod.unready() {
                unready_daemons
                    .insert(pod.target_node().to_owned(), format!("pod {} is {reason}", pod.name_any()));
            }
        }
    }
    let nodes = connection.nodes().await?;
    let state = |pod: Pod| {
        let (node, object) = (pod.target_node().to_owned(), nodes.get(pod.target_node()));
        let unavailable = name.is_switch() && object.and_then(Node::network_unavailable).is_some();
        let unavailable = unavailable.then(|| "its condition NetworkUnavailable is true".to_owned());
        PodState {
            name: pod.name_any(),
            uid: pod.uid().unwrap_or_default(),
            current: spec.hash.is_some() && pod.labels().get(spec.hash_label) == spec.hash.as_ref(),
            terminating: pod.metadata.deletion_timestamp.is_some(),
            unready: pod.unready(),
            network_problem: unready_daemons.get(&node).cloned().or(unavailable),
            unreachable: !node.is_empty() && !object.is_some_and(Node::is_reachable),
            skipped: skipped.contains(&node),
            node,
        }
    };
    Ok(Workload {
        name,
        observed: spec.observed && spec.hash.is_some(),
        desired: spec.desired.try_into().unwrap_or_default(),
        pods: pods.into_iter().map(state).collect(),
        unreachable_nodes: nodes.values().filter(|node| !node.is_reachable()).count(),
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

async fn daemon_set(connection: &Connection<'_>, name: &str) -> Result<Spec> {
    let object = connection.api::<DaemonSet>().get(name).await?;
    let selected = selected(object.spec.clone().unwrap_or_default().selector)?;
    let revisions = connection.api::<ControllerRevision>().list(&selected).await?;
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

async fn deployment(connection: &Connection<'_>, name: &str) -> Result<Spec> {
    let object = connection.api::<Deployment>().get(name).await?;
    let spec = object.spec.clone().unwrap_or_default();
    let selected = selected(spec.selector)?;
    let sets = connection.api::<ReplicaSet>().list(&selected).await?;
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
