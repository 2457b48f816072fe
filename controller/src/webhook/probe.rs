//! Finds out whether the API server reaches the webhook. Nothing else would show a failure, since requests then pass.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use serde_json::{Value, json};

use super::TIMEOUT;
use super::route::Route;
use crate::kube::client::{Api, ApiError};
use crate::kube::leader_election::LeaderGuard;

/// The name of the only object of the controller's that the API server sends to the webhook.
pub(super) const OBJECT: &str = "weir-webhook-probe";

/// What the leader knows about the way to its webhook.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// It has not tried the routes yet.
    Unknown,
    /// It is registered by this route.
    By(Route),
    /// No route works.
    None,
}

pub(crate) struct Probe {
    api: Api,
    leader: LeaderGuard,
    address: SocketAddr,
    /// The number of admission requests so far, by route.
    calls: [AtomicU64; Route::ALL.len()],
    reach: Mutex<Reach>,
    /// Whether the routes should be tried again at once.
    retry: AtomicBool,
}

impl Probe {
    pub(super) fn new(api: Api, leader: LeaderGuard, address: SocketAddr) -> Self {
        let reach = Mutex::new(Reach::Unknown);
        Self { api, leader, address, calls: Default::default(), reach, retry: AtomicBool::new(false) }
    }

    pub(super) fn count_call(&self, route: Route) {
        self.calls[route as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn reach(&self) -> Reach {
        *self.reach.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn set_reach(&self, reach: Reach) {
        *self.reach.lock().unwrap_or_else(PoisonError::into_inner) = reach;
    }

    pub(super) fn take_retry(&self) -> bool {
        self.retry.swap(false, Ordering::Relaxed)
    }

    /// Creates a Vpc as a dry run, and reports whether a request arrived by the route meanwhile.
    pub(super) async fn answers(&self, route: Route) -> Result<bool, ApiError> {
        let calls = || self.calls[route as usize].load(Ordering::Relaxed);
        let before = calls();

        let vpc = json!({ "apiVersion": crds::API_VERSION, "kind": "Vpc", "metadata": { "name": OBJECT }, "spec": {} });
        let path = format!("/apis/{}/vpcs?dryRun=All", crds::API_VERSION);
        let result = self.api.create(&path, &vpc, TIMEOUT).await;

        if calls() != before { Ok(true) } else { result.map(|_| false) }
    }

    /// The line of `weir status`. A follower has nothing to report. A failure makes the leader try the routes again.
    pub(crate) async fn status(&self) -> Option<Value> {
        if !self.leader.valid() {
            return None;
        }
        let report = |reachable: Option<bool>, detail: String| {
            Some(json!({ "reachable": reachable, "detail": detail }))
        };
        let address = self.address;

        match self.reach() {
            Reach::Unknown => return report(None, "not registered yet".into()),
            Reach::None => {}
            Reach::By(route) => match self.answers(route).await {
                Ok(true) => {
                    let way = if route == Route::Service { " through a Service" } else { "" };
                    return report(Some(true), format!("the API server reaches {address}{way}"));
                }
                Ok(false) => self.set_reach(Reach::None),
                Err(error) => return report(None, format!("not checked, because a dry run failed: {error}")),
            },
        }

        self.retry.store(true, Ordering::Relaxed);
        report(
            Some(false),
            format!("the API server does not reach {address}, so bad objects are stored; open that port"),
        )
    }
}
