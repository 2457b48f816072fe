//! Reflectors: watches of the API server, published as snapshots.
//!
//! A relist replaces the snapshot, so missed deletions are delivered too. An object that fails to decode is logged,
//! counted and dropped together with its last good version. Updates that leave the projection unchanged wake no
//! subscriber.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use kube::Api;
use kube::runtime::watcher;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Subscriptions;
use super::projection::Projection;
use super::refusal::{self, Bounds, Refusals, Verdict};
use super::watched::{Watched, projecting};

/// A snapshot of one kind.
#[derive(Debug)]
pub struct Snapshot<T: Projection> {
    /// The objects.
    pub(crate) objects: Arc<BTreeMap<T::Key, Arc<T>>>,
    /// The first list is complete, or the kind does not exist. Only then does a missing object count as deleted.
    pub(crate) synced: bool,
    /// RBAC denies access to the kind. Nothing waits for it, and none of its objects count as deleted.
    pub(crate) denied: bool,
}

impl<T: Projection> Snapshot<T> {
    /// Whether the kind is synced or denied, so that waiting is pointless.
    pub(crate) fn settled(&self) -> bool {
        self.synced || self.denied
    }
}

impl<T: Projection> Clone for Snapshot<T> {
    fn clone(&self) -> Self {
        Self { objects: self.objects.clone(), synced: self.synced, denied: self.denied }
    }
}

impl<T: Projection> Default for Snapshot<T> {
    fn default() -> Self {
        Self { objects: Arc::default(), synced: false, denied: false }
    }
}

/// The status of a watch, for diagnostics.
#[derive(Clone, Debug, serde::Serialize)]
pub struct WatchStatus {
    /// Plural name of the kind.
    pub kind: &'static str,
    /// The first list is complete.
    pub(crate) synced: bool,
    /// Status with which the API server refuses the kind now (403, 404).
    pub refused: Option<u16>,
    /// Objects held.
    pub(crate) objects: usize,
    /// Hash over keys and content: equal on two daemons that see the same.
    pub(crate) checksum: String,
    /// Seconds since the last event or bookmark.
    pub(crate) age_seconds: Option<u64>,
    /// Objects that could not be decoded.
    pub(crate) undecodable: u64,
    /// Times the watch broke.
    pub(crate) breaks: u64,
}

/// The current objects of one kind, and a wake-up when they change.
#[derive(Debug)]
pub struct Reflector<T: Projection> {
    kind: &'static str,
    /// The daemon can run without this kind.
    optional: bool,
    /// The selector only saves work: without it the result is the same.
    selector_optional: bool,
    /// Applied to each object that the watch delivers, with `edit_argument`.
    edit: fn(&mut T, &str),
    edit_argument: String,
    bounds: Bounds,
    state: watch::Sender<Snapshot<T>>,
    meter: std::sync::Mutex<Meter>,
}

#[derive(Debug, Default)]
struct Meter {
    heard: Option<Instant>,
    undecodable: u64,
    breaks: u64,
    refused: Option<u16>,
}

/// A kind that has not been listed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Unknown {
    /// Plural name of the kind.
    pub kind: &'static str,
    /// Status with which the API server refuses it.
    pub refused: Option<u16>,
}

/// A watch, whatever its kind.
pub(super) trait AnyReflector {
    /// The kind, if it has not been listed yet.
    fn unknown(&self) -> Option<Unknown>;
    /// The kind, if access to it is forbidden.
    fn forbidden(&self) -> Option<&'static str>;
    /// The watch's status.
    fn status(&self) -> WatchStatus;
    /// Adds this kind to `objects`.
    fn add_to(&self, objects: Subscriptions) -> Subscriptions;
}

impl<T: Projection> AnyReflector for Reflector<T> {
    fn unknown(&self) -> Option<Unknown> {
        let settled = self.state.borrow().settled();
        (!settled).then(|| Unknown { kind: self.kind, refused: self.meter().refused })
    }

    fn forbidden(&self) -> Option<&'static str> {
        (self.meter().refused == Some(refusal::FORBIDDEN)).then_some(self.kind)
    }

    fn status(&self) -> WatchStatus {
        Self::status(self)
    }

    fn add_to(&self, objects: Subscriptions) -> Subscriptions {
        objects.and(self.subscribe())
    }
}

impl<T: Projection> Reflector<T> {
    /// An empty one, not synced.
    pub fn new(kind: &'static str) -> Self {
        Self {
            kind,
            optional: false,
            selector_optional: false,
            edit: |_, _| (),
            edit_argument: String::new(),
            bounds: Bounds::default(),
            state: watch::Sender::default(),
            meter: std::sync::Mutex::default(),
        }
    }

    /// Marks the kind as one the daemon can run without; see [`Refusals`].
    #[must_use]
    pub fn optional(mut self) -> Self {
        self.optional = true;
        self
    }

    /// If the API server rejects the selector, all objects of the kind are watched.
    #[must_use]
    pub(super) fn selector_optional(mut self) -> Self {
        self.selector_optional = true;
        self
    }

    /// Edits each object that the watch delivers.
    #[must_use]
    pub(super) fn edited(self, edit: fn(&mut T, &str), argument: &str) -> Self {
        Self { edit, edit_argument: argument.into(), ..self }
    }

    /// A snapshot.
    pub fn get(&self) -> Snapshot<T> {
        self.state.borrow().clone()
    }

    /// Whether the first list is complete.
    pub fn synced(&self) -> bool {
        self.state.borrow().synced
    }

    /// A receiver that wakes on every change.
    pub fn subscribe(&self) -> watch::Receiver<Snapshot<T>> {
        self.state.subscribe()
    }

    /// The number of subscribers.
    pub fn subscribers(&self) -> usize {
        self.state.receiver_count()
    }

    /// One object.
    pub fn object(&self, key: &T::Key) -> Option<Arc<T>> {
        self.state.borrow().objects.get(key).cloned()
    }

    /// Inserts or removes an object.
    pub fn put(&self, key: T::Key, object: Option<T>) {
        self.state.send_if_modified(|state| match object {
            Some(object) if state.objects.get(&key).is_some_and(|old| **old == object) => false,
            Some(object) => {
                Arc::make_mut(&mut state.objects).insert(key, Arc::new(object));
                true
            }
            None if state.objects.contains_key(&key) => {
                Arc::make_mut(&mut state.objects).remove(&key);
                true
            }
            None => false,
        });
    }

    /// Replaces everything: a complete list.
    pub fn replace(&self, objects: BTreeMap<T::Key, T>) {
        self.state.send_if_modified(|state| {
            let same = state.synced
                && state.objects.len() == objects.len()
                && state.objects.iter().zip(&objects).all(|((a, old), (b, new))| a == b && **old == *new);
            if !same {
                state.objects =
                    Arc::new(objects.into_iter().map(|(key, new)| (key, Arc::new(new))).collect());
                state.synced = true;
                state.denied = false;
            }
            !same
        });
    }

    /// Marks an unsynced kind as denied. Returns whether that is a change.
    fn deny(&self) -> bool {
        self.state.send_if_modified(|state| !state.synced && !std::mem::replace(&mut state.denied, true))
    }

    /// The watch's status.
    pub fn status(&self) -> WatchStatus {
        let state = self.get();
        let mut hash = DefaultHasher::new();
        for (key, object) in state.objects.iter() {
            key.hash(&mut hash);
            format!("{object:?}").hash(&mut hash);
        }
        let meter = self.meter();
        WatchStatus {
            kind: self.kind,
            synced: state.synced,
            refused: meter.refused,
            objects: state.objects.len(),
            checksum: format!("{:016x}", hash.finish()),
            age_seconds: meter.heard.map(|heard| heard.elapsed().as_secs()),
            undecodable: meter.undecodable,
            breaks: meter.breaks,
        }
    }

    fn meter(&self) -> std::sync::MutexGuard<'_, Meter> {
        self.meter.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn measure(&self, change: impl FnOnce(&mut Meter)) {
        change(&mut self.meter());
    }

    /// Follows one ConfigMap until cancelled.
    pub(super) async fn follow_config_map(
        &self,
        client: kube::Client,
        namespace: &str,
        name: &str,
        cancel: CancellationToken,
    ) {
        let api = Api::all_with(client, &super::cluster::resource("", "v1", "ConfigMap", "configmaps"));
        let fields = format!("metadata.name={name},metadata.namespace={namespace}");
        self.follow(api, watcher::Config::default().fields(&fields), cancel).await;
    }

    /// Follows the watch until cancelled.
    pub(super) async fn follow(&self, api: Api<Watched>, config: watcher::Config, cancel: CancellationToken) {
        // Jitter, so that nodes that started together do not renew their watches together.
        let mut config = config.timeout(rand::random_range(WATCH_SECONDS));
        let start = |config: &watcher::Config| watcher(api.clone(), config.clone());
        let mut stream = pin!(start(&config));
        let mut listing: Option<BTreeMap<T::Key, T>> = None;
        let mut pause = RETRY_MIN;
        let mut refusals = Refusals::new(self.bounds);
        // Log once per outage.
        let mut broken: Option<Instant> = None;
        loop {
            let event = tokio::select! {
                () = cancel.cancelled() => return,
                event = projecting::<T, _>(stream.next()) => event,
            };
            let error = match event {
                None => return,
                // Emitted before the list request is sent, so it does not show that the server is reachable.
                Some(Ok(watcher::Event::Init)) => {
                    listing = Some(BTreeMap::new());
                    continue;
                }
                Some(Ok(event)) => {
                    pause = RETRY_MIN;
                    refusals.over();
                    if let Some(since) = broken.take() {
                        let seconds = since.elapsed().as_secs_f32();
                        tracing::info!(kind = self.kind, seconds, "watch recovered");
                    }
                    self.measure(|meter| (meter.heard, meter.refused) = (Some(Instant::now()), None));
                    self.apply_event(event, &mut listing);
                    continue;
                }
                Some(Err(error)) => error,
            };
            let status = refusal::status(&error);
            if self.selector_optional
                && status == Some(refusal::BAD_REQUEST)
                && config.field_selector.take().or(config.label_selector.take()).is_some()
            {
                tracing::info!(kind = self.kind, error = %error, "the selector is not supported; watching all objects");
                stream.set(start(&config));
                continue;
            }
            let refused = refusal::code(&error);
            self.measure(|meter| (meter.breaks, meter.refused) = (meter.breaks + 1, refused));
            let verdict = match refused.filter(|_| self.optional) {
                Some(code) => refusals.classify(code, &self.state.borrow(), Instant::now()),
                None => Verdict::Retry,
            };
            let wait = match verdict {
                Verdict::Retry => {
                    if broken.is_none() {
                        // The outermost error does not say why a connection failed.
                        let error = anyhow::Error::from(error);
                        let cause = error.root_cause();
                        tracing::warn!(kind = self.kind, %error, %cause, "watch failed; retrying");
                    }
                    broken.get_or_insert_with(Instant::now);
                    let most = if status.is_some() { RETRY_REFUSED } else { RETRY_MAX };
                    let now = pause;
                    pause = (pause * 2).min(most);
                    now
                }
                Verdict::Denied => {
                    if self.deny() {
                        tracing::warn!(
                            kind = self.kind, error = %error,
                            "access to this kind is forbidden; keeping the node state that depends on it"
                        );
                    }
                    self.bounds.again
                }
                Verdict::Absent => {
                    let had = self.get();
                    if !had.synced || !had.objects.is_empty() {
                        let objects = had.objects.len();
                        tracing::warn!(kind = self.kind, error = %error, objects, "the API server does not serve this kind");
                    }
                    self.replace(BTreeMap::new());
                    // Restart with a list: a resumed watch would miss the existing objects once the kind appears.
                    stream.set(start(&config));
                    self.bounds.again
                }
            };
            tokio::select! {
                () = cancel.cancelled() => return,
                () = tokio::time::sleep(wait.mul_f64(rand::random_range(0.5..=1.0))) => {}
            }
        }
    }

    /// Applies a watch event.
    fn apply_event(&self, event: watcher::Event<Watched>, listing: &mut Option<BTreeMap<T::Key, T>>) {
        match event {
            watcher::Event::Init => *listing = Some(BTreeMap::new()),
            watcher::Event::InitApply(object) => {
                if let (Some((key, Some(fact))), Some(listing)) = (self.take(object), listing) {
                    listing.insert(key, fact);
                }
            }
            watcher::Event::InitDone => self.replace(listing.take().unwrap_or_default()),
            watcher::Event::Apply(object) => {
                if let Some((key, fact)) = self.take(object) {
                    self.put(key, fact);
                }
            }
            watcher::Event::Delete(object) => {
                if let Some(key) = object.key::<T>() {
                    self.put(key, None);
                }
            }
        }
    }

    fn take(&self, object: Watched) -> Option<(T::Key, Option<T>)> {
        let key = object.key::<T>();
        match (key, object.into_fact()) {
            (Some(key), Ok(mut fact)) => {
                (self.edit)(&mut fact, &self.edit_argument);
                Some((key, Some(fact)))
            }
            (key, Err(error)) => {
                self.measure(|meter| meter.undecodable += 1);
                tracing::warn!(kind = self.kind, object = ?key, error, "ignoring an object that failed to decode");
                key.map(|key| (key, None))
            }
            (None, Ok(_)) => None,
        }
    }
}

/// The initial retry delay, doubled up to [`RETRY_MAX`] and randomly shortened by up to half.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// The maximum delay when the server returns errors: it is up, and every node is retrying.
const RETRY_REFUSED: Duration = Duration::from_secs(10);
/// How long the server keeps one watch open. The client library allows less than 295.
const WATCH_SECONDS: std::ops::Range<u32> = 200..290;

#[cfg(test)]
#[path = "reflect_tests.rs"]
mod tests;
