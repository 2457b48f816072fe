//! Requests: transactions, and the calls of the protocol itself.

use std::time::Duration;

use tokio::time::Instant;

use super::{Pending, Phase, Protocol, Waiting};
use crate::error::{OperationResult, TransactError};
use crate::op::Operation;
use crate::session::Event;
use crate::session::command::{Request, Requester};
use crate::session::wire;

impl Protocol<'_> {
    pub(super) fn register(&mut self, what: Pending, method: &'static str, deadline: Option<Instant>) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.next_deadline = self.next_deadline.into_iter().chain(deadline).min();
        self.waiting.insert(id, Waiting { what, method, deadline });
        id
    }

    pub(super) fn call(
        &mut self,
        now: Instant,
        what: Pending,
        method: &'static str,
        params: serde_json::Value,
    ) {
        let id = self.register(what, method, Some(now + self.options.request_timeout));
        wire::write_request(&mut self.out, id, method, params);
    }

    /// Sends a transaction. Only when synced.
    pub(in crate::session) fn transact(&mut self, now: Instant, mut request: Request) {
        let operations = std::mem::take(&mut request.operations);
        let longest_wait = operations.iter().map(wait_of).max().unwrap_or_default();
        let selects = if operations.iter().any(|o| matches!(o, Operation::Select { .. })) {
            operations.iter().map(|o| o.table().cloned()).collect()
        } else {
            Vec::new()
        };
        let id = self.next_id;
        let before = self.out.len();
        wire::write_transact(&mut self.out, id, &self.options.database, &operations);
        let bytes = (self.out.len() - before) as u64;
        self.bytes_in_flight += bytes;
        let count = operations.len();
        let deadline = now + self.options.request_timeout.max(self.patience) + longest_wait;
        self.register(Pending::Transact { request, selects, count, bytes }, "transact", Some(deadline));
    }

    pub(super) fn answer(&mut self, request: Request, result: Result<Vec<OperationResult>, TransactError>) {
        match request.requester {
            Requester::Call(sender) => {
                // Whoever asked may have gone away.
                drop(sender.send(result));
            }
            Requester::Tag(tag) => {
                let event = Event::Reply { tag, result };
                if self.phase == Phase::Synced {
                    self.events.push_reply(event, request.slot);
                } else {
                    self.held.push((event, request.slot));
                }
            }
        }
    }
}

/// How long an operation may block by itself.
fn wait_of(operation: &Operation) -> Duration {
    match operation {
        Operation::Wait { timeout, .. } => timeout.map_or(Duration::from_secs(3600), Duration::from_millis),
        _ => Duration::ZERO,
    }
}
