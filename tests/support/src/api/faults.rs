//! Fault injection.

use super::FakeApi;

/// Faults of the whole server.
#[derive(Clone, Default)]
pub struct Faults {
    /// Requests hang, and open watches neither send nor end.
    pub mute: bool,
    /// Every request is refused with this status.
    pub refuse: Option<u16>,
    /// Watches send a few bytes at a time.
    pub chop: bool,
    /// The next request for a further page of a list finds its token expired.
    pub expire_page: bool,
    /// Requests whose path contains this are refused with 403.
    pub forbid: Option<String>,
}

impl FakeApi {
    /// Replaces the active faults.
    pub fn faults(&self, faults: Faults) {
        self.with(|state| state.faults = faults);
    }

    /// Discards the event history, so that open watches must relist.
    pub fn compact(&self) {
        self.with(|state| {
            state.store.compacted = state.store.bump();
            state.store.log.clear();
        });
    }

    /// Fails the next lists and watches of a kind with that status.
    pub fn refuse(&self, plural: &str, code: u16, times: usize) {
        self.state().refusals.insert(plural.to_owned(), (code, times));
    }

    /// How many more requests will fail.
    pub fn refusals_left(&self, plural: &str) -> usize {
        self.state().refusals.get(plural).map_or(0, |(_, times)| *times)
    }

    /// Ends all watches, as a real server does periodically and on restart.
    pub fn hang_up(&self) {
        self.with(|state| state.hang_ups.push(state.store.version));
    }

    /// Blocks new lists and watches of a kind until [`Self::release`].
    pub fn hold(&self, plural: &str) {
        self.with(|state| state.held.insert(plural.to_owned()));
    }

    /// Unblocks lists and watches of a kind.
    pub fn release(&self, plural: &str) {
        self.with(|state| state.held.remove(plural));
    }
}
