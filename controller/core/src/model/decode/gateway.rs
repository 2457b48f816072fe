//! Recognizes the pods of gateways by what they run. Anyone can copy their labels and owner references.

use crds::gateway::CONFIG_DIRECTORY;
use serde_json::{Value, json};

use crate::model::objects::AGENT;

/// The image of a pod spec that runs only the gateway agent, with a ConfigMap as its only input.
pub(super) fn agent_image(spec: &Value) -> Option<&str> {
    let image = spec["containers"][0]["image"].as_str()?;
    let lists = ["containers", "initContainers", "ephemeralContainers"];
    let mut containers = lists.iter().flat_map(|list| items(&spec[list]));
    let plain = containers.all(|container| container["image"] == image && is_agent(container))
        && items(&spec["volumes"]).all(|volume| volume["configMap"].is_object());
    plain.then_some(image)
}

fn is_agent(container: &Value) -> bool {
    let unset = ["args", "env", "envFrom", "livenessProbe", "startupProbe"];
    let (probe, hooks) = (&container["readinessProbe"], &container["lifecycle"]);
    container["command"][0] == AGENT
        && unset.iter().all(|field| container[field].is_null())
        && (probe.is_null() || probe["exec"]["command"] == json!([AGENT, "ready"]))
        && hooks["postStart"].is_null()
        && (hooks["preStop"].is_null() || hooks["preStop"]["exec"]["command"][0] == "sleep")
        && items(&container["volumeMounts"]).all(|mount| mount["mountPath"] == CONFIG_DIRECTORY)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
