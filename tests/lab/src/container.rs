//! Runs commands in pods with the node's OCI runtime, which takes less CPU time than `kubectl exec`.
//!
//! A command has its container's user, capabilities, environment and limits either way.

use anyhow::Result;
use serde_json::Value;

use crate::run::capture;
use crate::state::Lab;
use crate::{api, kernel, node, uml};

/// Where containerd's runc keeps its containers.
const RUNC_ROOT: &str = "--root=/run/containerd/runc/k8s.io";
const DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";

/// The OCI runtime of ordinary nodes. User-Mode Linux is slow at starting Go programs, and runc starts itself twice.
pub(crate) fn runtime() -> &'static str {
    if uml::is_inside() { "crun" } else { "runc" }
}

/// Like [`api::exec`], which it uses for guests and other runtimes.
pub(crate) fn exec(lab: &Lab, namespace: &str, name: &str, args: &[&str]) -> Result<String> {
    if kernel::is_used(lab) {
        return api::exec(lab, namespace, name, args);
    }

    let pod = api::get(lab, &format!("/api/v1/namespaces/{namespace}/pods/{name}"))?;
    let Some(id) = running_container(&pod) else {
        return api::exec(lab, namespace, name, args);
    };

    let mut command = node::command_in_cgroup(lab, api::text(&pod, "/spec/nodeName"));
    capture(command.args([runtime(), RUNC_ROOT, "exec", id]).args(args))
}

/// containerd's ID of the container that kubectl would choose.
fn running_container(pod: &Value) -> Option<&str> {
    let first = &pod["spec"]["containers"][0]["name"];
    let name = pod["metadata"]["annotations"].get(DEFAULT_CONTAINER).unwrap_or(first);
    let status =
        pod["status"]["containerStatuses"].as_array()?.iter().find(|status| status["name"] == *name)?;

    status["state"].get("running")?;
    status["containerID"].as_str()?.strip_prefix("containerd://")
}
