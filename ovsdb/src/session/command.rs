//! Commands from session handles to the connection task.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::oneshot;

use crate::endpoint::Endpoint;
use crate::error::{OperationResult, TransactError, TransactErrorKind};
use crate::op::Operation;

/// Who waits for a transaction's outcome.
pub(super) enum Requester {
    Tag(u64),
    Call(oneshot::Sender<Result<Vec<OperationResult>, TransactError>>),
}

/// A transaction on its way to the connection task, and until it is answered.
pub(super) struct Request {
    pub(super) requester: Requester,
    pub(super) operations: Vec<Operation>,
    pub(super) slot: Slot,
}

/// A place among the requests that may be in flight.
#[derive(Debug)]
pub(super) struct Slot(Arc<AtomicUsize>);

impl Slot {
    /// Takes a place, if fewer than `most` are taken.
    pub(super) fn take(taken: &Arc<AtomicUsize>, most: usize) -> Option<Self> {
        let before = taken.fetch_add(1, Ordering::Relaxed);
        let slot = Self(taken.clone());
        (before < most).then_some(slot)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Something asked of the connection task.
pub(super) enum Command {
    Transact(Request),
    Endpoints(Vec<Endpoint>),
}

/// The outcome of a transaction that was never sent.
pub(super) fn not_connected() -> TransactError {
    TransactError::new(TransactErrorKind::Disconnected, "not connected to the database")
}
