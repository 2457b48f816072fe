//! Replaces workloads, in either direction.

use anyhow::{Context, Result};
use serde_json::Value;

use super::plan::on_delete;
use crate::cluster::wait::Progress;
use crate::cluster::{Api, is_recreated};
use crate::util::object::{
    abridged, app, describe, id, is_deleted, is_ready, is_workload, name, node_of, same_program,
};

/// Deletes a workload and waits until its pods are gone.
pub(super) fn stop(api: &Api, deployment: &Value) -> Result<()> {
    api.delete(std::slice::from_ref(deployment))?;
    api.wait(&format!("the pods of {} to stop", id(deployment)), || {
        let pods: Vec<_> = api.pods(app(deployment))?.iter().map(describe).collect();
        Ok(if pods.is_empty() { Progress::Done(()) } else { Progress::pending(abridged(&pods)) })
    })
}

/// Creates a Deployment unless it exists, and returns its pods once all are ready.
pub(super) fn start(api: &Api, deployment: &Value) -> Result<Vec<Value>> {
    if !is_current(api, deployment)? {
        // An interrupted step may have left pods that are still terminating.
        stop(api, deployment)?;
        api.apply(std::slice::from_ref(deployment))?;
    }
    let replicas = deployment["spec"]["replicas"].as_u64().unwrap_or(1);
    api.wait(&id(deployment), || {
        let pods = api.pods(app(deployment))?;
        if pods.iter().filter(|pod| is_ready(pod)).count() as u64 >= replicas {
            return Ok(Progress::Done(pods));
        }
        let states: Vec<_> = pods.iter().map(describe).collect();
        Ok(Progress::pending(format!("it has {} of {replicas} pods; {}", pods.len(), abridged(&states))))
    })
}

fn is_current(api: &Api, workload: &Value) -> Result<bool> {
    Ok(api.live(workload)?.is_some_and(|live| same_program(&live, workload) && !is_deleted(&live)))
}

/// Writes the objects that are not workloads.
pub(super) fn apply_definitions(api: &Api, objects: &[Value]) -> Result<()> {
    let definitions = objects.iter().filter(|object| !is_workload(object)).cloned();
    let (bindings, others): (Vec<_>, Vec<_>) = definitions.partition(is_recreated);
    api.apply(&others)?;
    api.delete(&bindings)?;
    api.apply(&bindings)
}

/// Replaces a DaemonSet with one that adopts the running pods and restarts none.
pub(super) fn adopt_pods(api: &Api, daemon_set: &Value) -> Result<()> {
    if is_current(api, daemon_set)? {
        return Ok(());
    }
    api.orphan(daemon_set)?;
    // Without the selector's labels, every node would get a second pod.
    let selector = daemon_set["spec"]["selector"]["matchLabels"].as_object().into_iter().flatten();
    let mut arguments = vec!["label".into(), "pods".into(), "--overwrite".into()];
    arguments.push(format!("--selector=app={}", app(daemon_set)));
    arguments.extend(selector.map(|(key, value)| format!("{key}={}", value.as_str().unwrap_or_default())));
    api.run(&arguments.iter().map(String::as_str).collect::<Vec<_>>())?;
    api.apply(&[on_delete(daemon_set)])
}

/// Open vSwitch, from one of its DaemonSets, and the agent.
const PODS_PER_NODE: usize = 2;

/// The pods of some DaemonSets on one node.
pub(super) struct NodePods<'a> {
    pub(super) api: &'a Api<'a>,
    pub(super) daemon_sets: &'a [&'a Value],
    pub(super) node: &'a str,
}

impl NodePods<'_> {
    /// The pods that run their DaemonSet's program, and those that do not.
    pub(super) fn list(&self) -> Result<(Vec<Value>, Vec<Value>)> {
        let labels = format!(
            "--selector=app in ({})",
            Vec::from_iter(self.daemon_sets.iter().copied().map(app)).join(",")
        );
        let pods = self.api.cluster.export(&[
            "pods",
            &labels,
            &format!("--field-selector=spec.nodeName={}", self.node),
        ])?;
        Ok(pods.into_iter().partition(|pod| self.daemon_sets.iter().any(|set| same_program(pod, set))))
    }

    /// Deletes pods and waits until they are gone.
    pub(super) fn delete(&self, pods: &[Value]) -> Result<()> {
        let Some(first) = pods.first() else { return Ok(()) };
        let arguments: Vec<_> = ["pods"].into_iter().chain(pods.iter().map(name)).collect();
        self.api.delete_and_wait(&arguments).with_context(|| format!("on node {}", node_of(first)))
    }

    pub(super) fn wait_ready(&self) -> Result<()> {
        self.api.wait(&format!("node {}", self.node), || {
            let (current, outdated) = self.list()?;
            if outdated.is_empty() && current.iter().filter(|pod| is_ready(pod)).count() == PODS_PER_NODE {
                return Ok(Progress::Done(()));
            }
            let states: Vec<_> = current.iter().chain(&outdated).map(describe).collect();
            Ok(Progress::pending(if states.is_empty() {
                "it has no pods".to_owned()
            } else {
                abridged(&states)
            }))
        })
    }
}
