//! Service links, from the Vips that the controller generates for them.

use std::net::IpAddr;

use crds::keys;
use crds::service_link::ExportedPort;
use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::cluster::resource;
use super::reflect::Reflector;
use super::views::{named, text};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ServiceLink {
    /// Its addresses in the default VPC.
    pub(crate) ips: Vec<IpAddr>,
    pub(crate) ports: Vec<ExportedPort>,
    /// Each address of its DNS server with each of its backends.
    pub(crate) dns: Vec<(IpAddr, IpAddr)>,
}

impl ServiceLink {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        Ok(Self {
            ips: ["/status/v4ip", "/status/v6ip"]
                .iter()
                .filter_map(|at| text(value, at).parse().ok())
                .collect(),
            ports: list(value, keys::SERVICE_LINK_PORTS)?,
            dns: list(value, keys::SERVICE_LINK_DNS)?,
        })
    }
}

/// Parses an annotation that holds a JSON list.
fn list<T: DeserializeOwned>(vip: &Value, key: &str) -> Result<Vec<T>, String> {
    let text = vip["metadata"]["annotations"][key].as_str().unwrap_or("[]");
    serde_json::from_str(text).map_err(|error| format!("{key}: {error}"))
}

/// Follows the Vips until cancelled.
pub(crate) async fn follow(links: &Reflector<ServiceLink>, client: &Client, cancel: CancellationToken) {
    let api = Api::all_with(client.clone(), &resource(crds::GROUP, crds::VERSION, "Vip", "vips"));
    links.follow(api, Config::default().labels(keys::SERVICE_LINK_LABEL), cancel).await;
}
