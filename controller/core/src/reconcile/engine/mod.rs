//! The engine: compiles units, records what each one read, and recompiles a unit when one of its reads
//! changes.
//!
//! It takes the keys of changed views and returns the units whose facts changed, with the old and new facts.
//! Dependencies are not declared: every call of `View` is recorded, including reads of missing objects.
//! Compile functions are pure and lints forbid indexing and `unwrap` in them, so there is no guard against
//! panics.
//!
//! Rows and memberships are stored. A unit's Kubernetes facts are ten times as large and needed only a few
//! times in a pod's life, so only their fingerprint is stored and [`Engine::full`] recompiles them on demand.

mod compact;
mod fingerprint;
mod recorder;
mod slots;
#[cfg(test)]
mod tests;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::compile::view::View;
use crate::model::compiled::{Facts, ObjectRef};
use crate::model::dependencies::ReadKey;
use crate::model::projected::{SharedUnit, UnitKey};
use crate::world::World;

use compact::Compactor;
use fingerprint::Fingerprints;
pub(crate) use fingerprint::event_fingerprint;
use recorder::Recorder;
pub(crate) use recorder::SchemaFacts;
pub(crate) use recorder::look;
use slots::Slots;

/// Units compiled per batch.
const BATCH: usize = 256;

/// A unit whose facts changed.
pub(crate) struct Recompiled {
    /// The unit.
    pub(crate) unit: UnitKey,
    /// The previous rows, memberships and keeps. Empty for a new unit.
    pub(crate) old: Arc<Facts>,
    /// The current ones. Empty if the unit's object is gone.
    pub(crate) new: Arc<Facts>,
    /// Its Kubernetes facts, if they changed.
    pub(crate) statement: Option<Statement>,
}

/// A change of a unit's Kubernetes facts.
pub(crate) struct Statement {
    /// The objects that the unit wrote to before.
    pub(crate) objects_before: Box<[ObjectRef]>,
    /// Fingerprints of its previous events.
    pub(crate) events_before: Box<[u64]>,
    /// Its current Kubernetes facts and events.
    pub(crate) facts: Arc<Facts>,
}

struct Unit {
    reads: Box<[u32]>,
    /// Rows, memberships, keeps.
    facts: Arc<Facts>,
    /// The objects that it writes to.
    objects: Box<[ObjectRef]>,
    /// Fingerprints of its Kubernetes facts and events.
    kube: u64,
    events: Box<[u64]>,
}

/// The units that read a view. Usually there is one, which needs no tree.
enum Readers {
    One(u32),
    Many(BTreeSet<u32>),
}

impl Readers {
    fn iter(&self) -> impl Iterator<Item = u32> + '_ {
        let (one, many) = match self {
            Self::One(unit) => (Some(*unit), None),
            Self::Many(units) => (None, Some(units)),
        };
        one.into_iter().chain(many.into_iter().flatten().copied())
    }

    fn insert(&mut self, unit: u32) {
        match self {
            Self::One(other) if *other == unit => {}
            Self::One(other) => *self = Self::Many([*other, unit].into()),
            Self::Many(units) => {
                units.insert(unit);
            }
        }
    }

    /// Removes a unit and returns whether no reader is left.
    fn remove(&mut self, unit: u32) -> bool {
        match self {
            Self::One(other) => *other == unit,
            Self::Many(units) => {
                units.remove(&unit);
                units.is_empty()
            }
        }
    }
}

/// The function that compiles a unit. The tests of the engine bring their own.
type Compiler = fn(&dyn View, &UnitKey) -> Facts;

/// All units, their facts, and the graph of reads.
pub(crate) struct Engine {
    compile: Compiler,
    units: Slots<UnitKey, Unit>,
    reads: Slots<ReadKey, Readers>,
    dirty: BTreeSet<UnitKey>,
    /// How many units need each shared unit.
    needed: BTreeMap<Arc<SharedUnit>, usize>,
    compactor: Compactor,
    compiled: u64,
    unchanged: u64,
    edges: usize,
}

impl Engine {
    /// An engine without units.
    pub(crate) fn new(compile: Compiler) -> Self {
        Self {
            compile,
            units: Slots::default(),
            reads: Slots::default(),
            dirty: BTreeSet::new(),
            needed: BTreeMap::new(),
            compactor: Compactor::default(),
            compiled: 0,
            unchanged: 0,
            edges: 0,
        }
    }

    /// Marks the readers of a changed view, and the object's own unit, for compilation.
    pub(crate) fn invalidate(&mut self, world: &World, key: &ReadKey) {
        if let Some(readers) = self.reads.by_key(key) {
            self.dirty.extend(readers.iter().filter_map(|id| Some(self.units.get(id)?.0.clone())));
        }
        if let Some(unit) =
            key.unit().filter(|unit| self.units.find(unit).is_some() || self.exists(world, unit))
        {
            self.dirty.insert(unit);
        }
    }

    /// Marks a unit for compilation regardless of its reads.
    pub(crate) fn mark(&mut self, unit: UnitKey) {
        self.dirty.insert(unit);
    }

    /// Compiles one batch of marked units in key order. Without batches a restart would hold all facts of the
    /// cluster at once. Returns the units whose facts changed, or `None` if nothing is marked.
    pub(crate) fn run(&mut self, world: &World, schema: &SchemaFacts) -> Option<Vec<Recompiled>> {
        if self.dirty.is_empty() {
            return None;
        }
        let mut out = Vec::new();
        for _ in 0..BATCH {
            let Some(unit) = self.dirty.pop_first() else { break };
            let recorder = Recorder::new(world, schema);
            let unneeded = matches!(&unit, UnitKey::Shared(shared) if !self.needed.contains_key(shared));
            let full = if unneeded { Facts::default() } else { (self.compile)(&recorder, &unit) };
            let reads = recorder.into_reads();
            self.compiled += 1;
            match self.store(world, &unit, reads, full) {
                Some(change) => out.push(change),
                None => self.unchanged += 1,
            }
        }
        Some(out)
    }

    /// Stores the result; `None` when the facts are the same as before. `reads` are sorted.
    fn store(
        &mut self,
        world: &World,
        unit: &UnitKey,
        reads: Vec<ReadKey>,
        mut full: Facts,
    ) -> Option<Recompiled> {
        let known = self.units.find(unit);
        let before = known.and_then(|id| self.units.get_mut(id));
        let (old, objects, kube, events) = match before {
            Some(u) => {
                (u.facts.clone(), std::mem::take(&mut u.objects), u.kube, std::mem::take(&mut u.events))
            }
            None => (Arc::default(), Box::default(), 0, Box::default()),
        };
        let gone = full == Facts::default() && !self.exists(world, unit);
        let now = Fingerprints::of(&full);
        let spoken = kube != now.kube || events != now.events;
        let (stated, said) = (std::mem::take(&mut full.kube), std::mem::take(&mut full.events));
        let same = *old == full;
        let new = if same {
            old.clone()
        } else {
            self.compactor.compact(&now.objects, &mut full);
            self.count_needs(&old.needs, &mut full.needs);
            Arc::new(full)
        };
        if gone {
            if let Some(id) = known {
                self.unlink(id);
                self.units.remove(id);
            }
        } else {
            let Fingerprints { objects, kube, events } = now;
            let facts = new.clone();
            match known {
                Some(id) => {
                    if !self.same_reads(id, &reads) {
                        self.unlink(id);
                        self.link_all(id, reads);
                    }
                    if let Some(u) = self.units.get_mut(id) {
                        (u.facts, u.objects, u.kube, u.events) = (facts, objects, kube, events);
                    }
                }
                None => {
                    let new = Unit { reads: Box::default(), facts, objects, kube, events };
                    let id = self.units.insert(unit.clone(), new);
                    self.link_all(id, reads);
                }
            }
        }
        let statement = spoken.then(|| Statement {
            objects_before: objects,
            events_before: events,
            facts: Arc::new(Facts { kube: stated, events: said, ..Facts::default() }),
        });
        (!same || spoken).then(|| Recompiled { unit: unit.clone(), old, new, statement })
    }

    /// Marks the shared units that gain their first user or lose their last.
    fn count_needs(&mut self, old: &[Arc<SharedUnit>], new: &mut [Arc<SharedUnit>]) {
        for shared in new {
            let entry = self.needed.entry(shared.clone());
            *shared = entry.key().clone();
            if *entry.and_modify(|users| *users += 1).or_insert(1) == 1 {
                self.dirty.insert(UnitKey::Shared(shared.clone()));
            }
        }
        for shared in old {
            match self.needed.get_mut(shared) {
                Some(users) if *users > 1 => *users -= 1,
                _ => {
                    self.needed.remove(shared);
                    self.dirty.insert(UnitKey::Shared(shared.clone()));
                }
            }
        }
    }

    /// Whether the reads are those of the last run, so that the graph needs no update.
    fn same_reads(&self, unit: u32, reads: &[ReadKey]) -> bool {
        let Some((_, kept)) = self.units.get(unit) else { return false };
        kept.reads.len() == reads.len()
            && kept
                .reads
                .iter()
                .zip(reads)
                .all(|(id, read)| self.reads.get(*id).is_some_and(|(k, _)| k == read))
    }

    /// Recompiles a unit to get all its facts. They equal those of the last run, since compile is pure and
    /// its inputs have not changed.
    pub(crate) fn full(&self, world: &World, schema: &SchemaFacts, unit: &UnitKey) -> Facts {
        if self.units.find(unit).is_some() {
            (self.compile)(&Recorder::unrecorded(world, schema), unit)
        } else {
            Facts::default()
        }
    }

    /// The objects that a unit writes to.
    pub(crate) fn objects(&self, unit: &UnitKey) -> &[ObjectRef] {
        self.units.by_key(unit).map_or(&[], |unit| &unit.objects)
    }

    fn link_all(&mut self, unit: u32, reads: Vec<ReadKey>) {
        let reads: Box<[u32]> = reads.into_iter().map(|key| self.link(key, unit)).collect();
        self.edges += reads.len();
        if let Some(linked) = self.units.get_mut(unit) {
            linked.reads = reads;
        }
    }

    fn link(&mut self, key: ReadKey, unit: u32) -> u32 {
        match self.reads.find(&key) {
            Some(id) => {
                if let Some(readers) = self.reads.get_mut(id) {
                    readers.insert(unit);
                }
                id
            }
            None => self.reads.insert(key, Readers::One(unit)),
        }
    }

    fn unlink(&mut self, unit: u32) {
        let Some(old) = self.units.get_mut(unit) else { return };
        let reads = std::mem::take(&mut old.reads);
        self.edges -= reads.len();
        for id in reads {
            if self.reads.get_mut(id).is_some_and(|readers| readers.remove(unit)) {
                self.reads.remove(id);
            }
        }
    }

    /// Rows, memberships and keeps of a unit.
    pub(crate) fn facts(&self, unit: &UnitKey) -> Option<&Arc<Facts>> {
        self.units.by_key(unit).map(|unit| &unit.facts)
    }

    /// What a unit read when it was compiled last.
    pub(crate) fn dependencies(&self, unit: &UnitKey) -> Vec<&ReadKey> {
        let ids = self.units.by_key(unit).map(|unit| unit.reads.iter()).into_iter().flatten();
        ids.filter_map(|id| Some(&self.reads.get(*id)?.0)).collect()
    }

    /// All units and their facts, in no order.
    pub(crate) fn units(&self) -> impl Iterator<Item = (&UnitKey, &Arc<Facts>)> {
        self.units.iter().map(|(key, unit)| (key, &unit.facts))
    }

    /// Compilations since the start, and how many of them changed nothing.
    pub(crate) fn compiled(&self) -> (u64, u64) {
        (self.compiled, self.unchanged)
    }

    /// The estimated memory of the dependency graph in bytes. It counts reads with their keys, and for each
    /// edge an id in the unit's list and one in the reader set with its share of a tree node.
    pub(crate) fn graph_bytes(&self) -> usize {
        const TREE_SHARE: usize = 2;
        let id = size_of::<u32>();
        self.reads.bytes() + self.edges * (id + id * TREE_SHARE)
    }

    /// The number of units, reads and edges.
    pub(crate) fn size(&self) -> (usize, usize, usize) {
        (self.units.len(), self.reads.len(), self.edges)
    }

    /// Whether the unit's object exists. Units that flags require always do.
    fn exists(&self, world: &World, unit: &UnitKey) -> bool {
        match unit {
            UnitKey::Globals => true,
            UnitKey::Object(object) => world.object(object).is_some(),
            UnitKey::Shared(shared) => self.needed.contains_key(shared),
            UnitKey::Vpc(name) => *name == world.config().cluster_router || world.vpc(name).is_some(),
            UnitKey::Subnet(name) => {
                let config = world.config();
                *name == config.node_switch || *name == config.default_ls || world.subnet(name).is_some()
            }
            UnitKey::Node(name) => world.node_view(name).is_some(),
            UnitKey::Namespace(name) => world.namespace(name).is_some(),
            UnitKey::Pod(namespace, name) => world.pod_view(namespace, name).is_some(),
            UnitKey::Ip(name) => world.orphan_ip(name).is_some(),
            UnitKey::IpPool(name) => world.ippool(name).is_some(),
            UnitKey::Vip(name) => world.vip(name).is_some(),
            UnitKey::ProviderNetwork(name) => world.provider_network(name).is_some(),
            UnitKey::OvnEip(name) => world.ovn_eip(name).is_some(),
            UnitKey::Vlan(name) => world.vlan(name).is_some(),
            UnitKey::Kept(port) => world.kept(port).is_some(),
        }
    }
}
