//! The state of each watch, for readiness, metrics and diagnostics.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::time::Instant;

use controller_core::model::compiled::Kind;

/// The state of one watch.
#[derive(Clone, Debug)]
pub struct WatchStatus {
    /// The kind was listed at least once, or is optional and absent.
    pub loaded: bool,
    /// The kind is not installed, or is forbidden (see `problem`).
    pub absent: bool,
    /// When the last page, event, bookmark or end of a window was received.
    pub proof: Option<Instant>,
    /// Number of cached objects.
    pub objects: usize,
    /// Order-independent sum of each object's [`controller_core::model::watched::fingerprint`].
    pub checksum: u64,
    /// The last resource version seen.
    pub version: String,
    /// Completed lists.
    pub lists: u64,
    /// Events received.
    pub events: u64,
    /// Objects that could not be decoded.
    pub bad: u64,
    /// Failed attempts to list or watch.
    pub failures: u64,
    /// Why the last attempt failed; `None` while the watch is healthy.
    pub problem: Option<String>,
}

impl WatchStatus {
    fn new() -> Self {
        Self {
            loaded: false,
            absent: false,
            proof: None,
            objects: 0,
            checksum: 0,
            version: String::new(),
            lists: 0,
            events: 0,
            bad: 0,
            failures: 0,
            problem: None,
        }
    }
}

/// Status of all watches. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Statuses {
    inner: Arc<Mutex<BTreeMap<Kind, WatchStatus>>>,
}

impl Statuses {
    pub(crate) fn with<T>(&self, kind: Kind, change: impl FnOnce(&mut WatchStatus) -> T) -> T {
        let mut all = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        change(all.entry(kind).or_insert_with(WatchStatus::new))
    }

    /// The state of every watch.
    pub fn all(&self) -> BTreeMap<Kind, WatchStatus> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether any watch is failing, other than for an absent kind.
    pub fn any_failing(&self) -> bool {
        let all = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        all.values().any(|status| status.problem.is_some() && !status.absent)
    }

    /// Kinds that are not loaded yet, with the reason if known.
    pub fn missing(&self) -> Vec<(Kind, String)> {
        let all = self.inner.lock().unwrap_or_else(PoisonError::into_inner);
        let missing = all.iter().filter(|(_, status)| !status.loaded);
        missing.map(|(kind, status)| (*kind, status.problem.clone().unwrap_or_default())).collect()
    }
}
