//! Waits until the controller has acted on everything that the API server has accepted.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use lab::progress::{Look, wait_for};
use lab::{api, node};
use serde_json::{Value, json};

use crate::cluster::{Cluster, PATIENCE, SYSTEM};
use crate::collections;

/// Returns once the leader has read the current objects and has no change left for the northbound database, or at
/// once if the controller is scaled to zero.
pub(crate) fn wait_for_controller(cluster: &Cluster) -> Result<()> {
    let path = format!("/apis/apps/v1/namespaces/{SYSTEM}/deployments/kube-ovn-controller");
    if api::get(&cluster.lab, &path)?["spec"]["replicas"] == 0 {
        return Ok(());
    }
    // A kind has to be current only once, since other tests may keep changing it.
    let mut behind = collections::compiled();
    wait_for("the controller to catch up", PATIENCE, || {
        let socket = leader(cluster)?;
        let mut lists = api::lists(&cluster.lab, &behind)?.into_iter();
        let status = call(&socket, "status")?;
        behind
            .retain(|path| !has_read(&status, collections::plural(path), &lists.next().unwrap_or_default()));
        ensure!(behind.is_empty(), "it is behind on {behind:?}");
        let plan = call(&socket, "plan")?;
        Ok(if plan == json!([]) { Look::Ready(()) } else { Look::NotYet(format!("it plans {plan}")) })
    })
}

/// Whether the watch has seen these objects and no others, and the pipeline has all that the watch has.
fn has_read(status: &Value, plural: &str, objects: &[Value]) -> bool {
    let entry = |list: &str| status.pointer(list)?.as_array()?.iter().find(|entry| entry["kind"] == plural);
    let Some(watch) = entry("/watches") else { return true };
    if status["core"]["unreadable"].as_array().is_some_and(|it| it.contains(&json!(plural))) {
        return true;
    }
    if watch["absent"] == true {
        // Its CRD may not be discovered yet.
        return objects.is_empty();
    }
    let version = |object, pointer| api::text(object, pointer).parse::<u64>().unwrap_or(0);
    watch["objects"] == objects.len()
        && objects
            .iter()
            .all(|object| version(object, "/metadata/resourceVersion") <= version(watch, "/version"))
        && entry("/core/checksums").map_or(objects.is_empty(), |core| core["checksum"] == watch["checksum"])
}

/// The leader's diagnostics socket.
pub(crate) fn leader(cluster: &Cluster) -> Result<PathBuf> {
    for on in lab::kernel::central(&cluster.lab).into_iter().chain(cluster.nodes()?) {
        // The node may be off.
        for pid in cluster.sh(&on, "pidof kube-ovn-controller").unwrap_or_default().split_whitespace() {
            let socket =
                node::path_in(&cluster.lab, &on, &format!("/proc/{pid}/root/run/kube-ovn/controller.sock"))?;
            if call(&socket, "status").is_ok_and(|status| status["core"]["writing"] == true) {
                return Ok(socket);
            }
        }
    }
    bail!("no controller is the leader")
}

fn call(socket: &Path, method: &str) -> Result<Value> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(PATIENCE / 4))?;
    writeln!(stream, "{}", json!({"jsonrpc": "2.0", "id": 1, "method": method}))?;
    let line = BufReader::new(stream).lines().next().context("the controller closed the connection")??;
    serde_json::from_str::<Value>(&line)?
        .get("result")
        .cloned()
        .with_context(|| format!("{method} failed: {line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unseen_edits_deletions_and_queued_objects_hold_the_barrier() {
        let status = |core: &str| {
            json!({
                "watches": [{"kind": "pods", "objects": 1, "version": "9", "checksum": "new"}],
                "core": {"checksums": [{"kind": "pods", "checksum": core}]},
            })
        };
        let pod = |version: &str| [json!({"metadata": {"resourceVersion": version}})];
        assert!(has_read(&status("new"), "pods", &pod("9")));
        assert!(!has_read(&status("new"), "pods", &pod("10")));
        assert!(!has_read(&status("new"), "pods", &[]));
        assert!(!has_read(&status("old"), "pods", &pod("9")));
    }
}
