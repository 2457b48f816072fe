//! Leader election on the `kube-ovn-controller` Lease. The leader writes; followers keep warm caches.
//!
//! [`elector`] makes the decisions and this module does the I/O. Every writer checks the [`LeaderGuard`]
//! immediately before it writes.
//!
//! A process that loses the Lease stands by and tries again. The database is also fenced by an epoch token
//! that changes with every term (see docs/design/architecture.md).

pub(crate) mod elector;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use crate::kube::client::{Api, ApiError};
pub use elector::Timing;
use elector::{Attempt, Elector, Next, Record};

/// Name of the Lease, as in Kube-OVN.
pub(crate) const LEASE_NAME: &str = "kube-ovn-controller";

/// Timeout of a Lease request. Two attempts fit in the renew deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// A change of leadership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// This process became the leader, with this epoch token.
    Elected(Arc<str>),
    /// This process lost leadership.
    Deposed(&'static str),
}

/// An expiring permission to write. Cheap to clone and to check.
///
/// The election task renews it. It expires by itself if that task is stuck or the process was paused, so a
/// late writer is stopped before it sends anything.
#[derive(Clone, Debug)]
pub struct LeaderGuard {
    start: Instant,
    until_ms: Arc<AtomicU64>,
    /// Why this process cannot take part in the election.
    obstacle: Arc<Mutex<Option<String>>>,
    /// The event loop has given up this term.
    resigned: watch::Sender<bool>,
    /// The token of the latest term.
    epoch: watch::Sender<Option<Arc<str>>>,
}

impl Default for LeaderGuard {
    fn default() -> Self {
        Self {
            start: Instant::now(),
            until_ms: Arc::new(AtomicU64::new(0)),
            obstacle: Arc::new(Mutex::new(Some("the Lease has not been read yet".into()))),
            resigned: watch::Sender::new(false),
            epoch: watch::Sender::default(),
        }
    }
}

impl LeaderGuard {
    /// Whether writing is allowed now.
    pub fn valid(&self) -> bool {
        self.now_ms() < self.until_ms.load(Ordering::Acquire)
    }

    /// The token that fences this process's transactions, while writing is allowed.
    pub(crate) fn epoch(&self) -> Option<Arc<str>> {
        if self.valid() { self.epoch.borrow().clone() } else { None }
    }

    pub(crate) fn set_epoch(&self, epoch: Arc<str>) {
        self.epoch.send_replace(Some(epoch));
    }

    /// The election's clock: milliseconds since the guard was created.
    pub fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Why this process cannot take part in the election. An API server outage does not count.
    pub fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn set_obstacle(&self, obstacle: Option<String>) {
        *self.obstacle.lock().unwrap_or_else(PoisonError::into_inner) = obstacle;
    }

    /// Ends the term, and lets [`campaign`] try for the next.
    pub(crate) fn resign(&self) {
        self.resigned.send_replace(true);
        self.revoke();
    }

    /// Runs `work` if writing is allowed, and drops it when the term ends. Otherwise a request that is still
    /// connecting would be sent after that.
    pub(crate) async fn while_leading<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let mut resigned = self.resigned.subscribe();
        if !self.valid() {
            return None;
        }

        tokio::select! {
            biased;
            _ = resigned.changed() => None,
            result = work => Some(result),
        }
    }

    /// Revokes the permission.
    pub(crate) fn revoke(&self) {
        self.until_ms.store(0, Ordering::Release);
    }

    /// Grants the permission until `until_ms` on the [`Self::now_ms`] clock.
    pub fn grant_until(&self, until_ms: u64) {
        self.until_ms.store(until_ms, Ordering::Release);
    }
}

/// Parameters of the election.
#[derive(Clone)]
pub struct Candidate {
    /// The API server.
    pub api: Api,
    /// Namespace of the Lease.
    pub namespace: String,
    /// Unique to the pod and stable across container restarts.
    pub identity: String,
    /// Timings.
    pub timing: Timing,
    /// The guard that the election task renews.
    pub authority: LeaderGuard,
}

/// Repeats [`run`] until `stop`. It waits for [`LeaderGuard::resign`] between terms, so that nothing decided in
/// one term is written in the next.
pub(crate) async fn campaign(
    candidate: Candidate,
    stop: CancellationToken,
    changes: mpsc::Sender<Change>,
    holder: impl Fn(&str) + Send + Sync,
) {
    let resigned = &candidate.authority.resigned;
    while !stop.is_cancelled() {
        resigned.send_replace(false);
        run(candidate.clone(), stop.clone(), changes.clone(), &holder).await;
        stop.run_until_cancelled(resigned.subscribe().wait_for(|resigned| *resigned)).await;
    }
}

/// Runs the election until leadership is lost or `stop`, and releases the Lease on `stop`. Sends leadership
/// changes to `changes` and calls `holder` when the Lease holder changes.
pub async fn run(
    candidate: Candidate,
    stop: CancellationToken,
    changes: mpsc::Sender<Change>,
    holder: impl Fn(&str) + Send,
) {
    let Candidate { api, namespace, identity, timing, authority } = candidate;
    let lease = LeaseObject { api, namespace, identity: identity.clone(), timing };
    let mut elector = Elector::new(identity.clone(), timing);
    let mut announced = String::new();
    let mut may_write = true;
    while !*authority.resigned.borrow() {
        let now = authority.now_ms();
        let next = elector.next(now);
        match elector.deadline() {
            Some(until) => authority.grant_until(until),
            None => authority.revoke(),
        }
        if elector.holder() != announced {
            elector.holder().clone_into(&mut announced);
            holder(&announced);
        }
        match next {
            Next::Lost(reason) => {
                warn!(reason, "leadership lost");
                let _ = changes.send(Change::Deposed(reason)).await;
                return;
            }
            Next::Wait(until) => {
                let pause = Duration::from_millis(until.saturating_sub(now).max(1));
                tokio::select! {
                    () = stop.cancelled() => break,
                    () = tokio::time::sleep(pause) => {}
                }
            }
            Next::Read => match lease.read().await {
                Ok(record) => {
                    if may_write {
                        authority.set_obstacle(None);
                    }
                    elector.read(authority.now_ms(), record);
                }
                Err(error) => {
                    lease.note_denial(&error, &authority);
                    warn!(%error, "failed to read the Lease");
                    elector.failed(authority.now_ms(), false);
                }
            },
            Next::Write(attempt) => {
                let was_leading = elector.leading();
                match lease.write(&attempt, &identity).await {
                    Ok(record) => {
                        may_write = true;
                        authority.set_obstacle(None);
                        elector.wrote(now, authority.now_ms(), record);
                        if !was_leading {
                            // Grant first: the core may write as soon as it is notified.
                            if let Some(until) = elector.deadline() {
                                authority.grant_until(until);
                            }
                            let epoch: Arc<str> = format!("{identity}/{}", uuid::Uuid::new_v4()).into();
                            info!(%epoch, "leadership acquired");
                            if changes.send(Change::Elected(epoch)).await.is_err() {
                                break;
                            }
                        }
                    }
                    Err(error) => {
                        may_write = !lease.note_denial(&error, &authority);
                        let conflict = error.is_conflict();
                        if conflict {
                            debug!(%error, "the Lease was updated concurrently");
                        } else {
                            warn!(%error, "failed to update the Lease");
                        }
                        elector.failed(authority.now_ms(), conflict);
                    }
                }
            }
        }
        if stop.is_cancelled() {
            break;
        }
    }
    authority.revoke();
    if let Some(attempt) = elector.release() {
        match lease.write(&attempt, "").await {
            Ok(_) => info!("released the Lease"),
            Err(error) => warn!(%error, "failed to release the Lease; followers will wait for it to expire"),
        }
    }
}

/// Reads and writes the Lease.
struct LeaseObject {
    api: Api,
    namespace: String,
    identity: String,
    timing: Timing,
}

/// The fields of a Lease that are read.
#[derive(Deserialize)]
struct RawLease {
    metadata: RawMeta,
    #[serde(default)]
    spec: RawSpec,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawMeta {
    resource_version: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct RawSpec {
    holder_identity: Option<String>,
    lease_duration_seconds: Option<u64>,
    acquire_time: Option<String>,
    renew_time: Option<String>,
    lease_transitions: Option<i64>,
}

impl LeaseObject {
    fn path(&self) -> String {
        format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases", self.namespace)
    }

    /// Fails readiness and returns `true` if the API server denied the request.
    fn note_denial(&self, error: &ApiError, authority: &LeaderGuard) -> bool {
        let denied = matches!(error.code(), Some(401 | 403));
        if denied {
            let namespace = &self.namespace;
            authority.set_obstacle(Some(format!(
                "no access to Lease {namespace}/{LEASE_NAME}: {error}; grant get, create and patch on leases"
            )));
        }
        denied
    }

    fn decode(body: &[u8]) -> Result<Record, ApiError> {
        let lease: RawLease =
            serde_json::from_slice(body).map_err(|error| ApiError::Decode(error.to_string()))?;
        Ok(Record {
            version: lease.metadata.resource_version,
            holder: lease.spec.holder_identity.unwrap_or_default(),
            duration_s: lease.spec.lease_duration_seconds.unwrap_or_default(),
            acquired: lease.spec.acquire_time,
            renewed: lease.spec.renew_time,
            transitions: lease.spec.lease_transitions.unwrap_or_default(),
        })
    }

    async fn read(&self) -> Result<Option<Record>, ApiError> {
        let path = format!("{}/{LEASE_NAME}", self.path());
        match self.api.get(&path, REQUEST_TIMEOUT).await {
            Ok(body) => Self::decode(&body).map(Some),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn write(&self, attempt: &Attempt, holder: &str) -> Result<Record, ApiError> {
        let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%S.%6fZ").to_string();
        let acquired = if attempt.acquire { Some(now.clone()) } else { attempt.acquired.clone() };
        // A released Lease keeps a duration of one second, as client-go writes it.
        let duration = if holder.is_empty() { 1 } else { self.timing.lease.as_secs().max(1) };
        let body = json!({
            "apiVersion": "coordination.k8s.io/v1",
            "kind": "Lease",
            "metadata": {
                "name": LEASE_NAME,
                "namespace": self.namespace,
                "resourceVersion": attempt.version,
            },
            "spec": {
                "holderIdentity": holder,
                "leaseDurationSeconds": duration,
                "acquireTime": acquired,
                "renewTime": now,
                "leaseTransitions": attempt.transitions,
            },
        });
        debug!(identity = self.identity, holder, "writing the Lease");
        let answer = match attempt.version {
            None => self.api.create(&self.path(), &body, REQUEST_TIMEOUT).await?,
            Some(_) => {
                // A merge patch keeps labels and owners added by others. Its resource version makes it
                // conditional.
                self.api.merge_patch(&format!("{}/{LEASE_NAME}", self.path()), &body, REQUEST_TIMEOUT).await?
            }
        };
        Self::decode(&answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn work_runs_only_within_a_term() {
        let guard = LeaderGuard::default();
        assert_eq!(guard.while_leading(async { "sent" }).await, None);

        guard.grant_until(u64::MAX);
        assert_eq!(guard.while_leading(async { "sent" }).await, Some("sent"));

        let deposed_while_connecting = async {
            guard.resign();
            tokio::task::yield_now().await;
            "sent"
        };
        assert_eq!(guard.while_leading(deposed_while_connecting).await, None);
    }
}
