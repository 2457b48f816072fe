//! Access to a lab's API server.
//!
//! Reads and JSON manifests use an open connection, which leaves the CPU to the cluster. Other writes use kubectl.

use std::cell::Cell;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::api_client::send;
use crate::discovery;
use crate::run::{LAZY_GO_COLLECTOR, capture, capture_with_input, command};
use crate::state::Lab;

thread_local! {
    static UNCHECKED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` under a name that Weir's webhook takes for the controller's, so that a test can store what the webhook
/// refuses. That is how objects arrive while no controller runs. Pods are checked whoever creates them.
pub fn unchecked<T>(work: impl FnOnce() -> T) -> T {
    let before = UNCHECKED.replace(true);
    let result = work();
    UNCHECKED.set(before);
    result
}

/// The user and the group that requests impersonate within [`unchecked`].
pub(crate) fn impersonated(lab: &Lab) -> Option<(String, &'static str)> {
    let user = || format!("system:serviceaccount:{}:ovn-unchecked", crate::install::namespace(lab));
    UNCHECKED.get().then(|| (user(), "system:masters"))
}

/// The body of a GET. Fails unless the status is 2xx.
pub fn get_text(lab: &Lab, path: &str) -> Result<String> {
    send(lab, "GET", path, None)?.text()
}

/// A write that costs far less CPU time than kubectl. `PATCH` applies the body server-side.
pub fn write(lab: &Lab, method: &str, path: &str, body: &Value) -> Result<()> {
    send(lab, method, path, Some(body))?.text().map(drop)
}

/// A GET of JSON.
pub fn get(lab: &Lab, path: &str) -> Result<Value> {
    send(lab, "GET", path, None)?.json()
}

/// The items of a list; an absent kind (its CRD is not there yet) is an error.
pub fn list(lab: &Lab, path: &str) -> Result<Vec<Value>> {
    Ok(items(get(lab, path)?).unwrap_or_default())
}

/// The items of several lists. An absent kind has none.
pub fn lists(lab: &Lab, paths: &[String]) -> Result<Vec<Vec<Value>>> {
    let read = |path: &String| {
        let answer = send(lab, "GET", path, None)?;
        if answer.is_not_found() {
            return Ok(Vec::new());
        }
        items(answer.json()?).with_context(|| format!("GET {path}: not a list"))
    };
    paths.iter().map(read).collect()
}

fn items(mut list: Value) -> Option<Vec<Value>> {
    list.get_mut("items")?.as_array_mut().map(std::mem::take)
}

/// The field manager of [`apply`]. In a test it is the test's name, so that an object shows who left it.
pub fn field_manager() -> String {
    std::env::var("NEXTEST_TEST_NAME").unwrap_or_else(|_| "lab".into())
}

/// A kubectl command with administrator credentials.
pub fn kubectl_command(lab: &Lab) -> Command {
    let mut kubectl = command(&lab.kube_program("kubectl").to_string_lossy(), [""; 0]);
    kubectl.env("KUBECONFIG", lab.kubeconfig()).envs(LAZY_GO_COLLECTOR);
    if crate::uml::is_inside() {
        // The machine's files cannot be opened again once they are deleted, as `weir` has kubectl do with its input.
        kubectl.env("TMPDIR", "/tmp");
    }
    // Cache discovery per lab, so that a new cluster at the same address does not see stale kinds.
    kubectl.env("KUBECACHEDIR", lab.path("run/kubectl-cache"));
    kubectl.env("KUBE_OVN_NS", crate::install::namespace(lab));
    // Plugins (`kubectl ko`, see install) and the kubectl that they call.
    let mut folders = vec![lab.path("bin"), lab.kube.clone()];
    folders.extend(std::env::var_os("PATH").iter().flat_map(std::env::split_paths));
    if let Ok(path) = std::env::join_paths(folders) {
        kubectl.env("PATH", path);
    }
    if let Some((user, group)) = impersonated(lab) {
        kubectl.args(["--as", &user, "--as-group", group]);
    }
    kubectl
}

/// Runs kubectl and returns its output.
pub fn kubectl<'a>(lab: &Lab, args: impl IntoIterator<Item = &'a str>) -> Result<String> {
    capture(kubectl_command(lab).args(args))
}

/// Applies manifests server-side, which avoids the annotation size limit and keeps other managers' fields.
pub fn apply(lab: &Lab, manifests: &str) -> Result<()> {
    // kubectl takes a third of a second, so it gets only YAML and what has failed, for its wording of the error.
    if manifests.parse().is_ok_and(|object| apply_directly(lab, &object).is_ok()) {
        return Ok(());
    }

    let mut kubectl = kubectl_command(lab);
    kubectl.args([
        "apply",
        "--server-side",
        "--force-conflicts",
        "--field-manager",
        &field_manager(),
        "-f",
        "-",
    ]);
    capture_with_input(&mut kubectl, manifests.as_bytes()).map(drop)
}

/// Sends the request that `kubectl apply --server-side` would send for an object, or for each item of a List.
fn apply_directly(lab: &Lab, object: &Value) -> Result<()> {
    if let Some(items) = object["items"].as_array() {
        return items.iter().try_for_each(|item| apply_directly(lab, item));
    }

    let resource = discovery::find(lab, text(object, "/apiVersion"), text(object, "/kind"))?;
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or("default");
    let path = format!("{}/{}", resource.collection(namespace), text(object, "/metadata/name"));
    let query = format!("fieldManager={}&fieldValidation=Strict&force=true", field_manager());
    write(lab, "PATCH", &format!("{path}?{query}"), object)
}

/// Runs a command in a pod's first container and returns what it printed.
pub fn exec(lab: &Lab, namespace: &str, pod: &str, args: &[&str]) -> Result<String> {
    let mut kubectl = kubectl_command(lab);
    kubectl.args(["exec", "-n", namespace, pod, "--"]).args(args);
    capture(&mut kubectl)
}

/// The string at a JSON pointer; empty if absent.
pub fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// The status (`True`, `False`, `Unknown`, or empty) of a condition.
pub fn condition<'a>(object: &'a Value, kind: &str) -> &'a str {
    let conditions = object.pointer("/status/conditions").and_then(Value::as_array);
    let found = conditions.into_iter().flatten().find(|condition| text(condition, "/type") == kind);
    found.map_or("", |condition| text(condition, "/status"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_and_texts_may_be_absent() {
        let pod = serde_json::json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
        assert_eq!(condition(&pod, "Ready"), "True");
        assert_eq!(condition(&pod, "Other"), "");
        assert_eq!(text(&pod, "/metadata/name"), "");
    }
}
