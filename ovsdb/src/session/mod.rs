//! Sessions: self-reconnecting connections to one database.
//!
//! [`Session::connect`] starts a task that connects to the first suitable endpoint, loads and monitors the
//! tables, exchanges probes, and moves to the next endpoint on any failure. The [`Session`] submits
//! transactions, and the [`EventStream`] delivers events with these guarantees:
//!
//! - A transaction's [`Event::Reply`] follows the updates that it caused.
//! - By [`Event::Disconnected`], every transaction in flight has a `Disconnected` reply; its outcome is
//!   unknown.
//! - A `Disconnected` reply is followed by an [`Event::Replaced`] once the session is in sync again, which
//!   shows the outcome. In a cluster, the commit may rarely come later still; see the crate documentation.
//! - Each [`Event::Connected`] is followed by one [`Event::Replaced`], with the changes since the previous
//!   replica.
//! - A slow consumer loses no state: queued updates collapse into [`Event::Resync`] and one
//!   [`Event::Replaced`].
//!
//! Each session has its own connection and monitor, and shares nothing with others.
//!
//! # Modules
//!
//! `driver` does the I/O, `protocol` is the state machine, and `queue` is the bounded event queue. `parked`
//! holds transactions that wait for a connection; `wanted` and `filter` describe what is monitored.

mod backoff;
mod command;
mod driver;
mod event;
mod filter;
mod handshake;
mod options;
mod parked;
mod protocol;
mod queue;
mod wanted;
mod wire;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use tokio::sync::{mpsc, oneshot, watch};

use self::command::{Command, Request, Requester, Slot};
use crate::endpoint::Endpoint;
use crate::error::{OperationResult, TransactError, TransactErrorKind};
use crate::op::Operation;

pub use event::{Event, SessionState};
pub use filter::{Filter, FilterError};
pub use options::Options;

/// Most transactions that may wait, be in flight, or be answered without their reply
/// having been taken; further ones are refused at once.
const MAX_REQUESTS: usize = 65_536;

/// Handle of a session; clones share it. The session ends when all are dropped.
#[derive(Clone)]
pub struct Session {
    commands: mpsc::UnboundedSender<Command>,
    waiting: Arc<AtomicUsize>,
    state: watch::Receiver<SessionState>,
    events: queue::Producer,
}

impl Session {
    /// Starts a session. Never fails: what goes wrong is reported by events and
    /// tried again.
    pub fn connect(options: Options) -> (Session, EventStream) {
        let (commands, incoming) = mpsc::unbounded_channel();
        let (producer, consumer) = queue::channel(options.max_queued_changes);
        let (state_sender, state) = watch::channel(SessionState::default());
        let session =
            Session { commands, waiting: Arc::new(AtomicUsize::new(0)), state, events: producer.clone() };
        let task = driver::Driver::new(options, incoming, producer, state_sender);
        tokio::spawn(task.run());
        (session, EventStream(consumer))
    }

    /// Sends a transaction without waiting; its outcome comes as
    /// [`Event::Reply`] with this tag. While there is no synced connection the
    /// outcome is `Disconnected` at once.
    pub fn submit(&self, tag: u64, operations: Vec<Operation>) {
        if let Err(error) = self.send(Requester::Tag(tag), operations) {
            self.events.push(Event::Reply { tag, result: Err(error) });
        }
    }

    /// Runs a transaction and waits for its outcome. While there is no synced
    /// connection it waits for one, at most the request timeout.
    ///
    /// # Errors
    /// Why it was not committed, or is not known to be.
    pub async fn transact(&self, operations: Vec<Operation>) -> Result<Vec<OperationResult>, TransactError> {
        let (sender, outcome) = oneshot::channel();
        self.send(Requester::Call(sender), operations)?;
        outcome.await.unwrap_or_else(|_| Err(ended()))
    }

    /// Uses other servers from now on. The connection in use goes on if its endpoint is
    /// still among them, else it is left at once; an empty list leaves every server.
    pub fn set_endpoints(&self, endpoints: Vec<Endpoint>) {
        let _ = self.commands.send(Command::Endpoints(endpoints));
    }

    /// Where the session stands.
    pub fn state(&self) -> SessionState {
        let mut state = self.state.borrow().clone();
        state.resyncs += self.events.overflows();
        state
    }

    /// Waits until the session is synced; `false` if it ended.
    pub async fn synced(&self) -> bool {
        self.state.clone().wait_for(|s| s.synced).await.is_ok()
    }

    fn send(&self, requester: Requester, operations: Vec<Operation>) -> Result<(), TransactError> {
        let Some(slot) = Slot::take(&self.waiting, MAX_REQUESTS) else {
            let kind = TransactErrorKind::ResourcesExhausted;
            return Err(TransactError::new(kind, "too many transactions in flight"));
        };
        self.commands.send(Command::Transact(Request { requester, operations, slot })).map_err(|_| ended())
    }
}

fn ended() -> TransactError {
    TransactError::new(TransactErrorKind::Disconnected, "session ended")
}

/// The events of a session, in order.
pub struct EventStream(queue::Consumer);

impl EventStream {
    /// The next event; `None` once the session has ended. Safe to cancel.
    pub async fn next(&mut self) -> Option<Event> {
        self.0.next().await
    }

    /// The next event if one is waiting.
    pub fn try_next(&mut self) -> Option<Event> {
        self.0.try_next()
    }
}
