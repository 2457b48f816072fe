//! The version of ovn-northd, which weir-central publishes so that nodes need not query the southbound database.

use crds::keys;
use kube::Client;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::reflect::Reflector;
use super::views::named;

/// The ConfigMap `ovn-databases`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NorthdView {
    /// `SB_Global options:northd_internal_version`; empty until it is published.
    pub(crate) version: String,
}

impl NorthdView {
    /// Decodes the JSON object.
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        let version = value["metadata"]["annotations"][keys::NORTHD_VERSION].as_str();
        Ok(Self { version: version.unwrap_or_default().to_owned() })
    }
}

impl Reflector<NorthdView> {
    /// Watches the ConfigMap in Weir's namespace until cancelled.
    pub async fn watch(&self, client: Client, namespace: &str, cancel: CancellationToken) {
        self.follow_config_map(client, namespace, "ovn-databases", cancel).await;
    }
}
