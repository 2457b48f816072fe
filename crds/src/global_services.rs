//! The names of Kubernetes' Multi-Cluster Services API.

/// The API group of ServiceExport and ServiceImport.
pub const GROUP: &str = "multicluster.x-k8s.io";
/// The label that names the ServiceImport of an EndpointSlice, and of the Service that holds its addresses.
pub const IMPORT_LABEL: &str = "multicluster.kubernetes.io/service-name";
/// The label that names the cluster of an imported EndpointSlice.
pub const CLUSTER_LABEL: &str = "multicluster.kubernetes.io/source-cluster";
