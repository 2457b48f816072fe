//! The headless Service that lists an exported Service's pods at their addresses in the default VPC, for clients that
//! connect to endpoints.
//!
//! It copies this from the original:
//!
//! - The labels, except `cnpg.io/isManaged`, by which CloudNativePG would claim it.
//! - Each port's `appProtocol`, and the pods' host names.
//! - Traefik's annotations `service.serversscheme` and `service.serverstransport`.
//! - The `prometheus.io/` annotations, except `port`. If that one chooses among several ports, `scrape` is left out
//!   too; select the port by name.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crds::keys;
use crds::service_link::EXPORT_SUFFIX;
use serde_json::{Value, json};

use super::Link;
use crate::compile::build::generated::{self, Generated};
use crate::compile::build::report::{self, Outcome, invalid, pending};
use crate::compile::build::rows;
use crate::model::compiled::{Facts, Kind, ObjectRef};
use crate::model::watched::{Endpoint, NamedPort, Parsed, ServiceSpec};

/// With Weir's own, a restricted namespace admits no more.
const MOST_LABELS: usize = 63;
/// Labels by which an operator claims a Service. CloudNativePG stops reconciling if it does not own such a Service.
const OWNERSHIP_LABELS: [&str; 1] = ["cnpg.io/isManaged"];
const SCRAPED_PORT: &str = "prometheus.io/port";

/// A pod as the default VPC sees it.
pub(super) struct ListedPod<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) address: IpAddr,
    pub(super) ports: Vec<NamedPort>,
}

fn port(spec: &ServiceSpec, port: &NamedPort) -> Value {
    let mut listed = json!({ "name": port.name, "protocol": port.protocol, "port": port.port });
    if let Some(protocol) = spec.app_protocols.get(&port.name) {
        listed["appProtocol"] = json!(protocol);
    }
    listed
}

fn service_port(spec: &ServiceSpec, original: &NamedPort) -> Value {
    let mut listed = port(spec, original);
    // ingress-nginx would take a number for a port of every endpoint, and the default is a number.
    listed["targetPort"] = "exported".into();
    listed
}

/// With the same labels, a ServiceMonitor of the exported Service selects the listing too.
fn labels(service: &Parsed<ServiceSpec>) -> Value {
    let copied = service.spec.labels.iter().filter(|(key, _)| !OWNERSHIP_LABELS.contains(&key.as_ref()));
    let mut labels = json!(copied.collect::<BTreeMap<_, _>>());
    labels[keys::EXPORT_OF_LABEL] = json!(service.meta.name);
    labels
}

/// Each pod has ports of its own, so an annotation cannot name one. Without it, Prometheus scrapes every port.
fn annotations(spec: &ServiceSpec) -> Value {
    let names_one_of_several = spec.ports.len() > 1 && spec.client_annotations.contains_key(SCRAPED_PORT);
    let is_copied =
        |key: &str| key != SCRAPED_PORT && !(names_one_of_several && key.starts_with("prometheus.io/scrape"));

    let copied = spec.client_annotations.iter().filter(|(key, _)| is_copied(key));
    json!(copied.collect::<BTreeMap<_, _>>())
}

fn subset(link: &Link<'_>, service: &Parsed<ServiceSpec>, pod: &ListedPod<'_>) -> Value {
    let namespace = &service.meta.namespace;
    let name = pod.endpoint.pod.as_deref().unwrap_or_default();
    // Kubernetes merges the endpoints that have one address, unless their UIDs differ.
    let uid = link.view.pod(namespace, name).map(|pod| pod.uid.clone());
    let target = json!({ "kind": "Pod", "namespace": namespace, "name": name, "uid": uid });
    let mut address = json!({ "ip": pod.address, "targetRef": target });
    if let Some(hostname) = &pod.endpoint.hostname {
        address["hostname"] = json!(hostname);
    }

    let list = if pod.endpoint.ready { "addresses" } else { "notReadyAddresses" };
    let ports: Value = pod.ports.iter().map(|it| port(&service.spec, it)).collect();
    json!({ list: [address], "ports": ports })
}

pub(super) fn generate(
    link: &Link<'_>,
    service: &Parsed<ServiceSpec>,
    pods: &[ListedPod<'_>],
    generated: &mut Generated<'_>,
    facts: &mut Facts,
) -> Outcome {
    let spec = &service.spec;
    let namespace = &service.meta.namespace;
    let name = format!("{}{EXPORT_SUFFIX}", service.meta.name);
    generated::check_name(&name, 63)?;
    if spec.labels.len() > MOST_LABELS {
        return invalid(format!("Service {namespace}/{name} cannot copy more than {MOST_LABELS} labels"));
    }
    if spec.cluster_ips.is_empty() {
        let message = format!(
            "this Service has no ClusterIP, so its names lead to addresses that only its own network reaches; \
             the link's clients must use the endpoints or SRV records of Service {name}"
        );
        rows::warning(facts, &report::reference(service), &spec.uid, "ServiceDegraded", &message);
    }

    let mut labels = labels(service);
    let ports: Value = spec.ports.iter().map(|port| service_port(spec, port)).collect();
    let body = json!({
        "metadata": { "labels": labels, "annotations": annotations(spec) },
        "spec": { "clusterIP": "None", "ports": ports },
    });
    generated.apply(facts, ObjectRef::namespaced(Kind::Service, namespace.clone(), &*name), body)?;
    if !link.view.stores().endpoints_listed() {
        return pending("the controller has not listed Endpoints yet");
    }

    // The watch selects by the first label. The second makes proxies skip the mirrored EndpointSlices.
    labels[keys::OWNER_UID_LABEL] = json!(link.vpc.meta.uid);
    labels["service.kubernetes.io/headless"] = json!("");
    let with_ports = pods.iter().filter(|pod| !pod.ports.is_empty());
    let subsets: Value = with_ports.map(|pod| subset(link, service, pod)).collect();
    let body = json!({ "metadata": { "labels": labels }, "subsets": subsets });
    generated.apply(facts, ObjectRef::namespaced(Kind::Endpoints, namespace.clone(), name), body)
}
