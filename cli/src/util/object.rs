//! Reads Kubernetes objects in JSON form, which a backup must keep with every field. A workload and a pod are read
//! alike.

use serde_json::{Value, json};

pub(crate) use super::json::field as text;
use super::output::first_few;

/// The elements of an array, or none.
pub(crate) fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Several objects as one, for kubectl.
pub(crate) fn list(objects: &[Value]) -> Value {
    json!({"apiVersion": "v1", "kind": "List", "items": objects})
}

pub(crate) fn kind(object: &Value) -> &str {
    text(object, "/kind")
}

pub(crate) fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

/// `Kind/name`, which is unique among the objects of an installation.
pub(crate) fn id(object: &Value) -> String {
    format!("{}/{}", kind(object), name(object))
}

pub(crate) fn namespace(object: &Value) -> &str {
    text(object, "/metadata/namespace")
}

/// `Kind/namespace/name`, or [`id`] without a namespace.
pub(crate) fn qualified(object: &Value) -> String {
    match namespace(object) {
        "" => id(object),
        namespace => format!("{}/{namespace}/{}", kind(object), name(object)),
    }
}

pub(crate) fn find<'a>(objects: &'a [Value], wanted: &str) -> Option<&'a Value> {
    objects.iter().find(|object| wanted.split_once('/') == Some((kind(object), name(object))))
}

pub(crate) fn is_workload(object: &Value) -> bool {
    matches!(kind(object), "Deployment" | "DaemonSet")
}

pub(crate) fn is_deleted(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

pub(crate) fn pod_spec(object: &Value) -> &Value {
    let object = object.pointer("/spec/jobTemplate").unwrap_or(object);
    object.pointer("/spec/template/spec").unwrap_or(&object["spec"])
}

/// The main container.
pub(crate) fn container(object: &Value) -> &Value {
    &pod_spec(object)["containers"][0]
}

/// The `app` label of the pods. All of Kube-OVN's installers set it as Weir does, whatever they select by.
pub(crate) fn app(object: &Value) -> &str {
    text(object.pointer("/spec/template").unwrap_or(object), "/metadata/labels/app")
}

/// Distinguishes Weir from Kube-OVN, which have no command in common. Admission webhooks may rewrite images.
pub(crate) fn same_program(a: &Value, b: &Value) -> bool {
    container(a)["command"] == container(b)["command"]
}

/// A container's command followed by its arguments.
pub(crate) fn words(container: &Value) -> impl Iterator<Item = &str> {
    items(&container["command"]).iter().chain(items(&container["args"])).filter_map(Value::as_str)
}

/// A literal, non-empty environment variable of the main container.
pub(crate) fn env<'a>(object: &'a Value, variable: &str) -> Option<&'a str> {
    let entry = items(&container(object)["env"]).iter().rfind(|entry| entry["name"] == variable)?;
    Some(entry["value"].as_str()?.trim()).filter(|value| !value.is_empty())
}

/// The volume that any container mounts at `path`, with or without a leading `/var`.
pub(crate) fn volume<'a>(object: &'a Value, path: &str) -> Option<&'a Value> {
    let spec = pod_spec(object);
    let containers = items(&spec["containers"]).iter().chain(items(&spec["initContainers"]));
    let mut mounts = containers.flat_map(|container| items(&container["volumeMounts"]));
    let mount = mounts.find(|mount| [path, &format!("/var{path}")].contains(&text(mount, "/mountPath")))?;
    items(&spec["volumes"]).iter().find(|volume| volume["name"] == mount["name"])
}

/// The node's directory that is mounted at `path`.
pub(crate) fn host_path<'a>(object: &'a Value, path: &str) -> Option<&'a str> {
    volume(object, path)?["hostPath"]["path"].as_str()
}

/// The status of a pod's `Ready` condition.
fn readiness(object: &Value) -> &str {
    let ready = items(&object["status"]["conditions"]).iter().find(|condition| condition["type"] == "Ready");
    ready.map_or("", |condition| text(condition, "/status"))
}

pub(crate) fn is_ready(pod: &Value) -> bool {
    readiness(pod) == "True" && !is_deleted(pod)
}

pub(crate) fn node_of(pod: &Value) -> &str {
    text(pod, "/spec/nodeName")
}

/// A pod's name and why it is not ready.
pub(crate) fn describe(pod: &Value) -> String {
    let status = &pod["status"];
    let containers =
        items(&status["initContainerStatuses"]).iter().chain(items(&status["containerStatuses"]));
    let mut reasons = containers.map(|container| text(container, "/state/waiting/reason"));
    let state = match reasons.find(|reason| !reason.is_empty()) {
        _ if is_deleted(pod) => "terminating",
        Some(reason) => reason,
        None if is_ready(pod) => "ready",
        None if status["phase"] == "Running" => "not ready",
        None => text(status, "/phase"),
    };
    format!("pod {} is {state}", name(pod))
}

/// Joins the first few names.
pub(crate) fn abridged(names: &[String]) -> String {
    first_few(names, 8)
}
