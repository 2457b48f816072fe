//! A temporary DaemonSet that pulls Weir's image to every node, and saves and restores the nodes' files.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use k8s_openapi::api::apps::v1::DaemonSet;
use serde_json::{Value, json};

use super::chain;
use super::installation::{AGENT, CENTRAL, OVS, OVS_DPDK};
use super::plan::Plan;
use crate::cluster::Api;
use crate::cluster::temporary::Temporary;
use crate::cluster::wait::Progress;
use crate::util::json::decode;
use crate::util::object::{abridged, describe, is_ready, name, node_of, pod_spec, volume};

pub(super) const NAME: &str = "weir-migrate";
/// The DaemonSet's annotation that shows another user where the migration's state is.
pub(super) const FOLDER_ANNOTATION: &str = "ovn.kubernetes.io/migration-backup-dir";
const SCRIPT: &str = include_str!("node.sh");

pub(super) fn daemon_set(plan: &Plan, folder: &str) -> Result<Value> {
    let (ovs, agent) = (plan.new_object(OVS)?, plan.new_object(AGENT)?);
    let paths = [
        (plan.new_object(CENTRAL)?, "/etc/ovn"),
        (agent, "/etc/cni/net.d"),
        (agent, "/run/xtables.lock"),
        (ovs, "/run/openvswitch"),
    ];

    let mut helper = Temporary::idle(NAME, &decode(pod_spec(ovs)));
    helper.make_privileged();
    for (workload, path) in paths {
        let volume =
            volume(workload, path).with_context(|| format!("{} does not mount {path}", name(workload)))?;
        helper.mount(decode(volume), path);
    }
    if let Ok(dpdk) = plan.new_object(OVS_DPDK) {
        helper.pull_also(&decode(pod_spec(dpdk)));
    }

    let mut set = helper.daemon_set();
    set.metadata.annotations = Some([(FOLDER_ANNOTATION.into(), folder.into())].into());
    Ok(json!(set))
}

/// The running helpers.
pub(super) struct Helpers<'a> {
    api: &'a Api<'a>,
    /// Pod names by node.
    pods: BTreeMap<String, String>,
    /// The script's arguments after the action.
    arguments: [String; 2],
}

impl<'a> Helpers<'a> {
    /// Waits for the pods, except on the nodes in `skipped`. `copy` names the directory for saved files.
    pub(super) fn wait(api: &'a Api, plan: &Plan, copy: &str, skipped: &[String]) -> Result<Self> {
        let pods = api.wait(&format!("DaemonSet {NAME}"), || {
            let daemon_set = api.cluster.find::<DaemonSet>(api.cluster.namespace(), NAME)?;
            let wanted = daemon_set
                .and_then(|it| usize::try_from(it.status?.desired_number_scheduled).ok())
                .unwrap_or_default();
            let mut pods = api.pods(NAME)?;
            if wanted == 0 || pods.len() < wanted {
                return Ok(Progress::pending(format!("it has {} of {wanted} pods", pods.len())));
            }
            pods.retain(|pod| !skipped.iter().any(|node| node == node_of(pod)));
            let unready: Vec<_> = pods.iter().filter(|pod| !is_ready(pod)).map(describe).collect();
            Ok(if unready.is_empty() { Progress::Done(pods) } else { Progress::pending(abridged(&unready)) })
        })?;
        Ok(Self {
            api,
            pods: pods.iter().map(|pod| (node_of(pod).to_owned(), name(pod).to_owned())).collect(),
            arguments: [format!("/etc/ovn/{copy}"), chain::file(plan)?],
        })
    }

    pub(super) fn nodes(&self) -> Vec<&str> {
        self.pods.keys().map(String::as_str).collect()
    }

    /// Runs an action of `node.sh`.
    pub(super) fn run(&self, node: &str, action: &str) -> Result<()> {
        self.output(node, action).map(drop)
    }

    /// The same for an action that takes a text.
    pub(super) fn run_with(&self, node: &str, action: &str, text: &str) -> Result<()> {
        self.exec(node, action, text).map(drop)
    }

    /// Runs an action, and returns what it printed.
    pub(super) fn output(&self, node: &str, action: &str) -> Result<Vec<u8>> {
        self.exec(node, action, "")
    }

    fn exec(&self, node: &str, action: &str, text: &str) -> Result<Vec<u8>> {
        let pod = self.pods.get(node).with_context(|| format!("node {node} is missing or unreachable"))?;
        let [copy, configuration] = &self.arguments;
        let output =
            self.api.exec(pod, NAME, &["sh", "-c", SCRIPT, "node.sh", action, copy, configuration, text]);
        output.with_context(|| format!("{action} failed on node {node}"))
    }
}
