//! The released form of the stage that writes to Kubernetes.

use std::collections::{BTreeMap, BTreeSet};

use super::Mirror;
use super::engine::{Engine, SchemaFacts, Statement};
use super::facts::ObjectRef;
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
}

impl Publish {
    /// Queues an event from the world. Only the leader emits them.
    pub fn tell(&mut self, event: PendingEvent) {
        self.own.tell(event);
    }

    /// Enables or disables writing.
    pub fn set_active(&mut self, active: bool) {
        self.own.set_active(active);
    }

    /// Handles a change of a unit's Kubernetes facts.
    pub fn unit(&mut self, unit: &UnitKey, statement: &Statement) {
        self.own.unit(unit, &statement.own());
    }

    /// Whether all rows of a unit are in the database.
    pub fn set_committed(&mut self, unit: &UnitKey, committed: bool, engine: &Engine) {
        self.own.set_committed(unit, committed, &engine.own);
    }

    /// Sets or clears the error that keeps a unit's rows from being written.
    pub fn set_failing(&mut self, unit: &UnitKey, error: Option<&str>, engine: &Engine, world: &World) {
        self.own.set_failing(unit, error, &engine.own, world);
    }

    /// Handles watch events for these objects.
    pub fn touched(&mut self, objects: BTreeSet<ObjectRef>) {
        self.own.touched(objects);
    }

    /// What to send now.
    pub fn outputs(&mut self, now_ms: u64, unix_s: i64, source: &Source<'_>) -> Vec<Output> {
        self.own.outputs(now_ms, unix_s, &source.own())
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
        self.own.units_of(object)
    }

    /// Units whose rows can't be written, and why.
    pub fn failing(&self) -> &BTreeMap<UnitKey, String> {
        self.own.failing()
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
        self.own.reply(now_ms, id, result);
    }
}
