//! A temporary privileged DaemonSet that runs `node.sh` on the nodes.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::record::Record;
use crate::cluster::pull::idle_pod;
use crate::cluster::wait::Progress;
use crate::cluster::workloads::DAEMON;
use crate::cluster::{MetaExt, PodExt};
use crate::commands::migrate::api::Api;
use crate::util::json::{field, items};

const NAME: &str = "weir-migrate-cni";
const SCRIPT: &str = include_str!("node.sh");
/// The taint of a node that is being checked, and the label of the switch's temporary objects.
pub(super) const MIGRATING: &str = "ovn.kubernetes.io/migrating";

pub(super) fn start(api: &Api, record: &Record) -> Result<()> {
    let values = record.effective_values()?;

    let mut pod = pod_beside_daemon(api, record, NAME)?;
    pod["hostPID"] = true.into();
    let changes = json!({
        "securityContext": {"privileged": true, "runAsUser": 0},
        "env": [
            {"name": "CONF_DIR", "value": field(&values, "/hostPaths/cniConf")},
            {"name": "CONF_NAME", "value": record.file_name()},
        ],
    });
    json_patch::merge(&mut pod["containers"][0], &changes);
    api.apply(&[daemon_set(NAME, &pod)])
}

/// Deletes the helpers and the probes.
pub(super) fn delete(api: &Api) -> Result<()> {
    let selector = format!("--selector={MIGRATING}");
    api.delete_and_wait(&["daemonsets.apps,networkpolicies.networking.k8s.io", &selector])?;
    api.run(&["delete", "pods", "--wait=false", &selector]).map(drop)
}

/// The spec of an idle pod with Weir's image, for the nodes that run Weir's daemon.
pub(super) fn pod_beside_daemon(api: &Api, record: &Record, name: &str) -> Result<Value> {
    let mut values = record.values.clone();
    // Only Helm renders some of these.
    json_patch::merge(&mut values, &json!({"monitoring": null}));
    let objects = crate::manifests::objects(&values, api.cluster.namespace())?;
    let daemon = objects.iter().find(|it| it["kind"] == "DaemonSet" && it["metadata"]["name"] == DAEMON.name);

    let mut pod = idle_pod(&daemon.context("the chart has no daemon")?["spec"]["template"]["spec"], name);
    let toleration = json!({"key": MIGRATING, "operator": "Exists"});
    pod["tolerations"] = items(&pod["tolerations"]).cloned().chain([toleration]).collect();
    Ok(pod)
}

pub(super) fn daemon_set(name: &str, pod: &Value) -> Value {
    let labels = json!({"app": name, MIGRATING: "true"});
    json!({
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {"name": name, "labels": labels},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    })
}

/// The pods with this `app` label that are not being deleted.
pub(super) fn pods(api: &Api, app: &str) -> Result<Vec<Pod>> {
    let all: Vec<Pod> = api.cluster.list(&[&format!("--selector=app={app}")])?;
    Ok(all.into_iter().filter(|pod| pod.metadata.deletion_timestamp.is_none()).collect())
}

/// Repeats an action of `node.sh` until it succeeds, and returns what it printed.
pub(super) fn run(api: &Api, node: &str, arguments: &[&str]) -> Result<String> {
    api.wait(&format!("node {node}"), || {
        let helpers = pods(api, NAME)?;
        let helper = helpers.iter().find(|pod| pod.node_name() == node);
        let helper = helper.with_context(|| format!("DaemonSet {NAME} has no pod there"))?;

        let program = [&["sh", "-c", SCRIPT, "node.sh"], arguments].concat();
        let output = api.exec(helper.metadata.name(), NAME, &program)?;
        Ok(Progress::Done(String::from_utf8_lossy(&output).into_owned()))
    })
}
