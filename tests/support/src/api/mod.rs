//! An in-memory Kubernetes API server with resource versions, paging, watch windows, bookmarks, merge patches,
//! preconditions, finalizers and fault injection. Lists and watches ignore namespaces and selectors.
//!
//! Use it as an in-process service, which works with paused time, or on a TCP listener to test a binary.

mod faults;
mod http;
mod objects;
mod review;
mod store;
mod target;
mod watch;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::broadcast;

pub use faults::Faults;
use store::Store;

/// A handle to a server. Clones share its state.
#[derive(Clone)]
pub struct FakeApi {
    state: Arc<Mutex<State>>,
    wake: broadcast::Sender<()>,
}

#[derive(Default)]
struct State {
    store: Store,
    /// See [`FakeApi::lenient`].
    lenient: bool,
    installed: BTreeSet<String>,
    faults: Faults,
    /// Plurals whose lists and watches are blocked.
    held: BTreeSet<String>,
    /// By plural: the status to fail lists and watches with, and how many more to fail.
    refusals: BTreeMap<String, (u16, usize)>,
    /// The version at each call of [`FakeApi::hang_up`].
    hang_ups: Vec<u64>,
    requests: Vec<String>,
    /// The query of each list and watch, by plural.
    queries: BTreeMap<String, Vec<String>>,
}

impl FakeApi {
    /// A server that has only these collections, such as `/api/v1/pods`.
    pub fn new(collections: impl IntoIterator<Item = String>) -> Self {
        let store = Store { version: 100, ..Store::default() };
        Self::from_state(State { store, installed: collections.into_iter().collect(), ..State::default() })
    }

    /// A server that has every `v1` collection and no discovery. Lists have one page, watches do not time out, and
    /// clients' patches merge conditions by type.
    pub fn lenient() -> Self {
        Self::from_state(State { lenient: true, ..State::default() })
    }

    fn from_state(state: State) -> Self {
        Self { state: Arc::new(Mutex::new(state)), wake: broadcast::Sender::new(16) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Changes the state and wakes everything that waits for a change.
    fn with<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state());
        let _ = self.wake.send(());
        result
    }

    /// Waits until a condition holds, checking it whenever the server changes.
    pub async fn wait_for(&self, condition: impl Fn() -> bool) {
        let mut wake = self.wake.subscribe();
        while !condition() {
            let _ = wake.recv().await;
        }
    }

    /// Stops serving a collection.
    pub fn uninstall(&self, collection: &str) {
        self.with(|state| state.installed.remove(collection));
    }

    /// Serves a collection.
    pub fn install(&self, collection: &str) {
        self.with(|state| state.installed.insert(collection.to_owned()));
    }

    /// `METHOD path` of every request so far, without watches' queries.
    pub fn requests(&self) -> Vec<String> {
        self.state().requests.clone()
    }

    /// Clears [`Self::requests`].
    pub fn forget_requests(&self) {
        self.state().requests.clear();
    }

    /// Write requests, except for the Lease.
    pub fn writes(&self) -> Vec<String> {
        let lease = |request: &&String| !request.starts_with("GET") && !request.contains("/leases");
        self.requests().iter().filter(lease).cloned().collect()
    }

    /// The queries of a kind's lists and watches.
    pub fn queries(&self, plural: &str) -> Vec<String> {
        self.state().queries.get(plural).cloned().unwrap_or_default()
    }
}
