//! An egress gateway's `observability`: a second container, which serves metrics and logs connections.

use crds::gateway::observability::{CONFIG_KEY, Log, Settings};
use serde_json::json;

use super::workload::Workload;
use crate::compile::build::generated;
use crate::compile::build::report::{Outcome, invalid};
use crate::compile::view::View;
use crate::model::watched::VpcEgressGateway;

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
    workload.containers.observer_resources = Some(resources);

    log.map(drop).or_else(|problem| invalid(format!("observability.conntrack.log.{problem}")))
}
