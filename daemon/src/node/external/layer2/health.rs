//! What this node tells the others about itself, at `/layer2` of its health port.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::routing::get;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::RETRY;

pub(super) const PATH: &str = "/layer2";
/// The query of a node that has answered in this one's place, whose neighbors must now be told otherwise.
pub(super) const RESUMED: &str = "resumed";
/// It reaches the API server.
pub(super) const CURRENT: StatusCode = StatusCode::OK;
/// It answers by what it knew last.
pub(super) const STALE: StatusCode = StatusCode::ACCEPTED;
/// It does not answer.
pub(super) const WITHDRAWN: StatusCode = StatusCode::SERVICE_UNAVAILABLE;
/// For how long a reply of the API server counts, and for how long a question makes the node ask it.
const FRESH: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Known {
    api_replied: Option<Instant>,
    api_replies: u64,
    needed: Option<Instant>,
    withdrawn: bool,
}

#[derive(Clone, Default)]
pub(crate) struct Health {
    known: Arc<Mutex<Known>>,
    resumed: Arc<Notify>,
}

fn is_fresh(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time.elapsed() < FRESH)
}

impl Health {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn router(&self) -> Router {
        let reply = async |State(health): State<Self>, uri: Uri| {
            if uri.query() == Some(RESUMED) {
                health.resumed.notify_one();
            }
            let current = health.is_current();
            [(health.known().withdrawn, WITHDRAWN), (current, CURRENT)]
                .iter()
                .find(|it| it.0)
                .map_or(STALE, |it| it.1)
        };
        Router::new().route(PATH, get(reply)).with_state(self.clone())
    }

    /// Whether the API server replies. It is asked only while somebody wants to know.
    pub(super) fn is_current(&self) -> bool {
        let mut known = self.known();
        known.needed = Some(Instant::now());
        is_fresh(known.api_replied)
    }

    /// How often the API server has replied.
    pub(super) fn api_replies(&self) -> u64 {
        self.known().api_replies
    }

    pub(super) fn set_withdrawn(&self, withdrawn: bool) {
        self.known().withdrawn = withdrawn;
    }

    pub(super) async fn resumed(&self) {
        self.resumed.notified().await;
    }

    /// An idle watch looks like a dead one, so this sends requests of its own.
    pub(super) async fn follow_api(&self, client: &kube::Client) {
        loop {
            if is_fresh(self.known().needed)
                && matches!(timeout(RETRY, client.apiserver_version()).await, Ok(Ok(_)))
            {
                let mut known = self.known();
                known.api_replied = Some(Instant::now());
                known.api_replies += 1;
            }
            sleep(RETRY).await;
        }
    }
}
