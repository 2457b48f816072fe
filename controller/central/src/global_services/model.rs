//! The parts of Services, EndpointSlices, ServiceExports and ServiceImports that matter here.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use crds::global_services::{CLUSTER_LABEL, GROUP, IMPORT_LABEL};
use crds::keys;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::{EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use kube::ResourceExt;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The field manager, and the value of [`MANAGED_BY`] on all generated objects.
pub(super) const MANAGER: &str = "weir-global-services";
pub(super) const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
pub(super) const SERVICE_LABEL: &str = "kubernetes.io/service-name";
/// The annotation of a ServiceImport that has each cluster's [`Definition`].
pub(super) const DEFINITIONS: &str = "kubeovn.io/exports";
/// The annotation of an imported EndpointSlice that names the original.
pub(super) const SOURCE_SLICE: &str = "kubeovn.io/source-slice";

/// A kind of the Multi-Cluster Services API, in the version that all its releases serve.
pub(super) fn resource(kind: &str) -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk(GROUP, "v1alpha1", kind))
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) namespace: String,
    pub(super) name: String,
}

impl Key {
    pub(super) fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.into(), name: name.into() }
    }

    pub(super) fn of(meta: &ObjectMeta) -> Self {
        Self::new(meta.namespace.as_deref().unwrap_or_default(), meta.name.as_deref().unwrap_or_default())
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The reason and the message of a condition.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Problem {
    pub(super) reason: &'static str,
    pub(super) message: String,
}

impl Problem {
    pub(super) fn new(reason: &'static str, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Port {
    pub(super) name: String,
    pub(super) protocol: String,
    pub(super) port: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) app_protocol: Option<String>,
}

/// What a cluster exports, apart from its endpoints.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Definition {
    /// When the ServiceExport was created, in Unix seconds.
    pub(super) created: i64,
    pub(super) is_headless: bool,
    pub(super) ports: Vec<Port>,
    pub(super) families: Vec<String>,
    pub(super) affinity_seconds: Option<i32>,
    /// Its `internalTrafficPolicy` is `Local`.
    pub(super) is_node_local: bool,
    pub(super) traffic_distribution: Option<String>,
    pub(super) metadata: ExportSpec,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ExportSpec {
    pub(super) exported_labels: BTreeMap<String, String>,
    pub(super) exported_annotations: BTreeMap<String, String>,
}

/// The resourceVersion of an object that this program generated.
fn own_version(object: &impl ResourceExt) -> Option<String> {
    object.resource_version().filter(|_| object.labels().get(MANAGED_BY).is_some_and(|name| name == MANAGER))
}

fn decode<T: DeserializeOwned + Default>(value: &serde_json::Value) -> T {
    T::deserialize(value).unwrap_or_default()
}

#[derive(PartialEq)]
pub(super) struct ServiceView {
    pub(super) definition: Definition,
    pub(super) cluster_ips: Vec<String>,
    pub(super) is_external_name: bool,
    pub(super) vpc: Option<String>,
    pub(super) own_version: Option<String>,
}

impl From<Service> for ServiceView {
    fn from(service: Service) -> Self {
        let own_version = own_version(&service);
        let vpc = service.annotations().get(keys::VPC).cloned();
        let spec = service.spec.unwrap_or_default();

        let ports = spec.ports.into_iter().flatten().map(|port| Port {
            name: port.name.unwrap_or_default(),
            protocol: port.protocol.unwrap_or_else(|| "TCP".into()),
            port: port.port,
            app_protocol: port.app_protocol,
        });
        let mut definition = Definition {
            is_headless: spec.cluster_ip.as_deref() == Some("None"),
            ports: ports.collect(),
            families: spec.ip_families.unwrap_or_default(),
            affinity_seconds: spec
                .session_affinity_config
                .and_then(|config| config.client_ip?.timeout_seconds),
            is_node_local: spec.internal_traffic_policy.as_deref() == Some("Local"),
            traffic_distribution: spec.traffic_distribution,
            ..Definition::default()
        };
        definition.ports.sort();

        Self {
            definition,
            cluster_ips: spec.cluster_ips.unwrap_or_default(),
            is_external_name: spec.type_.as_deref() == Some("ExternalName"),
            vpc,
            own_version,
        }
    }
}

/// It has nothing that could name an object of the importing cluster, such as a pod or a node.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Endpoint {
    pub(super) address: IpAddr,
    pub(super) hostname: Option<String>,
    pub(super) is_ready: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Slice {
    /// Its name in the exporting cluster.
    pub(super) name: String,
    /// The exported Service's name.
    pub(super) service: String,
    /// The exporting cluster, if this is an imported copy.
    pub(super) imported_from: Option<String>,
    pub(super) family: String,
    pub(super) ports: Vec<EndpointPort>,
    pub(super) endpoints: Vec<Endpoint>,
    pub(super) own_version: Option<String>,
}

impl From<EndpointSlice> for Slice {
    fn from(slice: EndpointSlice) -> Self {
        let own_version = own_version(&slice);
        let imported_from = slice.labels().get(CLUSTER_LABEL).cloned();
        let is_copy = imported_from.is_some();
        let service = slice.labels().get(if is_copy { IMPORT_LABEL } else { SERVICE_LABEL }).cloned();
        let source = slice.annotations().get(SOURCE_SLICE).filter(|_| is_copy);
        let name = source.cloned().unwrap_or_else(|| slice.name_any());

        let endpoints = slice.endpoints.into_iter().filter_map(|endpoint| {
            let conditions = endpoint.conditions.unwrap_or_default();
            // A copy that stands by for the local endpoints is serving, but not ready.
            let is_ready = if is_copy { conditions.serving } else { conditions.ready };
            Some(Endpoint {
                address: endpoint.addresses.first()?.parse().ok()?,
                hostname: endpoint.hostname,
                is_ready: is_ready != Some(false),
            })
        });
        Self {
            name,
            service: service.unwrap_or_default(),
            imported_from,
            family: slice.address_type,
            ports: slice.ports.unwrap_or_default(),
            endpoints: endpoints.collect(),
            own_version,
        }
    }
}

#[derive(PartialEq)]
pub(super) struct ExportView {
    pub(super) created: i64,
    pub(super) generation: Option<i64>,
    pub(super) spec: ExportSpec,
    pub(super) conditions: Vec<Condition>,
}

impl From<DynamicObject> for ExportView {
    fn from(export: DynamicObject) -> Self {
        Self {
            created: export.creation_timestamp().map_or(0, |time| time.0.as_second()),
            generation: export.metadata.generation,
            spec: decode(&export.data["spec"]),
            conditions: decode(&export.data["status"]["conditions"]),
        }
    }
}

#[derive(PartialEq)]
pub(super) struct ImportView {
    /// By cluster.
    pub(super) definitions: BTreeMap<String, Definition>,
    pub(super) conditions: Vec<Condition>,
    pub(super) own_version: Option<String>,
}

impl From<DynamicObject> for ImportView {
    fn from(import: DynamicObject) -> Self {
        let definitions =
            import.annotations().get(DEFINITIONS).and_then(|text| serde_json::from_str(text).ok());
        Self {
            definitions: definitions.unwrap_or_default(),
            conditions: decode(&import.data["status"]["conditions"]),
            own_version: own_version(&import),
        }
    }
}
