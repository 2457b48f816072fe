//! HostFirewalls.

use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde::Deserialize;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::cluster::resource;
use super::reflect::Reflector;
use super::views::named;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Firewall(pub(crate) crds::HostFirewallSpec);

impl Firewall {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        Option::deserialize(&value["spec"])
            .map(|spec| Self(spec.unwrap_or_default()))
            .map_err(|error| error.to_string())
    }
}

/// Follows them until cancelled.
pub(crate) async fn follow(firewalls: &Reflector<Firewall>, client: &Client, cancel: CancellationToken) {
    let api = Api::all_with(
        client.clone(),
        &resource(crds::GROUP, crds::VERSION, "HostFirewall", "host-firewalls"),
    );
    firewalls.follow(api, Config::default(), cancel).await;
}
