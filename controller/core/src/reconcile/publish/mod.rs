//! The publish stage: writes facts to Kubernetes objects, each only after its rows are committed.
//!
//! It takes units' facts and commit states, changed objects, replies and time. It produces creates, deletes,
//! events, and merge patches of only the fields that Weir manages. It is level-triggered: an object is
//! compared with its facts when either changes. At most one write per object is in flight, the total is
//! bounded, and each write uses the latest facts. An acknowledged write is remembered until the watch
//! delivers it, so nothing is sent twice.

mod events;
mod expectations;
mod json;
mod plan;
mod recent;
mod sync;
mod verify;
mod writes;

use std::cell::RefCell;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use crate::model::compiled::{EventFact, Facts, Gate, Kind, ObjectRef};
use crate::model::io::{KubeWrite, Output};
use crate::model::projected::UnitKey;
use crate::reconcile::engine::{Engine, SchemaFacts, Statement};
use crate::world::{UnitEvent, World};

use events::failure_event;
use expectations::Expectation;
use recent::Recent;
use writes::rfc3339;

/// Writes in flight at most.
const IN_FLIGHT: usize = 64;
/// With more writes than this in flight, the API server limits the pod rate.
const BACKED_UP: usize = 4;
/// The maximum number of objects compared per call, so that a new leader of a large cluster can serve new
/// pods in between.
const SYNCS_PER_CALL: usize = 1000;
/// The queue class of objects that are checked only because of an election.
const BACKGROUND: u8 = 2;
/// How long to wait for the watch to deliver an acknowledged write.
const EXPECTATION_MS: u64 = 5_000;
/// The initial and maximum back-off after a failed write. A write rejected as invalid waits the maximum.
const BACK_OFF_MS: (u64, u64) = (250, 60_000);
/// Condition reason: the object's rows cannot be written.
const COMMIT_FAILED: &str = "CommitFailed";

/// Numbers since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Counters {
    /// Objects created.
    pub creates: u64,
    /// Patches sent.
    pub patches: u64,
    /// Deletions sent.
    pub deletes: u64,
    /// Writes that failed and are tried again.
    pub retries: u64,
    /// Writes that the API server rejected as invalid.
    pub invalid: u64,
    /// Events.
    pub events: u64,
}

#[derive(Default)]
struct State {
    in_flight: Option<u64>,
    /// Something changed since the write in flight was planned, or it is one of several.
    again: bool,
    expected: Option<(Expectation, u64)>,
    failures: u32,
    blocked_until: Option<u64>,
    /// A write to this UID found the object gone, so wait for the watch.
    gone: Option<String>,
    invalid: Option<String>,
}

struct InFlight {
    object: ObjectRef,
    write: KubeWrite,
}

/// Where publish looks facts and objects up.
pub(crate) struct Source<'a> {
    /// Objects.
    pub(crate) world: &'a World,
    /// Facts.
    pub(crate) engine: &'a Engine,
    /// The database schema, for recompiling.
    pub(crate) schema: &'a SchemaFacts,
}

impl Source<'_> {
    fn facts(&self, unit: &UnitKey) -> Arc<Facts> {
        Arc::new(self.engine.full(self.world, self.schema, unit))
    }
}

/// The stage.
#[derive(Default)]
pub(crate) struct Publish {
    active: bool,
    /// Sorted. Usually there is one unit, which needs no tree.
    pub(crate) units_of: BTreeMap<ObjectRef, Vec<UnitKey>>,
    /// Units with rows that are not in the database yet.
    open: BTreeSet<UnitKey>,
    /// Units with new Kubernetes facts that depend on rows whose commit state is not known yet.
    waiting: BTreeSet<UnitKey>,
    failing: BTreeMap<UnitKey, String>,
    /// Cached facts of units whose objects are being written. Others are recompiled on demand.
    recent: Recent,
    /// The facts compiled last. Invalid once any unit changes.
    last: RefCell<Option<(UnitKey, Arc<Facts>)>>,
    states: BTreeMap<ObjectRef, State>,
    dirty: BTreeMap<(u8, u64), ObjectRef>,
    places: BTreeMap<ObjectRef, (u8, u64)>,
    sequence: u64,
    flights: BTreeMap<u64, InFlight>,
    id: u64,
    due: BTreeSet<(u64, ObjectRef)>,
    /// Events that were neither emitted nor dropped yet.
    unsent_events: BTreeMap<ObjectRef, Vec<(UnitKey, EventFact)>>,
    outbox: Vec<EventFact>,
    /// Events to emit once their unit's rows are committed.
    pending_events: VecDeque<UnitEvent>,
    drift: BTreeSet<ObjectRef>,
    counters: Counters,
}

impl Publish {
    /// Enables or disables writing.
    pub(crate) fn set_active(&mut self, active: bool) {
        if self.active == active {
            return;
        }
        self.active = active;
        // A follower has all objects queued already.
        if active {
            return;
        }
        // Another leader may write now, so the expectations are invalid.
        self.flights.clear();
        self.pending_events.clear();
        self.states.clear();
        self.due.clear();
        // Sort by unit, so that each unit is compiled once for all its objects.
        let mut objects: Vec<_> =
            self.units_of.iter().map(|(object, units)| (units.first(), object)).collect();
        objects.sort();
        let objects: Vec<ObjectRef> = objects.into_iter().map(|(_, object)| object.clone()).collect();
        for object in objects {
            self.mark_as(object, BACKGROUND);
        }
    }

    /// Handles a change of a unit's Kubernetes facts.
    pub(crate) fn unit(&mut self, unit: &UnitKey, statement: &Statement) {
        let facts = &statement.facts;
        let before: BTreeSet<&ObjectRef> = statement.objects_before.iter().collect();
        let after: BTreeSet<&ObjectRef> = facts.kube.iter().map(|fact| &fact.object).collect();
        for object in before.difference(&after) {
            if let Some(units) = self.units_of.get_mut(*object) {
                units.retain(|other| other != unit);
                if units.is_empty() {
                    self.units_of.remove(*object);
                }
            }
        }
        for object in &after {
            let units = self.units_of.entry((*object).clone()).or_default();
            if let Err(at) = units.binary_search(unit) {
                units.reserve_exact(1);
                units.insert(at, unit.clone());
            }
        }
        // A leader does not queue objects whose facts wait for rows. A follower queues all of them together, so
        // that the unit is compiled once for them.
        let due = facts.kube.iter().filter(|fact| fact.gate == Gate::Now || !self.active);
        let now: BTreeSet<&ObjectRef> = due.map(|fact| &fact.object).collect();
        for object in before.difference(&after).chain(&now) {
            self.mark((*object).clone());
        }
        self.waiting.insert(unit.clone());
        self.unit_events(unit, statement);
        // A follower does not need them.
        if after.is_empty() || !self.active {
            self.recent.remove(unit);
        } else {
            self.recent.offer(unit, facts);
        }
    }

    /// Whether all rows of a unit are in the database.
    pub(crate) fn set_committed(&mut self, unit: &UnitKey, committed: bool, engine: &Engine) {
        let changed = if committed { self.open.remove(unit) } else { self.open.insert(unit.clone()) };
        // A unit that waits for its rows is queued when they are committed.
        let stated = self.waiting.remove(unit);
        if committed && (changed || stated) {
            self.mark_unit(unit, engine);
        }
    }

    /// Sets or clears the error that keeps a unit's rows from being written.
    pub(crate) fn set_failing(
        &mut self,
        unit: &UnitKey,
        error: Option<&str>,
        engine: &Engine,
        world: &World,
    ) {
        if self.failing.get(unit).map(String::as_str) == error {
            return;
        }
        match error {
            Some(error) => {
                self.failing.insert(unit.clone(), error.to_owned());
                let secured = self.changes_port_security(unit);
                self.outbox.extend(failure_event(unit, error, secured, world));
            }
            None => {
                self.failing.remove(unit);
            }
        }
        self.mark_unit(unit, engine);
        if let Some(object) = unit.object() {
            self.mark(object);
        }
    }

    fn mark_unit(&mut self, unit: &UnitKey, engine: &Engine) {
        for object in engine.objects(unit) {
            self.mark(object.clone());
        }
    }

    /// Handles watch events for these objects.
    pub(crate) fn touched(&mut self, objects: BTreeSet<ObjectRef>) {
        // A follower has all objects queued already.
        if !self.active {
            return;
        }
        for object in objects {
            if self.units_of.contains_key(&object) || self.states.contains_key(&object) {
                self.mark(object);
            }
        }
    }

    /// Queues an object. Those on a pod's startup path come first.
    fn mark(&mut self, object: ObjectRef) {
        let class = u8::from(!matches!(object.kind, Kind::Pod | Kind::Ip));
        self.mark_as(object, class);
    }

    fn mark_as(&mut self, object: ObjectRef, class: u8) {
        // A follower checks nothing, and checks everything once elected.
        let class = if self.active { class } else { BACKGROUND };
        let place = (class, self.sequence + 1);
        match self.places.entry(object.clone()) {
            Entry::Occupied(queued) if queued.get().0 <= class => return,
            Entry::Occupied(mut queued) => {
                self.dirty.remove(&queued.insert(place));
            }
            Entry::Vacant(new) => {
                new.insert(place);
            }
        }

        self.sequence += 1;
        self.dirty.insert(place, object);
    }

    /// What to send now.
    pub(crate) fn outputs(&mut self, now_ms: u64, unix_s: i64, source: &Source<'_>) -> Vec<Output> {
        let mut outputs = Vec::new();
        self.last.take();
        if !self.active {
            return outputs;
        }
        while let Some((until, object)) = self.due.first().filter(|(until, _)| *until <= now_ms).cloned() {
            self.due.remove(&(until, object.clone()));
            if self.states.contains_key(&object) {
                self.mark(object);
            }
        }
        let mut now = None;
        let mut looks = 0;
        while self.flights.len() < IN_FLIGHT && looks < SYNCS_PER_CALL {
            looks += 1;
            let Some((place, object)) = self.dirty.pop_first() else { break };
            let indexed_place = self.places.remove(&object);
            assert_eq!(indexed_place, Some(place));
            let now = now.get_or_insert_with(|| rfc3339(unix_s));
            if let Some(write) = self.sync_object(now_ms, now, &object, source) {
                match &write {
                    KubeWrite::Create { .. } | KubeWrite::Apply { uid: None, .. } => {
                        self.counters.creates += 1
                    }
                    KubeWrite::Patch { .. } | KubeWrite::Apply { .. } => self.counters.patches += 1,
                    KubeWrite::Delete { .. } => self.counters.deletes += 1,
                }
                self.id += 1;
                self.states.entry(object.clone()).or_default().in_flight = Some(self.id);
                self.flights.insert(self.id, InFlight { object, write: write.clone() });
                outputs.push(Output::Kube { id: self.id, write });
            }
        }
        self.emit_committed();
        for event in std::mem::take(&mut self.outbox) {
            self.counters.events += 1;
            outputs.push(Output::Event(event));
        }
        outputs
    }

    /// When [`Publish::outputs`] should be called next. 0 means now.
    pub(crate) fn wake_at(&self) -> Option<u64> {
        let more = !self.dirty.is_empty() && self.flights.len() < IN_FLIGHT;
        let next = if more { Some(0) } else { self.due.first().map(|(until, _)| *until) };
        next.filter(|_| self.active)
    }

    pub(crate) fn backed_up(&self) -> bool {
        self.flights.len() > BACKED_UP
    }

    /// Numbers since the start.
    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    /// The number of queued objects, writes in flight, and objects whose write-once annotations differ.
    pub(crate) fn backlog(&self) -> (usize, usize, usize) {
        (self.dirty.len(), self.flights.len(), self.drift.len())
    }

    /// The units that have facts about an object.
    pub(crate) fn units_of(&self, object: &ObjectRef) -> impl Iterator<Item = &UnitKey> {
        self.units_of.get(object).into_iter().flatten()
    }

    /// Units whose rows can't be written, and why.
    pub(crate) fn failing(&self) -> &BTreeMap<UnitKey, String> {
        &self.failing
    }

    /// Objects whose write the API server rejected, with the error.
    pub(crate) fn refused(&self) -> impl Iterator<Item = (&ObjectRef, &String)> {
        self.states.iter().filter_map(|(object, state)| Some((object, state.invalid.as_ref()?)))
    }
}
