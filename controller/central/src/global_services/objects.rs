//! The objects of an import: the ServiceImport, its EndpointSlices, and a Service without a selector that gives it its
//! addresses. The controller serves that Service like any other.

use std::collections::BTreeMap;

use crds::global_services::{CLUSTER_LABEL, IMPORT_LABEL};
use k8s_openapi::api::core::v1::{ClientIPConfig, Service, ServicePort, ServiceSpec, SessionAffinityConfig};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta, Time};
use kube::api::DynamicObject;
use serde_json::json;
use sha2::{Digest, Sha256};

use super::exports::Export;
use super::merge::Merged;
use super::model::{
    self, DEFINITIONS, Key, MANAGED_BY, MANAGER, Problem, SERVICE_LABEL, SOURCE_SLICE, Slice,
};

const SUFFIX: &str = "-clusterset";
const MAX_SERVICE_NAME: usize = 63;

fn digest(text: &str) -> String {
    hex::encode(&Sha256::digest(text)[..6])
}

/// The Service that holds an import's addresses.
pub(super) fn service_key(import: &Key) -> Key {
    let mut name = format!("{}{SUFFIX}", import.name);
    if name.len() > MAX_SERVICE_NAME {
        name = format!("{:.39}-{}{SUFFIX}", import.name, digest(&import.name));
    }
    Key::new(&import.namespace, &name)
}

/// A condition that keeps its time while its status stays.
pub(super) fn condition(before: &[Condition], kind: &str, holds: bool, why: Problem) -> Condition {
    let status = if holds { "True" } else { "False" };
    let unchanged = before.iter().find(|condition| condition.type_ == kind && condition.status == status);
    let now = || Time(k8s_openapi::jiff::Timestamp::now());

    Condition {
        type_: kind.into(),
        status: status.into(),
        reason: why.reason.into(),
        message: why.message,
        last_transition_time: unchanged.map_or_else(now, |condition| condition.last_transition_time.clone()),
        observed_generation: None,
    }
}

pub(super) struct Import {
    pub(super) key: Key,
    pub(super) merged: Merged,
    /// The cluster whose endpoints are used while it has ready ones.
    pub(super) preferred: Option<String>,
}

impl Import {
    fn metadata(&self, name: String) -> ObjectMeta {
        let labels = [(MANAGED_BY.into(), MANAGER.into()), (IMPORT_LABEL.into(), self.key.name.clone())];
        ObjectMeta {
            name: Some(name),
            namespace: Some(self.key.namespace.clone()),
            labels: Some(labels.into()),
            ..ObjectMeta::default()
        }
    }

    fn affinity(&self) -> &'static str {
        if self.merged.definition.affinity_seconds.is_some() { "ClientIP" } else { "None" }
    }

    fn affinity_config(&self) -> Option<SessionAffinityConfig> {
        let seconds = self.merged.definition.affinity_seconds?;
        Some(SessionAffinityConfig { client_ip: Some(ClientIPConfig { timeout_seconds: Some(seconds) }) })
    }

    /// It has all of the cluster's families, since its first could not change later.
    ///
    /// A headless import has one too: CoreDNS names each address of a slice after its Service, and otherwise fails all
    /// reverse lookups of that address.
    pub(super) fn service(&self) -> Service {
        let ports = self.merged.definition.ports.iter().map(|port| ServicePort {
            name: Some(port.name.clone()),
            protocol: Some(port.protocol.clone()),
            port: port.port,
            app_protocol: port.app_protocol.clone(),
            ..ServicePort::default()
        });
        let spec = ServiceSpec {
            type_: Some("ClusterIP".into()),
            cluster_ip: self.merged.definition.is_headless.then(|| "None".into()),
            ip_family_policy: Some("PreferDualStack".into()),
            ports: Some(ports.collect()),
            session_affinity: Some(self.affinity().into()),
            session_affinity_config: self.affinity_config(),
            ..ServiceSpec::default()
        };
        Service { metadata: self.metadata(service_key(&self.key).name), spec: Some(spec), status: None }
    }

    pub(super) fn slices(&self) -> impl Iterator<Item = EndpointSlice> {
        let exports = self.merged.exports.iter();
        exports.flat_map(move |export| export.slices.iter().map(move |slice| self.slice(export, slice)))
    }

    fn slice(&self, export: &Export, slice: &Slice) -> EndpointSlice {
        let origin = format!("{}/{}/{}", export.cluster, slice.name, slice.family);
        let mut metadata = self.metadata(format!("{}-{}", self.key.name, digest(&origin)));
        metadata.annotations = Some([(SOURCE_SLICE.into(), slice.name.clone())].into());

        let labels = metadata.labels.get_or_insert_default();
        labels.insert(CLUSTER_LABEL.into(), export.cluster.clone());
        labels.insert("endpointslice.kubernetes.io/managed-by".into(), MANAGER.into());
        labels.insert(SERVICE_LABEL.into(), service_key(&self.key).name);

        let ports = self.merged.ports_of(export, slice);
        let stands_by = self.preferred.as_ref().is_some_and(|preferred| {
            *preferred != export.cluster && self.merged.is_served_by(preferred, &slice.family, &ports)
        });
        let endpoints = slice.endpoints.iter().map(|endpoint| Endpoint {
            addresses: vec![endpoint.address.to_string()],
            hostname: endpoint.hostname.clone(),
            conditions: Some(EndpointConditions {
                ready: Some(endpoint.is_ready && !stands_by),
                serving: Some(endpoint.is_ready),
                terminating: None,
            }),
            ..Endpoint::default()
        });
        EndpointSlice {
            metadata,
            address_type: slice.family.clone(),
            ports: Some(ports),
            endpoints: endpoints.collect(),
        }
    }

    /// The ServiceImport, with its status. `cluster_ips` are those of [`Self::service`].
    pub(super) fn object(&self, cluster_ips: &[String], before: &[Condition]) -> DynamicObject {
        let Merged { definition, exports, .. } = &self.merged;
        let family = |ip: &String| if ip.contains(':') { "IPv6" } else { "IPv4" };
        let is_exported = |ip: &&String| definition.families.iter().any(|exported| exported == family(ip));
        let ips: Vec<_> =
            cluster_ips.iter().filter(|_| !definition.is_headless).filter(is_exported).collect();

        let families = match definition.is_headless {
            true => definition.families.iter().map(String::as_str).collect::<Vec<_>>(),
            false => ips.iter().map(|ip| family(ip)).collect(),
        };

        let mut spec = json!({
            "type": if definition.is_headless { "Headless" } else { "ClusterSetIP" },
            "ips": ips,
            "ports": definition.ports,
            "ipFamilies": families,
            "sessionAffinity": self.affinity(),
            "internalTrafficPolicy": if definition.is_node_local { "Local" } else { "Cluster" },
        });
        if let Some(distribution) = &definition.traffic_distribution {
            spec["trafficDistribution"] = json!(distribution);
        }
        if let Some(config) = self.affinity_config() {
            spec["sessionAffinityConfig"] = json!(config);
        }

        let is_ready = definition.is_headless || !ips.is_empty();
        let readiness = match cluster_ips {
            _ if is_ready => Problem::new("Ready", ""),
            [] => Problem::new("Pending", format!("Service {} does not exist yet", service_key(&self.key))),
            _ => Problem::new("IPFamilyNotSupported", "this cluster has none of the exported IP families"),
        };
        let problem = exports.iter().find_map(|export| export.problem.clone());
        let conditions = [
            condition(before, "Ready", is_ready, readiness),
            condition(
                before,
                "Degraded",
                problem.is_some(),
                problem.unwrap_or(Problem::new("AllImported", "")),
            ),
        ];
        let clusters: Vec<_> = exports.iter().map(|export| json!({ "cluster": export.cluster })).collect();

        let data = json!({ "spec": spec, "status": { "clusters": clusters, "conditions": conditions } });
        let object = DynamicObject::new(&self.key.name, &model::resource("ServiceImport")).data(data);
        DynamicObject { metadata: self.import_metadata(), ..object }
    }

    fn import_metadata(&self) -> ObjectMeta {
        let exported = self.merged.definition.metadata.clone();
        let mut metadata = self.metadata(self.key.name.clone());
        let own_labels = metadata.labels.take().unwrap_or_default();
        metadata.labels.insert(exported.exported_labels).extend(own_labels);

        let definitions: BTreeMap<_, _> =
            self.merged.exports.iter().map(|it| (&it.cluster, &it.definition)).collect();
        let annotations = metadata.annotations.insert(exported.exported_annotations);
        annotations.insert(DEFINITIONS.into(), json!(definitions).to_string());
        metadata
    }
}
