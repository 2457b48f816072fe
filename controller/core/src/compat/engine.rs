//! The released form of the stage that recompiles units when what they read changes.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use super::compile::{Compile, compiler};
use super::desired::Desired;
use super::facts::{Facts, ObjectRef};
use super::keys::{OPAQUE, ReadKey, StoreKey};
use super::mirror::{Mirror, released};
use crate::model::dependencies;
use crate::model::verify::Differences;
use crate::model::view::UnitKey;
use crate::reconcile::engine as own;
pub use crate::reconcile::engine::{SchemaFacts, event_fingerprint};
use crate::world::World;

mirror_struct! {
    /// A unit whose facts changed.
    Recompiled {
        unit: UnitKey,
        old: Arc<Facts>,
        new: Arc<Facts>,
        statement: Option<Statement>,
    }
}

mirror_struct! {
    /// A change of a unit's Kubernetes facts.
    Statement {
        objects_before: Box<[ObjectRef]>,
        events_before: Box<[u64]>,
        facts: Arc<Facts>,
    }
}

/// All units, their facts, and the graph of reads.
pub struct Engine {
    pub(super) own: own::Engine,
    borrowed: OnceLock<Borrowed>,
}

/// The released form of what callers borrow, computed on demand after a change.
#[derive(Default)]
struct Borrowed {
    facts: BTreeMap<UnitKey, Arc<Facts>>,
    reads: BTreeMap<ReadKey, dependencies::ReadKey>,
}

impl Engine {
    /// Compiles every unit again, compares, and returns the union of all their facts.
    pub fn verify(&self, world: &World, schema: &SchemaFacts, found: &mut Differences) -> Desired {
        Desired::wrap(self.own.verify(world, schema, found))
    }

    /// An engine without units.
    pub fn new(compile: Compile) -> Self {
        Self { own: own::Engine::new(compiler(compile)), borrowed: OnceLock::new() }
    }

    /// Marks a unit for compilation regardless of its reads.
    pub fn mark(&mut self, unit: UnitKey) {
        self.own_mut().mark(unit.own());
    }

    /// Compiles one batch of marked units in key order. Without batches a restart would hold all facts of the
    /// cluster at once. Returns the units whose facts changed, or `None` if nothing is marked.
    pub fn run(&mut self, world: &World, schema: &SchemaFacts) -> Option<Vec<Recompiled>> {
        released(&self.own_mut().run(world, schema))
    }

    /// Recompiles a unit to get all its facts. They equal those of the last run, since compile is pure and
    /// its inputs have not changed.
    pub fn full(&self, world: &World, schema: &SchemaFacts, unit: &UnitKey) -> Facts {
        released(&self.own.full(world, schema, &unit.own()))
    }

    /// The objects that a unit writes to.
    pub fn objects(&self, unit: &UnitKey) -> &[ObjectRef] {
        self.own.objects(&unit.own())
    }

    /// Rows, memberships and keeps of a unit.
    pub fn facts(&self, unit: &UnitKey) -> Option<&Arc<Facts>> {
        self.borrowed().facts.get(unit)
    }

    /// All units and their facts, in no order.
    pub fn units(&self) -> impl Iterator<Item = (&UnitKey, &Arc<Facts>)> {
        self.borrowed().facts.iter()
    }

    /// Compilations since the start, and how many of them changed nothing.
    pub fn compiled(&self) -> (u64, u64) {
        self.own.compiled()
    }

    /// The estimated memory of the dependency graph in bytes. It counts reads with their keys, and for each
    /// edge an id in the unit's list and one in the reader set with its share of a tree node.
    pub fn graph_bytes(&self) -> usize {
        self.own.graph_bytes()
    }

    /// The number of units, reads and edges.
    pub fn size(&self) -> (usize, usize, usize) {
        self.own.size()
    }

    /// Nothing waits to be compiled.
    pub fn idle(&self) -> bool {
        self.own.idle()
    }

    fn own_mut(&mut self) -> &mut own::Engine {
        self.borrowed.take();
        &mut self.own
    }

    /// Marks the readers of a changed view, and the object's own unit, for compilation.
    pub fn changed(&mut self, world: &World, key: &ReadKey) {
        let own = match key {
            ReadKey::Store(StoreKey::Object(object)) if object.kind == OPAQUE => {
                self.borrowed().reads.get(key).cloned()
            }
            _ => Some(key.own()),
        };
        if let Some(own) = own {
            self.own.invalidate(world, &own);
        }
    }

    /// What a unit read when it was last compiled.
    pub fn reads(&self, unit: &UnitKey) -> Vec<&ReadKey> {
        let borrow = |key| Some(self.borrowed().reads.get_key_value(&ReadKey::of(key))?.0);
        self.own.dependencies(&unit.own()).into_iter().filter_map(borrow).collect()
    }

    fn borrowed(&self) -> &Borrowed {
        self.borrowed.get_or_init(|| {
            let mut all = Borrowed::default();
            for (unit, facts) in self.own.units() {
                all.facts.extend(UnitKey::released(unit).map(|unit| (unit, released(facts))));
                all.reads.extend(
                    self.own.dependencies(unit).into_iter().map(|key| (ReadKey::of(key), key.clone())),
                );
            }
            all
        })
    }
}
