//! The settings of routed classes, from their Subnets.

use crds::keys;
use crds::routed::{self, Record};
use kube::runtime::watcher::Config;
use kube::{Api, Client};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, resource};
use super::reflect::Reflector;
use super::views::named;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Segment(pub(crate) Record);

impl Segment {
    pub(super) fn project(value: &Value) -> Result<Self, String> {
        named(value)?;
        Ok(Self(Record::parse(value["metadata"]["annotations"][keys::ROUTED_SETTINGS].as_str())))
    }
}

/// Follows the segments from the cluster's first one on, until the future is dropped.
pub(crate) async fn follow(segments: &Reflector<Segment>, cluster: &Cluster, client: &Client) {
    let mut subnets = cluster.subnets.subscribe();
    if subnets.wait_for(|all| all.objects.keys().any(|name| routed::is_segment(name))).await.is_err() {
        return;
    }

    let api = Api::all_with(client.clone(), &resource(crds::GROUP, crds::VERSION, "Subnet", "subnets"));
    segments.follow(api, Config::default().labels(keys::ROUTED_CLASS_LABEL), CancellationToken::new()).await;
}
