//! The list and watch loop of one kind.
//!
//! It lists when it has no resource version and otherwise watches, one window at a time. It relists when the
//! version expires or the watch fails repeatedly.

mod follow;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::envelope::{Discovery, Page, escape};
use super::{Delivery, Statuses};
use crate::kube::client::{Api, ApiError};
use controller_core::model::decode::{BadObject, Decoder};
use controller_core::model::io::Input;
use controller_core::model::resource::Resource;
use controller_core::model::watched::Object;
use controller_core::model::watched::fingerprint;

/// Objects per page of a list.
const PAGE: usize = 500;
/// A larger page is requested again with fewer objects. Otherwise 500 ConfigMaps could take 500 MiB.
const PAGE_BYTES: usize = 16 << 20;
/// An object of this size waits until the core's queue is short, so that the queue never holds many of them.
const LARGE_OBJECT: usize = 32 << 10;
const SHORT_QUEUE: usize = 8;
/// How long a page may take.
const LIST_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for the response headers of a watch.
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Initial and maximum backoff. The maximum is short because it delays catching up after an outage.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));
/// Interval between checks for a kind that is not installed.
const ABSENT_PAUSE: Duration = Duration::from_secs(30);
/// The same for kinds found through discovery.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(10);
/// Consecutive misses before a kind's objects count as deleted. A starting API server serves
/// built-in kinds before CRDs.
const DISCOVERY_MISSES: u32 = 6;
/// How long a kind is forbidden before the controller starts without it. A starting API server forbids everything
/// until it has loaded the roles.
const FORBIDDEN_GRACE: Duration = Duration::from_secs(5);
/// Consecutive watch failures before a relist.
const WATCH_ATTEMPTS: u32 = 3;
/// Advice for authorization errors.
const GRANT: &str = "; grant get, list and watch to the controller's ClusterRole (see deploy/)";
/// Maximum length of a watch event. etcd limits objects to 1.5 MiB.
const LINE_LIMIT: usize = 32 << 20;

type Key = (Arc<str>, Arc<str>);

/// The watch of one kind.
pub(super) struct Watch {
    api: Api,
    resource: Resource,
    inputs: mpsc::Sender<Delivery>,
    statuses: Statuses,
    decoder: Decoder,
    objects: HashMap<Key, Object>,
    checksum: u64,
    version: Option<String>,
    failures: u32,
    failing_since: Option<Instant>,
    announced_absent: bool,
    announced_forbidden: bool,
    /// Consecutive checks that found the kind not installed.
    missed: u32,
    /// Numbers of the last requested and the last delivered relist.
    requested: watch::Receiver<u64>,
    delivered: u64,
}

/// Why a watch stopped.
#[derive(Debug)]
enum Stop {
    /// The input channel is closed.
    Closed,
    /// The window ended; resume.
    Window,
    /// A relist was requested.
    Refresh,
    /// A request failed; back off and retry.
    Failed(ApiError),
}

impl From<ApiError> for Stop {
    fn from(error: ApiError) -> Self {
        Self::Failed(error)
    }
}

impl Watch {
    pub(super) fn new(
        api: Api,
        resource: Resource,
        inputs: mpsc::Sender<Delivery>,
        statuses: Statuses,
        requested: watch::Receiver<u64>,
    ) -> Self {
        Self {
            api,
            resource,
            inputs,
            statuses,
            decoder: Decoder::new(resource.kind),
            objects: HashMap::new(),
            checksum: 0,
            version: None,
            failures: 0,
            failing_since: None,
            announced_absent: false,
            announced_forbidden: false,
            missed: 0,
            requested,
            delivered: 0,
        }
    }

    /// Runs until the input channel is closed.
    pub(super) async fn run(mut self) {
        loop {
            let result = if self.version.is_none() {
                self.list_any_version().await
            } else {
                self.watch_until_relist().await
            };
            match result {
                Ok(()) | Err(Stop::Window) => self.recovered(),
                Err(Stop::Refresh) => self.version = None,
                Err(Stop::Closed) => return,
                Err(Stop::Failed(error)) => {
                    let pause = match self.failed(error).await {
                        Ok(pause) => pause,
                        Err(Closed) => return,
                    };
                    tokio::time::sleep(pause).await;
                    self.api.back_off().await;
                }
            }
        }
    }

    /// Watches until a relist is requested. The list covers any events that are cut off.
    async fn watch_until_relist(&mut self) -> Result<(), Stop> {
        let (mut requested, delivered) = (self.requested.clone(), self.delivered);
        tokio::select! {
            result = self.follow() => result,
            // If the sender is gone, this branch is disabled.
            Ok(_) = requested.wait_for(|number| *number != delivered) => Err(Stop::Refresh),
        }
    }

    /// Whether the kind is watched only to maintain the objects that Weir generates.
    fn only_generated(&self) -> bool {
        self.resource.plural == "endpoints"
    }

    /// The query parameter that narrows lists and watches, if any.
    fn selector(&self) -> String {
        if self.only_generated() {
            format!("&labelSelector={}", escape(crds::keys::OWNER_UID_LABEL))
        } else {
            String::new()
        }
    }

    fn recovered(&mut self) {
        self.failures = 0;
        if let Some(since) = self.failing_since.take() {
            self.statuses.with(self.resource.kind, |status| status.problem = None);
            debug!(kind = self.resource.kind.plural(), after = ?since.elapsed(), "watch recovered");
            if !self.statuses.any_failing() {
                info!(after = ?since.elapsed(), "all watches recovered");
            }
        }
    }

    /// Records a failure and returns the backoff.
    async fn failed(&mut self, error: ApiError) -> Result<Duration, Closed> {
        let kind = self.resource.kind;
        if error.is_expired() {
            debug!(kind = kind.plural(), %error, "resource version expired; relisting");
            self.version = None;
            return Ok(BACKOFF.0);
        }
        let tolerated = error.code().is_some_and(|code| self.resource.means_absent(code));
        if tolerated && !error.is_not_found() && kind.holds_state() {
            self.forbidden().await?;
        } else if tolerated {
            let discovered = self.resource.discovery().is_some();
            self.missed = self.missed.saturating_add(1);
            if !self.objects.is_empty() && self.missed < DISCOVERY_MISSES {
                self.version = None;
                return Ok(DISCOVERY_PAUSE);
            }
            let pause = if discovered { DISCOVERY_PAUSE } else { ABSENT_PAUSE };
            return self.absent(&error).await.map(|()| pause);
        }
        self.failures += 1;
        // A relist would add load to a server that is throttling.
        if self.failures >= WATCH_ATTEMPTS && error.code() != Some(429) {
            self.version = None;
        }
        let remedy = match error.code() {
            Some(404) => "; apply the CRDs in deploy/",
            Some(401 | 403) => GRANT,
            _ => "",
        };
        let problem = format!("{error}{remedy}");
        if self.failing_since.is_none() {
            self.failing_since = Some(Instant::now());
            // An outage fails all watches, so only the first warns. A 4xx error is specific to its kind.
            if error.code().is_some_and(|code| code < 500) || !self.statuses.any_failing() {
                warn!(kind = kind.plural(), problem, "watch failed; retrying");
            } else {
                debug!(kind = kind.plural(), problem, "watch failed too");
            }
        } else {
            debug!(kind = kind.plural(), problem, failures = self.failures, "watch failed again");
        }
        self.statuses.with(kind, |status| {
            status.failures += 1;
            status.problem = Some(problem);
        });
        let pause = BACKOFF.0.saturating_mul(1 << (self.failures - 1).min(8)).min(BACKOFF.1);
        // Jitter, so that watches do not all retry at once.
        Ok(pause.mul_f64(rand::random_range(0.5..1.0)))
    }

    /// Lets the controller start without a kind that stays forbidden. The list is retried like any that fails.
    async fn forbidden(&mut self) -> Result<(), Closed> {
        let kind = self.resource.kind;
        self.announced_absent = false;
        if !self.announced_forbidden
            && self.failing_since.is_some_and(|since| since.elapsed() >= FORBIDDEN_GRACE)
        {
            self.announced_forbidden = true;
            warn!(kind = kind.plural(), "listing this kind is forbidden; its rows stay as they are");
            self.send(Input::Unreadable(kind)).await?;
            self.statuses.with(kind, |status| status.loaded = true);
        }
        Ok(())
    }

    /// Handles an optional kind that is not installed or is forbidden and has no rows. A role for an older
    /// Kube-OVN covers fewer kinds, and the API server returns 403 before it would return 404.
    async fn absent(&mut self, error: &ApiError) -> Result<(), Closed> {
        let kind = self.resource.kind;
        let forbidden = !error.is_not_found();
        if !self.announced_absent {
            self.announced_absent = true;
            if forbidden && self.only_generated() {
                warn!(kind = kind.plural(), %error, "listing this kind is forbidden; its objects are not generated");
            } else if forbidden {
                warn!(kind = kind.plural(), %error, "listing this kind is forbidden; its objects get no conditions");
            } else if self.resource.discovery().is_some() {
                debug!(kind = kind.plural(), "KubeVirt is not installed; will check again");
            } else {
                info!(kind = kind.plural(), "kind is not installed; will check again");
            }
            self.version = None;
            // Removing a kind deletes its objects. Losing permission does not.
            if !forbidden {
                self.objects.clear();
                self.checksum = 0;
            }
            // An empty list would start writes that cannot succeed.
            if !self.only_generated() {
                self.send(Input::Listed(kind, self.objects.values().cloned().collect())).await?;
            }
            self.publish_content();
        }
        self.statuses.with(kind, |status| {
            status.loaded = true;
            status.absent = true;
            status.problem = forbidden.then(|| format!("{error}{GRANT}"));
            status.proof = Some(Instant::now());
        });
        Ok(())
    }

    /// Checks that the kind is installed, for kinds that use discovery.
    async fn discover(&self) -> Result<(), ApiError> {
        let Some(group) = self.resource.discovery() else { return Ok(()) };
        let body = match self.api.get(group, LIST_TIMEOUT).await {
            // If discovery is forbidden, the list request decides.
            Err(error) if error.code() == Some(403) => return Ok(()),
            answer => answer?,
        };
        let known: Discovery =
            serde_json::from_slice(&body).map_err(|error| ApiError::Decode(error.to_string()))?;
        if known.resources.iter().any(|resource| resource.name == self.resource.plural) {
            return Ok(());
        }
        Err(ApiError::from_answer(404, b""))
    }

    /// Waits until the core's queue has room for an object of this many bytes.
    async fn wait_for_room(&self, bytes: usize) -> Result<(), Closed> {
        if bytes < LARGE_OBJECT {
            return Ok(());
        }
        let free = self.inputs.max_capacity().saturating_sub(SHORT_QUEUE);
        self.inputs.reserve_many(free).await.map(drop).map_err(|_| Closed)
    }

    async fn send(&self, input: Input) -> Result<(), Closed> {
        self.inputs.send(Delivery { at: Instant::now(), input }).await.map_err(|_| Closed)
    }

    /// A kind is missing only if the cluster serves none of its versions.
    async fn list_any_version(&mut self) -> Result<(), Stop> {
        match (self.list().await, self.resource.other_version()) {
            (Err(Stop::Failed(error)), Some(other)) if error.is_not_found() => {
                self.resource = other;
                self.list().await
            }
            (result, _) => result,
        }
    }

    /// Lists all pages. Only a complete list is sent on, since it implies deletions.
    async fn list(&mut self) -> Result<(), Stop> {
        let kind = self.resource.kind;
        let requested = *self.requested.borrow();
        self.discover().await?;
        let mut objects: HashMap<Key, Object> = HashMap::new();
        let mut next: Option<String> = None;
        let mut count = PAGE;
        let version = loop {
            let mut path = format!("{}?limit={count}{}", self.resource.collection(), self.selector());
            if let Some(token) = &next {
                path.push_str("&continue=");
                path.push_str(&escape(token));
            }
            let limit = if count > 1 { PAGE_BYTES } else { usize::MAX };
            let Some(body) = self.api.get_page(&path, limit, LIST_TIMEOUT).await? else {
                count = count.div_ceil(4);
                continue;
            };
            if body.len() < PAGE_BYTES / 4 {
                count = PAGE.min(count * 2);
            }
            self.statuses.with(kind, |status| status.proof = Some(Instant::now()));
            let page: Page<'_> =
                serde_json::from_slice(&body).map_err(|error| ApiError::Decode(error.to_string()))?;
            for item in page.items.unwrap_or_default() {
                match self.decoder.decode(item.get()) {
                    Ok(object) => {
                        objects.insert(key(&object), object);
                    }
                    Err(bad) => {
                        self.skip(&bad);
                        // Keep the last good version, so that the object does not look deleted.
                        if let Ok(meta) = self.decoder.metadata(item.get()) {
                            let key = (meta.namespace, meta.name);
                            if let Some(known) = self.objects.get(&key) {
                                objects.insert(key, known.clone());
                            }
                        }
                    }
                }
            }
            match page.metadata.r#continue.filter(|token| !token.is_empty()) {
                Some(token) => next = Some(token),
                None => break page.metadata.resource_version,
            }
        };
        self.checksum = objects.values().map(|o| fingerprint(o.meta())).fold(0, u64::wrapping_add);
        self.objects = objects;
        self.version = Some(version.clone());
        (self.announced_absent, self.missed) = (false, 0);
        let listed = self.objects.values().cloned().collect();
        self.send(Input::Listed(kind, listed)).await?;
        if requested != self.delivered {
            self.delivered = requested;
            self.send(Input::Fresh(kind, requested)).await?;
        }
        self.statuses.with(kind, |status| {
            status.loaded = true;
            status.absent = false;
            status.problem = None;
            status.lists += 1;
            status.version = version;
        });
        self.publish_content();
        Ok(())
    }

    fn publish_content(&self) {
        self.statuses.with(self.resource.kind, |status| {
            status.objects = self.objects.len();
            status.checksum = self.checksum;
        });
    }

    fn skip(&self, bad: &BadObject) {
        let kind = self.resource.kind;
        warn!(
            kind = kind.plural(),
            object = bad.object,
            problem = bad.problem,
            "skipping an object that cannot be decoded"
        );
        self.statuses.with(kind, |status| status.bad += 1);
    }
}

/// The input channel is closed.
struct Closed;

impl From<Closed> for Stop {
    fn from(_: Closed) -> Self {
        Self::Closed
    }
}

fn key(object: &Object) -> Key {
    let meta = object.meta();
    (meta.namespace.clone(), meta.name.clone())
}
