//! The southbound session. The leader applies [`super::plan`], one transaction at a time.
//!
//! Pods only need the northbound database, so a southbound outage blocks nothing else.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ovsdb::{Event, Options, Replica, Session};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::addresses::{self, Blocked, ENCAP};
use super::{PRIVATE, Plan, Removal, RemovalBackoff, TABLE, plan};
use crate::flags::settings::Settings;
use crate::kube::events::Recorder;
use crate::kube::leader_election::LeaderGuard;
use crate::telemetry::metrics::{Metrics, Nodes, Shared};
use controller_core::model::compiled::{EventFact, Gate, Kind, ObjectRef};

/// Database name.
const DATABASE: &str = "OVN_Southbound";
/// Debounce time. Nodes often join in bulk, and each tag causes a full ovn-northd recompute.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// Interval between leadership checks while changes are pending.
const LEADER_CHECK: Duration = Duration::from_secs(1);

/// Session options; `None` if no southbound database is configured.
///
/// # Errors
/// If the endpoints are invalid.
pub fn options(settings: &Settings) -> Result<Option<Options>, String> {
    let Some(endpoints) = &settings.sb_endpoints else { return Ok(None) };
    let mut options = crate::ovn::session_options(settings, "--ovn-sb-addr", endpoints, DATABASE)?
        .table(TABLE, ["name", "hostname", "external_ids", "other_config"])
        .table(ENCAP, ["ip", "chassis_name"])
        .table(PRIVATE, ["name"]);
    options.tls = settings.sb_tls.clone();
    Ok(Some(options))
}

/// Dependencies of the session.
pub(crate) struct Parts {
    /// Nodes, `None` until they are listed.
    pub nodes: watch::Receiver<Option<Arc<Nodes>>>,
    /// The permission to write.
    pub authority: LeaderGuard,
    /// For events about nodes.
    pub(crate) recorder: Recorder,
    /// For the number of deleted chassis.
    pub metrics: Arc<Metrics>,
    /// For diagnostics.
    pub shared: Shared,
}

struct Reconciler {
    parts: Parts,
    replica: Option<Replica>,
    backoff: RemovalBackoff,
    in_flight: Option<Plan>,
    reported: BTreeSet<(Arc<str>, Arc<str>, Arc<str>)>,
    blocked: BTreeSet<Blocked>,
    tag: u64,
    start: Instant,
}

/// Runs until `stop`.
pub(crate) async fn run(options: Options, parts: Parts, stop: CancellationToken) {
    let (session, mut events) = Session::connect(options);
    let mut tunnels = parts.shared.tunnels.subscribe();
    let mut reconciler = Reconciler {
        parts,
        replica: None,
        backoff: RemovalBackoff::default(),
        in_flight: None,
        reported: BTreeSet::new(),
        blocked: BTreeSet::new(),
        tag: 0,
        start: Instant::now(),
    };
    let mut next_check: Option<Instant> = None;
    loop {
        let check = next_check.unwrap_or_else(|| Instant::now() + Duration::from_secs(3600));
        tokio::select! {
            () = stop.cancelled() => return,
            event = events.next() => {
                let Some(event) = event else { return };
                if reconciler.event(event) {
                    next_check.get_or_insert(Instant::now() + DEBOUNCE);
                }
            }
            changed = reconciler.parts.nodes.changed() => {
                if changed.is_err() {
                    return;
                }
                next_check.get_or_insert(Instant::now() + DEBOUNCE);
            }
            Ok(()) = tunnels.changed() => {
                next_check.get_or_insert(Instant::now() + DEBOUNCE);
            }
            () = tokio::time::sleep_until(check) => next_check = reconciler.reconcile(&session),
        }
    }
}

impl Reconciler {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Handles an event and returns whether to reconcile.
    fn event(&mut self, event: Event) -> bool {
        match event {
            Event::Connected { endpoint, .. } => {
                info!(%endpoint, "southbound database connected");
                self.parts.shared.set_southbound(|state| state.endpoint = Some(endpoint.to_string()));
                false
            }
            Event::Replaced { replica, .. } => {
                self.parts.shared.set_southbound(|state| (state.synced, state.last_error) = (true, None));
                self.in_flight = None;
                self.replica = Some(replica);
                true
            }
            Event::Updated { replica, .. } => {
                self.replica = Some(replica);
                true
            }
            Event::Reply { result, .. } => {
                if let Some(done) = self.in_flight.take() {
                    match result {
                        Ok(_) => self.report_removals(&done.removals),
                        Err(error) => warn!(%error, "failed to update chassis; retrying"),
                    }
                }
                true
            }
            Event::Disconnected { reason } => {
                warn!(reason, "southbound database connection lost");
                self.parts
                    .shared
                    .set_southbound(|state| (state.synced, state.last_error) = (false, Some(reason)));
                (self.in_flight, self.replica) = (None, None);
                false
            }
            Event::SchemaChanged { .. } => false,
            Event::Resync { reason } => {
                warn!(reason, "southbound database out of sync; reloading");
                self.replica = None;
                false
            }
        }
    }

    /// Plans changes and applies them if this process leads. Returns when to check again.
    fn reconcile(&mut self, session: &Session) -> Option<Instant> {
        if self.in_flight.is_some() {
            return None;
        }
        let replica = self.replica.as_ref()?;
        let nodes = self.parts.nodes.borrow_and_update().clone()?;
        let mut plan = plan(&nodes, replica);
        let blocked = addresses::blocked(&nodes, &self.parts.shared.tunnels.borrow(), replica);
        for it in blocked.iter().filter(|it| it.stale) {
            if plan.removals.iter().all(|removal| removal.chassis != it.chassis) {
                plan.removals.push(Removal {
                    chassis: it.chassis.clone(),
                    node: it.holder.as_str().into(),
                    successor: None,
                });
            }
        }
        let now = self.now_ms();
        let later = self.backoff.filter(now, &mut plan);
        let conflicts = plan.conflicts.iter().map(|c| format!("{} of {} and {}", c.0, c.1, c.2)).collect();
        self.parts.shared.set_southbound(|state| {
            state.chassis = replica.table(TABLE).map_or(0, ovsdb::Table::len);
            state.conflicts = conflicts;
        });
        if !self.parts.authority.valid() {
            let waiting = !plan.is_empty() || !plan.conflicts.is_empty() || !blocked.is_empty();
            return waiting.then(|| Instant::now() + LEADER_CHECK);
        }
        self.report_conflicts(&nodes, &plan);
        self.report_blocked(blocked);
        if plan.is_empty() {
            return later.map(|at| self.start + Duration::from_millis(at));
        }
        debug!(tags = plan.tags.len(), removals = plan.removals.len(), "updating chassis");
        self.backoff.removed(now, &plan.removals);
        self.tag += 1;
        session.submit(self.tag, plan.operations());
        self.in_flight = Some(plan);
        None
    }

    fn report_removals(&self, removals: &[Removal]) {
        for removal in removals {
            let Removal { chassis, node, successor } = removal;
            self.parts.metrics.chassis_removed();
            self.parts.shared.set_southbound(|state| state.removed += 1);
            match successor {
                None => info!(chassis, node = &**node, "deleted a stale chassis"),
                Some(own) => {
                    warn!(chassis, node = &**node, own = &**own, "deleted a duplicate chassis");
                    let message = format!(
                        "deleted chassis {chassis} because node {node} now uses chassis {own}; if it reappears, \
                         stop the ovn-controller that still runs with the old system-id"
                    );
                    self.emit_warning(node, "DuplicateChassis", message);
                }
            }
        }
    }

    fn report_conflicts(&mut self, nodes: &Nodes, plan: &Plan) {
        for conflict in plan.conflicts.difference(&self.reported) {
            let (chassis, owner, loser) = conflict;
            warn!(chassis = &**chassis, node = &**owner, other = &**loser, "two nodes use the same chassis");
            let message = format!(
                "chassis {chassis} is also used by node {owner}, so one of the two is unreachable; give \
                 this node a unique system-id (/etc/openvswitch/system-id.conf) and restart its \
                 ovn-controller"
            );
            if nodes.contains_key(loser) {
                self.emit_warning(loser, "ChassisConflict", message);
            }
        }
        self.reported.clone_from(&plan.conflicts);
    }

    fn report_blocked(&mut self, blocked: BTreeSet<Blocked>) {
        for Blocked { node, address, chassis, holder, stale } in blocked.difference(&self.blocked) {
            let (reason, sequel) = match stale {
                true => ("DuplicateChassis", "deleting that stale chassis".to_owned()),
                false => (
                    "ChassisConflict",
                    format!(
                        "change one address or, if that host is gone, run `weir sbctl chassis-del {chassis}`"
                    ),
                ),
            };
            let message =
                format!("the tunnel address {address} belongs to chassis {chassis} of {holder}; {sequel}");
            warn!(node = &**node, "{message}");
            self.emit_warning(node, reason, message);
        }
        self.blocked = blocked;
    }

    fn emit_warning(&self, node: &Arc<str>, reason: &str, message: String) {
        let nodes = self.parts.nodes.borrow();
        let uid = nodes.as_ref().and_then(|nodes| Some(nodes.get(node)?.uid.clone()));
        self.parts.recorder.record(EventFact {
            object: ObjectRef::cluster(Kind::Node, node.clone()),
            uid,
            warning: true,
            reason: reason.into(),
            message: message.into(),
            gate: Gate::Now,
        });
    }
}
