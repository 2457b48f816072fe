//! The I/O-free state machine of one connection: bytes and time in, bytes and events out.
//!
//! It fetches the server's identity and schema ([`Phase::Greeting`]), loads the tables ([`Phase::Loading`])
//! and then applies updates ([`Phase::Synced`]). An inconsistent update leads back to loading, and a schema
//! change to the greeting. Any other error closes the connection.

mod follow;
mod load;
mod requests;
mod time;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::command::{Request, Slot};
use super::handshake::{self, ServerStatus};
use super::queue::Producer;
use super::wire::{self, Message, RpcError};
use super::{Event, Options};
use crate::endpoint::Endpoint;
use crate::error::{TransactError, TransactErrorKind};
use crate::notation::Interner;
use crate::replica::Replica;
use crate::schema::Schema;

/// Why a connection ends.
pub(super) type Failure = String;

/// What outlives a connection.
#[derive(Default)]
pub(super) struct Content {
    /// The last complete content.
    pub(super) replica: Option<Replica>,
    /// The transaction it is as of; zero if the server does not say.
    last_transaction: Option<String>,
    /// The last schema reported.
    schema: Option<Arc<Schema>>,
    interner: Interner,
    /// Consecutive initial loads that timed out.
    load_timeouts: u32,
    /// Monitors made so far, for unique ids.
    monitors: u64,
    pub(super) resyncs: u64,
    /// Loads of the whole content.
    pub(super) loads: u64,
    /// Loads of only what came since the last transaction.
    pub(super) resumes: u64,
}

/// The id that stands for no transaction.
const NO_TRANSACTION: &str = "00000000-0000-0000-0000-000000000000";
/// An initial load may take at most so many doublings of the request timeout.
const MAX_LOAD_DOUBLINGS: u32 = 4;
/// A silent server is given up after this time however big its database is.
const MAX_PATIENCE: Duration = Duration::from_secs(60);
/// A connection may need to load afresh at most once in this time.
const RESYNC_INTERVAL: Duration = Duration::from_secs(10);
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Greeting,
    Loading,
    Synced,
}

/// Kinds of monitors, the newest first; older servers lack the newer ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MonitorKind {
    /// `monitor_cond_since`: conditions, resumes.
    Since,
    /// `monitor_cond`: conditions.
    Conditional,
    /// `monitor` of RFC 7047.
    Plain,
}

impl MonitorKind {
    fn method(self) -> &'static str {
        match self {
            Self::Since => "monitor_cond_since",
            Self::Conditional => "monitor_cond",
            Self::Plain => "monitor",
        }
    }
    fn older(self) -> Option<Self> {
        match self {
            Self::Since => Some(Self::Conditional),
            Self::Conditional => Some(Self::Plain),
            Self::Plain => None,
        }
    }
}

/// What a reply answers.
enum Pending {
    Ignored,
    Echo,
    ServerMonitor,
    GetSchema,
    Load { monitor: u64, kind: MonitorKind },
    Transact { request: Request, selects: Vec<Option<Arc<str>>>, count: usize, bytes: u64 },
}

struct Waiting {
    what: Pending,
    method: &'static str,
    deadline: Option<Instant>,
}

/// One connection.
pub(super) struct Protocol<'a> {
    options: &'a Options,
    endpoint: Endpoint,
    content: &'a mut Content,
    events: &'a Producer,
    /// Bytes to send.
    pub(super) out: BytesMut,
    phase: Phase,
    next_id: u64,
    waiting: BTreeMap<u64, Waiting>,
    /// Bytes of the transactions in `waiting`.
    bytes_in_flight: u64,
    /// No deadline in `waiting` is earlier.
    next_deadline: Option<Instant>,
    last_activity: Instant,
    /// An echo was sent since the last activity.
    probing: bool,
    status: Option<ServerStatus>,
    status_known: bool,
    schema: Option<Arc<Schema>>,
    /// The newest kind of monitor that the server has, as far as is known.
    kind: MonitorKind,
    /// The number of the monitor that is followed or being loaded.
    monitor: u64,
    /// Its id as it was sent.
    monitor_text: String,
    /// The content being followed; not yet in `content` while loading.
    current: Option<Replica>,
    /// Replies that must come after the load under way.
    held: Vec<(Event, Slot)>,
    last_resync: Option<Instant>,
    load_began: Instant,
    /// Twice the time of the initial load.
    patience: Duration,
    /// Whether `Connected` was emitted.
    pub(super) announced: bool,
    /// Since when the connection is in sync, for back-off.
    pub(super) synced_at: Option<Instant>,
}

impl<'a> Protocol<'a> {
    pub(super) fn new(
        options: &'a Options,
        endpoint: Endpoint,
        content: &'a mut Content,
        events: &'a Producer,
        now: Instant,
    ) -> Self {
        let mut protocol = Self {
            options,
            endpoint,
            content,
            events,
            out: BytesMut::new(),
            phase: Phase::Greeting,
            next_id: 1,
            waiting: BTreeMap::new(),
            bytes_in_flight: 0,
            next_deadline: None,
            last_activity: now,
            probing: false,
            status: None,
            status_known: false,
            schema: None,
            kind: MonitorKind::Since,
            monitor: 0,
            monitor_text: String::new(),
            current: None,
            held: Vec::new(),
            last_resync: None,
            load_began: now,
            patience: Duration::ZERO,
            announced: false,
            synced_at: None,
        };
        protocol.call(now, Pending::Ignored, "set_db_change_aware", json!([true]));
        protocol.call(now, Pending::ServerMonitor, "monitor_cond", handshake::monitor_params());
        protocol.call(now, Pending::GetSchema, "get_schema", json!([options.database]));
        protocol
    }

    /// Whether transactions may be submitted.
    pub(super) fn is_synced(&self) -> bool {
        self.phase == Phase::Synced
    }

    /// Resyncs of this session so far.
    pub(super) fn resyncs(&self) -> u64 {
        self.content.resyncs
    }

    /// Full loads and resumes of this session so far.
    pub(super) fn loads(&self) -> (u64, u64) {
        (self.content.loads, self.content.resumes)
    }

    /// Where its events go.
    pub(super) fn events(&self) -> &'a Producer {
        self.events
    }

    /// Bytes came in.
    pub(super) fn activity(&mut self, now: Instant) {
        self.last_activity = now;
        self.probing = false;
    }

    /// A message came in.
    pub(super) fn message(&mut self, now: Instant, text: &[u8]) -> Result<(), Failure> {
        match wire::parse(text)? {
            Message::Request { id, method, params } => {
                // Servers send no other request.
                if method == "echo" {
                    wire::write_echo_reply(&mut self.out, id, params);
                }
                Ok(())
            }
            Message::Notification { method, params } => self.notification(now, &method, params),
            Message::Reply { id, result } => {
                let Some(waiting) = self.waiting.remove(&id) else {
                    return Err(format!("reply to the unknown request {id}"));
                };
                self.reply(now, waiting.what, result)
            }
        }
    }

    fn reply(
        &mut self,
        now: Instant,
        what: Pending,
        result: Result<Option<&RawValue>, RpcError>,
    ) -> Result<(), Failure> {
        match what {
            Pending::Ignored | Pending::Echo => Ok(()),
            Pending::Transact { request, selects, count, bytes } => {
                self.bytes_in_flight = self.bytes_in_flight.saturating_sub(bytes);
                let result = match result {
                    Ok(result) => wire::parse_results(result, count, &selects, self.schema.as_deref()),
                    Err(error) => Err(TransactError::from_wire(error.name(), None, error.details())),
                };
                self.answer(request, result);
                Ok(())
            }
            Pending::ServerMonitor => {
                self.status_known = true;
                // Servers before 2.9 have no `_Server`: then any that answers will do.
                if let Ok(Some(initial)) = result {
                    let mut status = ServerStatus::default();
                    status.update(initial.get())?;
                    self.status = Some(status);
                }
                self.greeted(now)
            }
            Pending::GetSchema => {
                let schema = match result {
                    Ok(Some(json)) => Schema::parse_str(json.get()).map_err(|e| e.to_string())?,
                    Ok(None) => return Err("no schema in the reply to get_schema".into()),
                    Err(error) => return Err(format!("get_schema: {} {}", error.name(), error.details())),
                };
                self.schema = Some(Arc::new(schema));
                self.greeted(now)
            }
            Pending::Load { monitor, kind } => self.load_answered(now, monitor, kind, result),
        }
    }

    /// The connection is gone: whatever is in flight has an unknown outcome.
    pub(super) fn close(mut self, reason: &str) {
        for (event, slot) in std::mem::take(&mut self.held) {
            self.events.push_reply(event, slot);
        }
        self.phase = Phase::Synced;
        for (_, waiting) in std::mem::take(&mut self.waiting) {
            if let Pending::Transact { request, .. } = waiting.what {
                let error = TransactError::new(TransactErrorKind::Disconnected, reason);
                self.answer(request, Err(error));
            }
        }
        if self.announced {
            self.events.push(Event::Disconnected { reason: reason.to_owned() });
        }
    }
}
