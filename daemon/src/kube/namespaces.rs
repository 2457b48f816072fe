//! The UIDs of namespaces.

use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::cluster::resource;
use super::reflect::Reflector;
use super::views::{named, text};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct NamespaceUid(pub(crate) String);

impl NamespaceUid {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        Ok(Self(text(value, "/metadata/uid")))
    }
}

/// Follows all namespaces until the future is dropped.
pub(crate) async fn follow(uids: &Reflector<NamespaceUid>, client: &Client) {
    let api = Api::all_with(client.clone(), &resource("", "v1", "Namespace", "namespaces"));
    uids.follow(api, Config::default(), CancellationToken::new()).await;
}
