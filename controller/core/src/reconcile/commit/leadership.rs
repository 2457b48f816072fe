//! Leadership in the commit stage: writing the epoch token, and stopping when another token replaces it.

use std::sync::Arc;

use ovsdb::{Row, TransactError, TransactErrorKind};

use super::epoch::{self, Epoch};
use super::{BackOff, Commit};
use crate::model::compiled::Table;

impl Commit {
    /// This controller was elected.
    pub(crate) fn elected(&mut self, token: Arc<str>) {
        self.fenced = false;
        self.token_refused = None;
        self.epoch = Epoch::Elected(token);
        self.resolve_epoch();
    }

    /// Leadership was lost. Transactions in flight are fenced.
    pub(crate) fn deposed(&mut self) {
        self.epoch = Epoch::Follower;
        for (_, flight) in std::mem::take(&mut self.flights) {
            self.finish_groups(&flight.groups);
        }
        self.isolate.clear();
    }

    /// Whether this controller's token is in the database.
    pub(crate) fn writing(&self) -> bool {
        matches!(self.epoch, Epoch::Held(_))
    }

    pub(super) fn global(&self) -> Option<&Arc<Row>> {
        self.index.replica()?.table(Table::NbGlobal.name())?.rows().next()
    }

    /// After a reload, checks whether the token was written before the connection was lost.
    pub(super) fn resolve_epoch(&mut self) {
        if let Epoch::Elected(token) = &self.epoch
            && self.connected
            && epoch::token(self.global()) == Some(token)
        {
            self.epoch = Epoch::Held(token.clone());
        }
        self.watch_epoch();
    }

    pub(super) fn watch_epoch(&mut self) {
        if let Epoch::Held(token) = &self.epoch
            && epoch::token(self.global()) != Some(token)
        {
            self.fence_off();
        }
    }

    pub(super) fn fence_off(&mut self) {
        self.fenced |= self.epoch != Epoch::Fenced;
        self.epoch = Epoch::Fenced;
    }

    /// Handles the reply to the token transaction. A rejected write is retried after a back-off.
    pub(super) fn epoch_reply(&mut self, now_ms: u64, error: Option<TransactError>) {
        let Epoch::Writing(_, token, replaced) = std::mem::take(&mut self.epoch) else { return };
        let now = epoch::token(self.global());
        match error {
            None => {
                self.epoch = Epoch::Held(token);
                self.token_refused = None;
            }
            // Another controller took over in the meantime. The Lease decides who leads.
            Some(e) if e.kind == TransactErrorKind::WaitTimedOut && now != replaced.as_deref() => {
                self.fence_off();
            }
            Some(e) => {
                self.connected &= e.kind != TransactErrorKind::Disconnected;
                self.epoch = Epoch::Elected(token);
                if e.kind != TransactErrorKind::Disconnected {
                    self.counters.failures += 1;
                    let before = self.token_refused.take().map_or(0, |back_off| back_off.failures);
                    self.token_refused = Some(BackOff::after(before + 1, now_ms, e.to_string()));
                }
            }
        }
    }
}
