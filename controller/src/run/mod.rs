//! The event loop. One task owns the core, feeds it inputs and sends its outputs to the database session, the
//! [`Writer`] and the [`Recorder`].
//!
//! All ready inputs are handled one by one (a *batch*) before the loop waits again. The core does its own
//! coalescing while a transaction is in flight. Each source's order is preserved; between sources, only
//! leadership changes have priority.

mod changes;
mod diagnostics;
mod process;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use ovsdb::{EventStream, Session};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::kube::events::{Held, Recorder};
use crate::kube::leader_election::{Change, LeaderGuard};
use crate::kube::watch::{Delivery, Refresher};
use crate::kube::writer::Writer;
use crate::ovn::northbound::Translator;
use crate::questions::Question;
use crate::telemetry::metrics::{Metrics, Shared, Snapshot};
use changes::Changes;
use controller_core::model::io::{Input, KubeError, Output};
use controller_core::pipeline::Core;
pub use process::run;

/// Maximum duration of a batch, so that diagnostics and the heartbeat run under any load.
const BATCH: Duration = Duration::from_millis(50);
/// Each write comes back through a watch. Taking one of each in turn would never shorten a backlog, and the core would
/// repeat the writes that it has not seen.
const DELIVERIES_PER_REPLY: usize = 8;
/// Maximum interval between heartbeats.
const HEARTBEAT: Duration = Duration::from_secs(5);
/// Minimum interval between snapshots for metrics and probes, which are not free to compute.
const PUBLISH: Duration = Duration::from_millis(200);
/// How long shutdown waits for in-flight work.
const DRAIN: Duration = Duration::from_secs(3);

/// Why the loop ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Exit {
    /// Shutdown was requested and in-flight work is finished.
    Stopped,
    /// An input source ended unexpectedly.
    Broken(&'static str),
}

/// Where inputs come from.
struct Sources {
    /// Watches.
    watches: mpsc::Receiver<Delivery>,
    /// The database.
    database: EventStream,
    /// Leadership.
    leadership: mpsc::Receiver<Change>,
    /// Results of Kubernetes writes.
    replies: mpsc::UnboundedReceiver<(u64, Result<(), KubeError>)>,
    /// Unreachable gateway nodes.
    silent: mpsc::Receiver<controller_core::model::io::UnreachableNodes>,
    /// From the diagnostics, the admission webhook and the flows API.
    questions: mpsc::Receiver<Question>,
}

/// Where outputs go.
struct Sinks {
    /// The database.
    session: Session,
    /// Kubernetes writes.
    writer: Writer,
    /// Kubernetes events.
    recorder: Recorder,
    /// The permission to write.
    authority: LeaderGuard,
    /// Triggers relists.
    refresher: Refresher,
}

/// The task that owns the core.
struct Engine {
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
    /// Why the term ended, until the engine has stepped down.
    term_ended: Option<&'static str>,
    published: Option<Instant>,
    /// An input was handled since the last snapshot.
    unpublished: bool,
}

impl Engine {
    /// An engine around a core.
    fn new(core: Core, sinks: Sinks, shared: Shared, metrics: Arc<Metrics>, changes: Changes) -> Self {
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
            term_ended: None,
            published: None,
            unpublished: false,
        }
    }

    /// Runs as leader or follower until `stop`. Nothing is written after it returns.
    async fn run(mut self, mut sources: Sources, stop: CancellationToken) -> Exit {
        self.shared.set_loop_thread();
        let exit = loop {
            if let Some(reason) = self.term_ended.take() {
                self.step_down(reason);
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

    fn step_down(&mut self, reason: &str) {
        // The election and the database may both report the end of one term.
        if std::mem::take(&mut self.elected) {
            warn!(reason, "no longer the leader; standing by");
            self.sinks.writer.clear();
            self.sinks.authority.resign();
            self.handle(Input::Deposed);
            self.publish();
        }
    }

    /// Waits for one input, then handles all that are ready.
    async fn step(&mut self, sources: &mut Sources, stop: &CancellationToken) -> Option<Exit> {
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
            delivery = sources.watches.recv() => match delivery {
                Some(delivery) => self.watched(delivery),
                None => return Some(Exit::Broken("the watches ended")),
            },
            Some(question) = sources.questions.recv() => question(&self.core),
            () = tokio::time::sleep(timer) => {}
        }
        let began = Instant::now();
        while self.term_ended.is_none() && began.elapsed() < BATCH && self.take_ready(sources) {}
        self.tick();
        self.metrics.handled(began.elapsed());
        None
    }

    /// Time until the next snapshot may be published.
    fn publish_in(&self) -> Duration {
        self.published.map_or(Duration::ZERO, |at| PUBLISH.saturating_sub(at.elapsed()))
    }

    /// Handles a few ready inputs from each source. Returns `false` if there was none.
    fn take_ready(&mut self, sources: &mut Sources) -> bool {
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
        for delivery in std::iter::from_fn(|| sources.watches.try_recv().ok()).take(DELIVERIES_PER_REPLY) {
            self.watched(delivery);
            any = true;
        }
        if let Ok(question) = sources.questions.try_recv() {
            question(&self.core);
            any = true;
        }
        any
    }

    /// Stops reading watches and handles replies until nothing is in flight.
    async fn drain(&mut self, sources: &mut Sources) {
        info!(
            transactions = self.transactions.len(),
            writes = self.writes.len(),
            "stopping; waiting for in-flight work"
        );
        let deadline = Instant::now() + DRAIN;
        while (!self.transactions.is_empty() || !self.writes.is_empty()) && self.term_ended.is_none() {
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

    fn watched(&mut self, Delivery { at, input }: Delivery) {
        self.lag = at.elapsed();
        self.shared.observe(&input);
        self.handle(input);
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
            Change::Deposed(reason) => self.term_ended = Some(reason),
        }
    }

    fn reply(&mut self, id: u64, result: Result<(), KubeError>) {
        self.writes.remove(&id);
        self.handle(Input::KubeReply { id, result });
    }

    /// Sends a tick if the core's timer has expired.
    fn tick(&mut self) {
        if self.wake_at.is_some_and(|at| at <= self.now_ms()) {
            self.wake_at = None;
            self.handle(Input::Tick);
        }
    }

    fn handle(&mut self, input: Input) {
        self.unpublished = true;
        let unix_ms = jiff::Timestamp::now().as_millisecond();
        self.changes.input(unix_ms, &input);

        let outputs = self.core.handle(self.now_ms(), unix_s(), input);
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
                    self.term_ended = Some("leadership expired before a transaction");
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
                self.term_ended = Some("another leader is writing");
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
