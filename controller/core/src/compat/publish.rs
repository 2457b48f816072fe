//! The released form of the stage that writes to Kubernetes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use super::engine::{Engine, SchemaFacts, Statement};
use super::facts::ObjectRef;
use super::mirror::{Mirror, released};
use crate::model::io::{KubeError, Output};
use crate::model::verify::Differences;
use crate::model::view::UnitKey;
use crate::reconcile::publish as own;
pub use crate::reconcile::publish::Counters;
use crate::world::{PendingEvent, World};

/// Where publish looks facts and objects up.
pub struct Source<'a> {
    /// Objects.
    pub world: &'a World,
    /// Facts.
    pub engine: &'a Engine,
    /// The database schema, for recompiling.
    pub schema: &'a SchemaFacts,
}

impl Source<'_> {
    fn own(&self) -> own::Source<'_> {
        own::Source { world: self.world, engine: &self.engine.own, schema: self.schema }
    }
}

/// Plans the writes of annotations, statuses, objects and events.
#[derive(Default)]
pub struct Publish {
    own: own::Publish,
    borrowed: OnceLock<Borrowed>,
}

/// The released form of what callers borrow, computed on demand after a change.
struct Borrowed {
    units_of: BTreeMap<ObjectRef, Vec<UnitKey>>,
    failing: BTreeMap<UnitKey, String>,
}

impl Publish {
    /// Queues an event from the world. Only the leader emits them.
    pub fn tell(&mut self, event: PendingEvent) {
        self.own_mut().tell(event.own());
    }

    /// Enables or disables writing.
    pub fn set_active(&mut self, active: bool) {
        self.own_mut().set_active(active);
    }

    /// Handles a change of a unit's Kubernetes facts.
    pub fn unit(&mut self, unit: &UnitKey, statement: &Statement) {
        self.own_mut().unit(&unit.own(), &statement.own());
    }

    /// Whether all rows of a unit are in the database.
    pub fn set_committed(&mut self, unit: &UnitKey, committed: bool, engine: &Engine) {
        self.own_mut().set_committed(&unit.own(), committed, &engine.own);
    }

    /// Sets or clears the error that keeps a unit's rows from being written.
    pub fn set_failing(&mut self, unit: &UnitKey, error: Option<&str>, engine: &Engine, world: &World) {
        self.own_mut().set_failing(&unit.own(), error, &engine.own, world);
    }

    /// Handles watch events for these objects.
    pub fn touched(&mut self, objects: BTreeSet<ObjectRef>) {
        self.own_mut().touched(objects);
    }

    /// What to send now.
    pub fn outputs(&mut self, now_ms: u64, unix_s: i64, source: &Source<'_>) -> Vec<Output> {
        self.own_mut().outputs(now_ms, unix_s, &source.own())
    }

    /// When [`Publish::outputs`] should be called next. 0 means now.
    pub fn wake_at(&self) -> Option<u64> {
        self.own.wake_at()
    }

    /// Numbers since the start.
    pub fn counters(&self) -> &Counters {
        self.own.counters()
    }

    /// The number of queued objects, writes in flight, and objects whose write-once annotations differ.
    pub fn backlog(&self) -> (usize, usize, usize) {
        self.own.backlog()
    }

    /// The units that have facts about an object.
    pub fn units_of(&self, object: &ObjectRef) -> impl Iterator<Item = &UnitKey> {
        self.borrowed().units_of.get(object).into_iter().flatten()
    }

    /// Units whose rows can't be written, and why.
    pub fn failing(&self) -> &BTreeMap<UnitKey, String> {
        &self.borrowed().failing
    }

    /// Objects whose write the API server rejected, with the error.
    pub fn refused(&self) -> impl Iterator<Item = (&ObjectRef, &String)> {
        self.own.refused()
    }

    /// Checks every object that is neither queued nor waiting: it must need no write, and have no state
    /// unless it has facts.
    pub fn verify(&self, unix_s: i64, source: &Source<'_>, found: &mut Differences) {
        self.own.verify(unix_s, &source.own(), found);
    }

    /// A write was answered.
    pub fn reply(&mut self, now_ms: u64, id: u64, result: Result<(), KubeError>) {
        self.own_mut().reply(now_ms, id, result);
    }

    fn own_mut(&mut self) -> &mut own::Publish {
        self.borrowed.take();
        &mut self.own
    }

    fn borrowed(&self) -> &Borrowed {
        self.borrowed.get_or_init(|| {
            let units_of = self.own.units_of.iter().map(|(object, units)| (object.clone(), released(units)));
            let failing = self
                .own
                .failing()
                .iter()
                .filter_map(|(unit, error)| Some((UnitKey::released(unit)?, error.clone())));
            Borrowed { units_of: units_of.collect(), failing: failing.collect() }
        })
    }
}
