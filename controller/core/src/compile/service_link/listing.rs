//! The headless Service that lists an exported Service's pods at their addresses in the default VPC, for clients that
//! connect to endpoints.

use std::net::IpAddr;

use crds::keys;
use crds::service_link::EXPORT_SUFFIX;
use serde_json::{Value, json};

use super::Link;
use crate::compile::generated::{self, Generated};
use crate::compile::report::{Outcome, invalid, pending};
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::watched::{Endpoint, NamedPort, Parsed, ServiceSpec};

/// With Weir's own, a restricted namespace admits no more.
const MOST_LABELS: usize = 63;

/// A pod as the default VPC sees it.
pub(super) struct ListedPod<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) address: IpAddr,
    pub(super) ports: Vec<NamedPort>,
}

fn ports(ports: &[NamedPort]) -> Value {
    ports
        .iter()
        .map(|port| json!({ "name": port.name, "protocol": port.protocol, "port": port.port }))
        .collect()
}

pub(super) fn generate(
    link: &Link<'_>,
    service: &Parsed<ServiceSpec>,
    pods: &[ListedPod<'_>],
    generated: &mut Generated<'_>,
    facts: &mut Facts,
) -> Outcome {
    let namespace = &service.meta.namespace;
    let name = format!("{}{EXPORT_SUFFIX}", service.meta.name);
    generated::check_name(&name, 63)?;
    if service.spec.labels.iter().count() > MOST_LABELS {
        return invalid(format!("Service {namespace}/{name} cannot copy more than {MOST_LABELS} labels"));
    }
    // With the same labels, a ServiceMonitor of the exported Service selects this one too.
    let mut labels = json!(service.spec.labels);
    labels[keys::EXPORT_OF_LABEL] = json!(service.meta.name);
    let body = json!({
        "metadata": { "labels": labels },
        "spec": { "clusterIP": "None", "ports": ports(&service.spec.ports) },
    });
    generated.apply(facts, ObjectRef::namespaced(Kind::Service, namespace.clone(), &*name), body)?;
    if !link.view.stores().endpoints_listed() {
        return pending("the controller has not listed Endpoints yet");
    }
    let subset = |pod: &ListedPod<'_>| {
        let list = if pod.endpoint.ready { "addresses" } else { "notReadyAddresses" };
        let target = json!({ "kind": "Pod", "namespace": namespace, "name": pod.endpoint.pod });
        json!({ list: [{ "ip": pod.address, "targetRef": target }], "ports": ports(&pod.ports) })
    };
    // The watch selects by the first label. The second makes proxies skip the mirrored EndpointSlices.
    labels[keys::OWNER_UID_LABEL] = json!(link.vpc.meta.uid);
    labels["service.kubernetes.io/headless"] = json!("");
    let subsets: Value = pods.iter().filter(|pod| !pod.ports.is_empty()).map(subset).collect();
    let body = json!({ "metadata": { "labels": labels }, "subsets": subsets });
    generated.apply(facts, ObjectRef::namespaced(Kind::ENDPOINTS, namespace.clone(), name), body)
}
