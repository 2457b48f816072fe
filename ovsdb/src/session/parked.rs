//! Transactions that wait for a connection, each with a deadline.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::Event;
use super::command::{Request, Requester, not_connected};
use super::queue::Producer;

/// Requests without a connection to serve them.
#[derive(Default)]
pub(super) struct Parked {
    /// With the end of their patience, the earliest first.
    transactions: VecDeque<(Instant, Request)>,
}

impl Parked {
    /// A transaction while there is no synced connection: calls wait for one, submits
    /// are answered at once, since their sender learns of connections by events.
    pub(super) fn transaction(&mut self, events: &Producer, patience: Duration, request: Request) {
        match request.requester {
            Requester::Call(_) => self.transactions.push_back((Instant::now() + patience, request)),
            Requester::Tag(tag) => {
                events.push_reply(Event::Reply { tag, result: Err(not_connected()) }, request.slot);
            }
        }
    }

    /// When the next patience ends.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.transactions.front().map(|(deadline, _)| *deadline)
    }

    /// Gives up what waited too long.
    pub(super) fn expire(&mut self, now: Instant) {
        while let Some((_, request)) = self.transactions.pop_front_if(|(deadline, _)| *deadline <= now) {
            if let Requester::Call(sender) = request.requester {
                // Whoever asked may have gone away.
                drop(sender.send(Err(not_connected())));
            }
        }
    }

    /// Everything that a connection may now serve.
    pub(super) fn take_transactions(&mut self) -> VecDeque<(Instant, Request)> {
        std::mem::take(&mut self.transactions)
    }

    /// Whether transactions wait.
    pub(super) fn has_transactions(&self) -> bool {
        !self.transactions.is_empty()
    }
}
