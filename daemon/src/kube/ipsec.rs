//! The state of IPsec in the cluster, which weir-central publishes.

use crds::ipsec::{CONFIG_MAP, ClusterState};
use kube::Client;
use serde::Deserialize;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::Reflector;

/// The ConfigMap `ovn-ipsec`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IpsecView(pub(crate) ClusterState);

impl IpsecView {
    /// Decodes the JSON object.
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        let data = Option::<ClusterState>::deserialize(&value["data"]).map_err(|error| error.to_string())?;
        Ok(Self(data.unwrap_or_default()))
    }
}

impl Reflector<IpsecView> {
    /// Watches the ConfigMap in Weir's namespace until cancelled.
    pub(crate) async fn watch(&self, client: Client, namespace: &str, cancel: CancellationToken) {
        self.follow_config_map(client, namespace, CONFIG_MAP, cancel).await;
    }
}
