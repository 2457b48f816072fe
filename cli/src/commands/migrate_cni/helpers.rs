//! A temporary privileged DaemonSet that runs `node.sh` on the nodes.

use anyhow::{Context, Result};
use k8s_openapi::api::core::v1::Pod;
use serde_json::{Value, json};

use super::record::Record;
use crate::cluster::temporary::{Temporary, toleration};
use crate::cluster::wait::Progress;
use crate::cluster::workloads::DAEMON;
use crate::cluster::{Api, MetaExt, PodExt};
use crate::util::json::{decode, field};
use crate::util::object::{find, pod_spec};

const NAME: &str = "weir-migrate-cni";
const SCRIPT: &str = include_str!("node.sh");
/// The taint of a node that is being checked, and the label of the switch's temporary objects.
pub(super) const MIGRATING: &str = "ovn.kubernetes.io/migrating";

pub(super) fn start(api: &Api, record: &Record) -> Result<()> {
    let values = record.effective_values()?;

    let mut helper = beside_daemon(api, record, NAME)?;
    helper.spec.host_pid = Some(true);
    helper.make_privileged();
    helper.set_env("CONF_DIR", field(&values, "/hostPaths/cniConf"));
    helper.set_env("CONF_NAME", record.file_name());
    api.apply(&[daemon_set(helper)])
}

/// Deletes the helpers and the probes.
pub(super) fn delete(api: &Api) -> Result<()> {
    let selector = format!("--selector={MIGRATING}");
    api.delete_and_wait(&["daemonsets.apps,networkpolicies.networking.k8s.io", &selector])?;
    api.run(&["delete", "pods", "--wait=false", &selector]).map(drop)
}

/// An idle workload with Weir's image, for the nodes that run Weir's daemon.
pub(super) fn beside_daemon(api: &Api, record: &Record, name: &str) -> Result<Temporary> {
    let mut values = record.values.clone();
    // Only Helm renders some of these.
    json_patch::merge(&mut values, &json!({"monitoring": null}));
    let objects = crate::manifests::objects(&values, api.cluster.namespace())?;
    let daemon = find(&objects, &format!("DaemonSet/{DAEMON}")).context("the chart has no daemon")?;

    let mut idle = Temporary::idle(name, &decode(pod_spec(daemon)));
    idle.spec.tolerations.get_or_insert_default().push(toleration(Some(MIGRATING)));
    Ok(idle.labelled(&[("app", name), (MIGRATING, "true")]))
}

/// The DaemonSet has its pods' labels, by which [`delete`] finds it.
pub(super) fn daemon_set(workload: Temporary) -> Value {
    let labels = workload.labels.clone();
    let mut set = workload.daemon_set();
    set.metadata.labels = Some(labels);
    json!(set)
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
