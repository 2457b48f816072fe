//! The event loop. One task owns the core, feeds it inputs and sends its outputs to the database session, the
//! [`Writer`] and the [`Recorder`].
//!
//! All ready inputs are handled one by one (a *batch*) before the loop waits again. The core does its own
//! coalescing while a transaction is in flight. Each source's order is preserved; between sources, only
//! leadership changes have priority.

pub mod changes;
pub mod process;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ovsdb::{EventStream, Session};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::kube::events::{Held, Recorder};
use crate::kube::leader_election::{Change, LeaderGuard};
use crate::kube::watch::Received;
use crate::kube::watch::{Delivery, Refresher};
use crate::kube::writer::Writer;
use crate::ovn::northbound::Translator;
use crate::questions::Question;
use crate::telemetry::metrics::{Metrics, Shared, Snapshot};
use changes::Changes;
use controller_core::model::facts::ObjectRef;
use controller_core::model::io::{Input, KubeError, Output};
use controller_core::model::objects::Object;
use controller_core::model::update::Update;
use controller_core::pipeline::Core;

/// Maximum duration of a batch, so that diagnostics and the heartbeat run under any load.
const BATCH: Duration = Duration::from_millis(50);
/// Maximum interval between heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Minimum interval between snapshots for metrics and probes, which are not free to compute.
const PUBLISH: Duration = Duration::from_millis(200);
/// How long shutdown waits for in-flight work.
const DRAIN: Duration = Duration::from_secs(3);

/// A diagnostics request.
#[derive(Debug)]
pub enum Query {
    /// The core's state.
    Status(oneshot::Sender<Value>),
    /// The core's counters.
    Counters(oneshot::Sender<Value>),
    /// Pending database changes.
    Plan(oneshot::Sender<Value>),
    /// Compares incremental state with a full recompute.
    Verify(oneshot::Sender<Value>),
    /// The facts of an object.
    Explain(ObjectRef, oneshot::Sender<Value>),
    /// What applying these objects would do.
    Preview(Vec<Object>, oneshot::Sender<Value>),
}

/// Why the loop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Shutdown was requested and in-flight work is finished.
    Stopped,
    /// Leadership is lost, with the reason.
    Deposed(&'static str),
    /// The database rejected the epoch token: another leader is writing.
    Fenced,
    /// An input source ended unexpectedly.
    Broken(&'static str),
}

/// Where inputs come from.
pub struct Sources {
    /// Watches.
    pub watches: mpsc::Receiver<Delivery>,
    /// The database.
    pub database: EventStream,
    /// Leadership.
    pub leadership: mpsc::Receiver<Change>,
    /// Results of Kubernetes writes.
    pub replies: mpsc::UnboundedReceiver<(u64, Result<(), KubeError>)>,
    /// Unreachable gateway nodes.
    pub silent: mpsc::Receiver<controller_core::model::io::UnreachableNodes>,
    /// Diagnostics.
    pub queries: mpsc::Receiver<Query>,
}

/// Like [`Sources`], for either form of what the watches deliver.
struct Channels<D> {
    watches: mpsc::Receiver<D>,
    database: EventStream,
    leadership: mpsc::Receiver<Change>,
    replies: mpsc::UnboundedReceiver<(u64, Result<(), KubeError>)>,
    silent: mpsc::Receiver<controller_core::model::io::UnreachableNodes>,
    queries: mpsc::Receiver<Query>,
}

/// Where outputs go.
pub struct Sinks {
    /// The database.
    pub session: Session,
    /// Kubernetes writes.
    pub writer: Writer,
    /// Kubernetes events.
    pub recorder: Recorder,
    /// The permission to write.
    pub authority: LeaderGuard,
    /// Triggers relists.
    pub refresher: Refresher,
}

/// The task that owns the core.
pub struct Engine {
    core: Core,
    sinks: Sinks,
    translator: Translator,
    shared: Shared,
    metrics: Arc<Metrics>,
    changes: Changes,
    start: Instant,
    wake_at: Option<u64>,
    transactions: HashMap<u64, Instant>,
    writes: BTreeSet<u64>,
    events: Held,
    elected: bool,
    lag: Duration,
    exit: Option<Exit>,
    /// The loop outlives a term.
    stands_by: bool,
    /// Of the admission webhook and the flows API.
    questions: mpsc::Receiver<Question>,
    published: Option<Instant>,
    /// An input was handled since the last snapshot.
    unpublished: bool,
}

impl Engine {
    /// An engine around a core.
    pub fn new(core: Core, sinks: Sinks, shared: Shared, metrics: Arc<Metrics>, changes: Changes) -> Self {
        Self {
            core,
            sinks,
            translator: Translator::default(),
            shared,
            metrics,
            changes,
            start: Instant::now(),
            wake_at: None,
            transactions: HashMap::new(),
            writes: BTreeSet::new(),
            events: Held::default(),
            elected: false,
            lag: Duration::ZERO,
            exit: None,
            stands_by: false,
            questions: mpsc::channel(1).1,
            published: None,
            unpublished: false,
        }
    }

    /// Makes [`Self::run`] continue as a follower when leadership is lost.
    pub(crate) fn standing_by(self) -> Self {
        Self { stands_by: true, ..self }
    }

    pub(crate) fn answering(self, questions: mpsc::Receiver<Question>) -> Self {
        Self { questions, ..self }
    }

    /// Runs until leadership is lost, the database fences this process, or `stop`. Nothing is written after
    /// it returns.
    pub async fn run(self, sources: Sources, stop: CancellationToken) -> Exit {
        let Sources { watches, database, leadership, replies, silent, queries } = sources;
        self.drive(Channels { watches, database, leadership, replies, silent, queries }, stop).await
    }

    async fn drive(mut self, mut sources: Channels<impl Into<Received>>, stop: CancellationToken) -> Exit {
        self.shared.set_loop_thread();
        let exit = loop {
            match self.exit.take() {
                Some(Exit::Deposed(_) | Exit::Fenced) if self.stands_by => self.step_down(),
                Some(exit) => break exit,
                None => {}
            }
            if self.publish_in().is_zero() {
                self.publish();
            }
            if let Some(exit) = self.step(&mut sources, &stop).await {
                break exit;
            }
        };
        if exit == Exit::Stopped {
            self.drain(&mut sources).await;
        }
        // Notify the core and discard its outputs.
        self.sinks.authority.revoke();
        let now = self.now_ms();
        drop(self.core.handle(now, unix_s(), Input::Deposed));
        self.elected = false;
        self.publish();
        if exit == Exit::Stopped {
            self.sinks.writer.finish(Duration::from_millis(500)).await;
        } else {
            self.sinks.writer.abort();
        }
        exit
    }

    fn step_down(&mut self) {
        // The election and the database may both report the end of one term.
        if std::mem::take(&mut self.elected) {
            warn!("no longer the leader; standing by");
            self.sinks.writer.clear();
            self.sinks.authority.resign();
            self.handle(Input::Deposed);
            self.publish();
        }
    }

    /// Waits for one input, then handles all that are ready.
    async fn step(
        &mut self,
        sources: &mut Channels<impl Into<Received>>,
        stop: &CancellationToken,
    ) -> Option<Exit> {
        let timer = match self.wake_at {
            Some(at) => Duration::from_millis(at.saturating_sub(self.now_ms())),
            None => HEARTBEAT,
        };
        let timer = timer.min(if self.unpublished { self.publish_in() } else { HEARTBEAT });
        tokio::select! {
            biased;
            () = stop.cancelled() => return Some(Exit::Stopped),
            change = sources.leadership.recv() => match change {
                Some(change) => self.leadership(change),
                None => return Some(Exit::Broken("the election ended")),
            },
            event = sources.database.next() => match event {
                Some(event) => self.database(event),
                None => return Some(Exit::Broken("the database session ended")),
            },
            Some((id, result)) = sources.replies.recv() => self.reply(id, result),
            Some(silent) = sources.silent.recv() => self.handle(Input::Silent(silent)),
            Some(query) = sources.queries.recv() => self.query(query),
            delivery = sources.watches.recv() => match delivery {
                Some(delivery) => self.watched(delivery),
                None => return Some(Exit::Broken("the watches ended")),
            },
            Some(question) = self.questions.recv() => question(&self.core),
            () = tokio::time::sleep(timer) => {}
        }
        let began = Instant::now();
        while self.exit.is_none() && began.elapsed() < BATCH && self.take_ready(sources) {}
        self.tick();
        self.metrics.handled(began.elapsed());
        None
    }

    /// Time until the next snapshot may be published.
    fn publish_in(&self) -> Duration {
        self.published.map_or(Duration::ZERO, |at| PUBLISH.saturating_sub(at.elapsed()))
    }

    /// Handles at most one ready input from each source. Returns `false` if there was none.
    fn take_ready(&mut self, sources: &mut Channels<impl Into<Received>>) -> bool {
        let mut any = false;
        if let Ok(change) = sources.leadership.try_recv() {
            self.leadership(change);
            any = true;
        }
        if let Some(Some(event)) = futures::FutureExt::now_or_never(sources.database.next()) {
            self.database(event);
            any = true;
        }
        if let Ok((id, result)) = sources.replies.try_recv() {
            self.reply(id, result);
            any = true;
        }
        if let Ok(delivery) = sources.watches.try_recv() {
            self.watched(delivery);
            any = true;
        }
        if let Ok(question) = self.questions.try_recv() {
            question(&self.core);
            any = true;
        }
        any
    }

    /// Stops reading watches and handles replies until nothing is in flight.
    async fn drain(&mut self, sources: &mut Channels<impl Into<Received>>) {
        info!(
            transactions = self.transactions.len(),
            writes = self.writes.len(),
            "stopping; waiting for in-flight work"
        );
        let deadline = Instant::now() + DRAIN;
        while (!self.transactions.is_empty() || !self.writes.is_empty()) && self.exit.is_none() {
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => break,
                Some(change) = sources.leadership.recv() => self.leadership(change),
                event = sources.database.next() => match event {
                    Some(event) => self.database(event),
                    None => break,
                },
                Some((id, result)) = sources.replies.recv() => self.reply(id, result),
            }
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn watched(&mut self, delivery: impl Into<Received>) {
        let Received { at, update } = delivery.into();
        self.lag = at.elapsed();
        self.shared.observe_update(&update);
        self.changes.update(jiff::Timestamp::now().as_millisecond(), &update);
        self.update(update);
    }

    fn database(&mut self, event: ovsdb::Event) {
        if let Some(input) = self.translator.input(event, &self.shared) {
            if let Input::NbReply { tag, result } = &input
                && let Some(sent) = self.transactions.remove(tag)
            {
                let outcome = match result {
                    Ok(_) => "ok".to_owned(),
                    Err(error) => outcome_label(error),
                };
                self.metrics.transaction(sent.elapsed(), &outcome);
            }
            self.handle(input);
        }
    }

    fn leadership(&mut self, change: Change) {
        match change {
            Change::Elected(epoch) => {
                self.sinks.authority.set_epoch(epoch.clone());
                self.elected = true;
                self.handle(Input::Elected { epoch });
                self.publish();
            }
            Change::Deposed(reason) => self.exit = Some(Exit::Deposed(reason)),
        }
    }

    fn reply(&mut self, id: u64, result: Result<(), KubeError>) {
        self.writes.remove(&id);
        self.handle(Input::KubeReply { id, result });
    }

    fn query(&mut self, query: Query) {
        match query {
            Query::Status(answer) => {
                let checksums: Vec<Value> = self
                    .core
                    .checksums()
                    .into_iter()
                    .map(|(kind, (objects, checksum))| {
                        json!({ "kind": kind.plural(), "objects": objects, "checksum": format!("{checksum:016x}") })
                    })
                    .collect();
                let mut status = self.core.status();
                if let Value::Object(fields) = &mut status {
                    fields.insert("checksums".to_owned(), checksums.into());
                    fields.insert("ready".to_owned(), self.core.ready().into());
                    fields.insert("writing".to_owned(), self.core.leading().into());
                }
                let _ = answer.send(status);
            }
            Query::Counters(answer) => {
                let _ = answer.send(serde_json::to_value(self.core.counters()).unwrap_or_default());
            }
            Query::Plan(answer) => {
                let _ = answer.send(self.core.plan().into());
            }
            Query::Verify(answer) => {
                let began = Instant::now();
                let found = self.core.verify();
                if found.total > 0 {
                    error!(differences = found.total, first = ?found.first.first(), "verification failed");
                }
                let _ = answer.send(json!({
                    "verified": self.core.ready(),
                    "units": self.core.counters().units,
                    "seconds": began.elapsed().as_secs_f64(),
                    "differences": found.total,
                    "first": found.first,
                }));
            }
            Query::Preview(objects, answer) => {
                let fork = self.core.fork();
                tokio::task::spawn_blocking(move || {
                    answer.send(json!(fork.map(|fork| fork.preview(objects))))
                });
            }
            Query::Explain(object, answer) => {
                let _ = answer.send(self.core.explain(&object));
            }
        }
    }

    /// Sends a tick if the core's timer has expired.
    fn tick(&mut self) {
        if self.wake_at.is_some_and(|at| at <= self.now_ms()) {
            self.wake_at = None;
            self.handle(Input::Tick);
        }
    }

    fn handle(&mut self, input: Input) {
        self.changes.input(jiff::Timestamp::now().as_millisecond(), &input);
        self.update(input.into());
    }

    fn update(&mut self, update: Update) {
        self.unpublished = true;
        let unix_ms = jiff::Timestamp::now().as_millisecond();
        let outputs = self.core.update(self.now_ms(), unix_s(), update);
        for output in outputs {
            self.changes.output(unix_ms, &output);
            self.execute(output);
        }
        if self.writes.is_empty() {
            self.events.release(&self.sinks.recorder);
        }
    }

    fn execute(&mut self, output: Output) {
        match output {
            Output::Transact { tag, operations } => {
                if self.sinks.authority.valid() {
                    self.transactions.insert(tag, Instant::now());
                    self.sinks.session.submit(tag, operations);
                } else {
                    // A process that resumes after a pause must not write. The core would wait forever for
                    // this reply, even if the guard were renewed, so end the term.
                    self.exit = Some(Exit::Deposed("leadership expired before a transaction"));
                }
            }
            Output::Kube { id, write } => {
                self.writes.insert(id);
                self.sinks.writer.submit(id, write);
            }
            Output::Event(fact) => self.events.add(fact, &self.sinks.recorder),
            Output::WakeAt(at) => self.wake_at = Some(self.wake_at.map_or(at, |old| old.min(at))),
            Output::Refresh(kind, number) => self.sinks.refresher.ask(kind, number),
            Output::Fenced => {
                error!("the database rejected the epoch token: another leader is writing");
                self.sinks.authority.revoke();
                self.exit = Some(Exit::Fenced);
            }
        }
    }

    fn publish(&mut self) {
        self.published = Some(Instant::now());
        self.unpublished = false;
        self.shared.publish(Snapshot {
            counters: self.core.counters(),
            ready: self.core.ready(),
            leading: self.core.leading(),
            elected: self.elected,
            transactions_in_flight: self.transactions.len(),
            writes_in_flight: self.writes.len(),
            lag: self.lag,
            at: Some(Instant::now()),
        });
    }
}

fn unix_s() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// The kind of a transaction's failure as a label.
fn outcome_label(error: &ovsdb::TransactError) -> String {
    let text = format!("{:?}", error.kind);
    text.split(['(', ' ', '{']).next().unwrap_or("error").to_ascii_lowercase()
}
