//! Finds out whether the API server reaches the webhook. Nothing else would show a failure, since requests then pass.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use super::TIMEOUT;
use super::route::Route;
use crate::kube::client::Api;
use crate::kube::leader_election::LeaderGuard;

/// The name of the only object of the controller's that the API server sends to the webhook.
pub(super) const OBJECT: &str = "weir-webhook-probe";

pub(crate) struct Probe {
    pub(super) api: Api,
    pub(super) leader: LeaderGuard,
    pub(super) route: Arc<Route>,
    /// The number of admission requests so far.
    pub(super) calls: Arc<AtomicU64>,
}

impl Probe {
    /// Creates a Vpc as a dry run, and reports whether a request arrived meanwhile. A follower has nothing to report.
    pub(crate) async fn status(&self) -> Option<Value> {
        if !self.leader.valid() {
            return None;
        }
        let before = self.calls.load(Ordering::Relaxed);
        let vpc = json!({ "apiVersion": crds::API_VERSION, "kind": "Vpc", "metadata": { "name": OBJECT }, "spec": {} });
        let result =
            self.api.create(&format!("/apis/{}/vpcs?dryRun=All", crds::API_VERSION), &vpc, TIMEOUT).await;
        let address = self.route.address;
        let (reachable, detail) = match result {
            _ if self.calls.load(Ordering::Relaxed) != before => {
                (Some(true), format!("the API server reaches {address}"))
            }
            Err(error) => (None, format!("not checked, because a dry run failed: {error}")),
            Ok(_) => {
                let remedy = if self.route.via_service {
                    "check the Service weir-webhook"
                } else {
                    "set webhook.route=service if the API server uses Konnectivity"
                };
                (Some(false), format!("the API server does not reach {address}; open that port, or {remedy}"))
            }
        };
        Some(json!({ "reachable": reachable, "detail": detail }))
    }
}
