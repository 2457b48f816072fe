//! Keeps changes apart that ovn-northd 26.03.0 and 26.03.1 mishandle when they arrive in one pass.
//!
//! - A port group that is deleted and created again under its name vanishes from the southbound database, and
//!   its ACLs then match nothing.
//! - northd aborts if one switch is deleted and another created. Routers are handled by the same logic.
//! - northd keeps the load balancers of a deleted router attached to its index, and crashes when it next reads them.
//!   So a router loses its load balancers first. No release is known to fix this.
//!
//! The second change of such a pair waits behind a barrier: an increment of `NB_Global.nb_cfg`, which northd
//! copies to `sb_cfg` when it has processed everything before it. Every node answers an increment with a write,
//! so there is one only while a change waits, and at most one in [`PAUSE_MS`].

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crds::ovn_release;
use ovsdb::{Mutator, Operation, Row, RowChange, Uuid, Value};

use super::index::table_of;
use crate::model::compiled::{RowKey, Table};

/// It begins with 25.09, whose northd was not examined.
const AFFECTED: Range<[u32; 3]> = [25, 9, 0]..[26, 3, 2];
const BALANCERS: &str = "load_balancer";
/// Beyond this many deleted port groups, their names are forgotten and any creation waits.
const MAX_CHANGES: usize = 1024;
/// The least time between two barriers. It bounds the writes that a tenant can cause on all nodes.
pub(super) const PAUSE_MS: u64 = 1000;

/// The row that waiting groups are blocked on, so that a new `sb_cfg` wakes them.
pub(super) fn global_key() -> RowKey {
    RowKey::new(Table::NbGlobal, ".")
}

pub(super) fn has_balancers(router: &Row) -> bool {
    router.get(BALANCERS).is_some_and(|balancers| balancers.set_uuids().next().is_some())
}

pub(super) fn detach_balancers(router: Uuid) -> Operation {
    Operation::update(Table::LogicalRouter.name())
        .by_uuid(router)
        .column(BALANCERS, Value::empty_set())
        .build()
}

/// One half of such a pair. Only port groups conflict by name; for switches and routers it is empty.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Change {
    table: Table,
    name: Arc<str>,
    creates: bool,
}

impl Change {
    pub(super) fn creation(table: Table, name: &str) -> Option<Self> {
        Self::new(table, name, true)
    }

    pub(super) fn deletion(table: Table, name: &str) -> Option<Self> {
        Self::new(table, name, false)
    }

    /// A router has lost its last load balancer.
    fn detachment(router: &Row) -> Self {
        Self { table: Table::LoadBalancer, name: router.uuid.to_string().into(), creates: false }
    }

    fn new(table: Table, name: &str, creates: bool) -> Option<Self> {
        match table {
            Table::PortGroup => Some(Self { table, name: name.into(), creates }),
            Table::LogicalSwitch | Table::LogicalRouter => Some(Self { table, name: "".into(), creates }),
            _ => None,
        }
    }

    fn opposite(&self) -> Self {
        Self { creates: !self.creates, ..self.clone() }
    }

    /// Whether a later change may have to wait for it. northd never sees a port group that is created and
    /// deleted within one pass.
    fn delays_others(&self) -> bool {
        !(self.table == Table::PortGroup && self.creates)
    }
}

/// Changes that northd may not have processed. `None` stands for any change.
#[derive(Default)]
struct Changes(Option<BTreeSet<Change>>);

impl Changes {
    fn empty() -> Self {
        Self(Some(BTreeSet::new()))
    }

    fn insert(&mut self, change: Change) {
        let Some(changes) = &mut self.0 else { return };
        changes.insert(change);
        if changes.len() > MAX_CHANGES {
            self.0 = None;
        }
    }

    fn absorb(&mut self, other: Self) {
        match other.0 {
            Some(changes) => changes.into_iter().for_each(|change| self.insert(change)),
            None => self.0 = None,
        }
    }

    fn contains(&self, change: &Change) -> bool {
        self.0.as_ref().is_none_or(|changes| changes.contains(change))
    }
}

/// An `nb_cfg` to wait for, and the changes that precede it.
struct Barrier {
    cfg: i64,
    changes: Changes,
}

/// What northd may still have to process. At first, that is anything that an earlier leader wrote.
#[derive(Default)]
pub(super) struct Northd {
    affected: bool,
    /// Whether it deletes routers without recomputing everything.
    is_incremental: bool,
    /// Changes since the last barrier.
    recent: Changes,
    barrier: Option<Barrier>,
    /// When the next barrier may start, and whether a change waits for that.
    pause_ends_ms: u64,
    postponed: bool,
}

impl Northd {
    /// Records the changes of a replica update, whoever made them.
    pub(super) fn observe(&mut self, changes: &[RowChange]) {
        for change in changes {
            let (row, creates) = match (&change.old, &change.new) {
                (None, Some(row)) => (row, true),
                (Some(row), None) => (row, false),
                (Some(old), Some(new)) => {
                    let is_router = *change.table == *Table::LogicalRouter.name();
                    if is_router && has_balancers(old) && !has_balancers(new) {
                        self.note(Change::detachment(new));
                    }
                    continue;
                }
                (None, None) => continue,
            };
            let name = row.str("name").unwrap_or_default();
            if let Some(change) = table_of(&change.table).and_then(|table| Change::new(table, name, creates))
            {
                self.note(change);
            }
        }
    }

    /// Reads northd's version and progress. No transaction may be in flight.
    pub(super) fn refresh(&mut self, global: &Row) {
        let version = global.map_get("options", "northd_internal_version").and_then(ovn_release::parse);
        self.affected = version.is_some_and(|version| AFFECTED.contains(&version));
        self.is_incremental = version.is_some_and(|version| version >= AFFECTED.start);
        let reached = |column, barrier: &Barrier| global.i64(column) >= Some(barrier.cfg);
        // The increment failed, or the database was restored from a backup.
        if let Some(barrier) = self.barrier.take_if(|barrier| !reached("nb_cfg", barrier)) {
            self.recent.absorb(barrier.changes);
        }
        self.barrier.take_if(|barrier| reached("sb_cfg", barrier));
    }

    /// Whether the running northd needs [`Self::holds`].
    pub(super) fn is_affected(&self) -> bool {
        self.affected
    }

    /// Whether the deletion of a router must wait, because northd may know it with load balancers.
    pub(super) fn holds_router(&self, router: &Row) -> bool {
        self.is_incremental && (has_balancers(router) || self.is_pending(&Change::detachment(router)))
    }

    fn is_pending(&self, change: &Change) -> bool {
        self.recent.contains(change) || self.barrier.as_ref().is_some_and(|it| it.changes.contains(change))
    }

    /// Whether a change must wait. If it need not, it counts as made.
    pub(super) fn holds(&mut self, change: Change) -> bool {
        let other = change.opposite();
        let waits = other.delays_others() && self.is_pending(&other);
        // A waiting creation holds back further deletions, which could otherwise delay it forever.
        if !waits || change.creates {
            self.note(change);
        }
        waits
    }

    fn note(&mut self, change: Change) {
        if change.delays_others() {
            self.recent.insert(change);
        }
    }

    /// The operation that starts a barrier, unless one is under way or it is too early for another.
    pub(super) fn start_barrier(&mut self, now_ms: u64, global: &Row) -> Option<Operation> {
        if self.barrier.is_some() {
            return None;
        }
        self.postponed = now_ms < self.pause_ends_ms;
        if self.postponed {
            return None;
        }
        self.pause_ends_ms = now_ms + PAUSE_MS;
        let cfg = global.i64("nb_cfg").unwrap_or_default().saturating_add(1);
        self.barrier = Some(Barrier { cfg, changes: std::mem::replace(&mut self.recent, Changes::empty()) });
        let mutate = Operation::mutate(Table::NbGlobal.name()).by_uuid(global.uuid);
        Some(mutate.mutation("nb_cfg", Mutator::Add, 1i64).build())
    }

    /// When a postponed barrier may start.
    pub(super) fn wake_at(&self) -> Option<u64> {
        self.postponed.then_some(self.pause_ends_ms)
    }

    /// Whether that time has come since the last call.
    pub(super) fn resumes(&mut self, now_ms: u64) -> bool {
        now_ms >= self.pause_ends_ms && std::mem::take(&mut self.postponed)
    }
}
