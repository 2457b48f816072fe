//! Recognizes the pods of gateways by what they run. Anyone can copy their labels and owner references.

use crds::gateway::CONFIG_DIRECTORY;
use serde_json::{Value, json};

use crate::model::watched::AGENT;

/// The image of a pod spec that runs only the gateway agent, with ConfigMaps and Secrets as its only input.
pub(super) fn agent_image(spec: &Value) -> Option<&str> {
    let image = spec["containers"][0]["image"].as_str()?;
    let lists = ["containers", "initContainers", "ephemeralContainers"];
    let mut containers = lists.iter().flat_map(|list| items(&spec[list]));
    let plain = containers.all(|container| container["image"] == image && is_agent(container))
        && items(&spec["volumes"]).all(is_configuration);
    plain.then_some(image)
}

fn is_configuration(volume: &Value) -> bool {
    let is_data = |source: &Value| source["configMap"].is_object() || source["secret"].is_object();
    volume["configMap"].is_object()
        || volume["projected"]["sources"].as_array().is_some_and(|sources| sources.iter().all(is_data))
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
