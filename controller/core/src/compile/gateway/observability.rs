//! An egress gateway's `observability`: a second container, which serves metrics and logs connections.

use crds::gateway::observability::{CONFIG_KEY, Log, PORT, Settings};
use serde_json::json;

use super::workload::Workload;
use crate::compile::generated;
use crate::compile::report::{Outcome, invalid};
use crate::compile::view::View;
use crate::model::watched::{AGENT, VpcEgressGateway};

/// Invalid filters turn only the log off.
pub(super) fn configure(view: &dyn View, gateway: &VpcEgressGateway, workload: &mut Workload<'_>) -> Outcome {
    let meta = &gateway.meta;
    let spec = &gateway.spec.observability;
    let Some(mut settings) = Settings::of(spec) else { return Ok(()) };
    settings.namespace = meta.namespace.to_string();
    settings.name = meta.name.to_string();
    for pod in generated::pods(view, &meta.namespace, meta) {
        settings.nodes.insert(pod.meta.name.to_string(), pod.node.to_string());
    }
    let log = spec.conntrack.log.enabled.then(|| Log::parse(&spec.conntrack.log)).transpose();
    settings.log = log.clone().unwrap_or_default();
    workload.add_file(CONFIG_KEY, &json!(settings));

    let resources = match spec.resources.as_object() {
        Some(resources) if !resources.is_empty() => spec.resources.clone(),
        _ => {
            json!({ "requests": { "cpu": "20m", "memory": "64Mi" }, "limits": { "cpu": "200m", "memory": "256Mi" } })
        }
    };
    let pod = &mut workload.template["spec"];
    let agent = &pod["containers"][0];
    let mut observer = json!({
        "name": "observability",
        "command": [AGENT, "observe"],
        "ports": [{ "name": "metrics", "containerPort": PORT, "protocol": "TCP" }],
        "resources": resources,
        "securityContext": {
            "allowPrivilegeEscalation": false,
            "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"], "add": ["NET_ADMIN"] },
        },
    });
    for field in ["image", "imagePullPolicy", "env", "volumeMounts"] {
        if let Some(value) = agent.get(field) {
            observer[field] = value.clone();
        }
    }
    pod["containers"] = json!([agent, observer]);
    if let Some(command) = pod["initContainers"][0]["command"].as_array_mut() {
        command.push("--accounting".into());
    }
    log.map(drop).or_else(|problem| invalid(format!("observability.conntrack.log.{problem}")))
}
