//! Pending differences, in atomic groups.
//!
//! An item is one row, membership, entry or stray row. The items of a unit form a group, which is never split
//! across transactions. Ready groups are sent by class and then in arrival order: ports first, then other
//! additions and changes, then pure removals. A new path therefore exists before the old one is removed.

use std::collections::BTreeMap;
use std::sync::Arc;

use ovsdb::Uuid;

use crate::model::compiled::{MemberFact, RowKey, Table};
use crate::model::projected::UnitKey;

/// One thing that may differ from the replica.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    /// A wanted row.
    Row(RowKey),
    /// A membership, wanted or not.
    Member(MemberFact),
    /// An entry by row and key, wanted or not.
    Entry(RowKey, Arc<str>),
    /// A claimed row that no unit wants.
    Stray(Table, Uuid),
}

/// An atomic group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Group {
    /// All items of one unit.
    Unit(UnitKey),
    /// One stray row.
    Stray(Table, Uuid),
    /// Stale memberships of a row that no unit wants, or stale entries of a row.
    Leftover(RowKey),
}

impl Group {
    /// The group's unit, if it has one.
    pub(super) fn unit(&self) -> Option<&UnitKey> {
        match self {
            Self::Unit(unit) => Some(unit),
            _ => None,
        }
    }
}

/// What a group waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// Its turn.
    Ready(u8, u64),
    /// A reply.
    InFlight,
    /// A row it refers to.
    Blocked,
    /// Waiting to retry after a failure.
    BackOff,
}

struct State {
    /// Each item, and whether it is a pure removal.
    items: BTreeMap<Item, bool>,
    phase: Phase,
}

/// The classes, in order: ports, other changes, removals.
const PORTS: u8 = 0;
const OTHERS: u8 = 1;
const LAST: u8 = 2;

fn class(group: &Group, items: &BTreeMap<Item, bool>) -> u8 {
    match group {
        // A VIP may be moving to another load balancer, and an address to another set.
        Group::Stray(..) | Group::Leftover(RowKey { table: Table::LoadBalancer | Table::AddressSet, .. }) => {
            LAST
        }
        Group::Unit(UnitKey::Pod(..) | UnitKey::Node(_)) if items.values().any(|retires| !retires) => PORTS,
        Group::Unit(_) | Group::Leftover(_) => OTHERS,
    }
}

/// All open groups.
#[derive(Default)]
pub(super) struct Pending {
    items: BTreeMap<Item, Group>,
    groups: BTreeMap<Group, State>,
    ready: BTreeMap<(u8, u64), Group>,
    sequence: u64,
}

impl Pending {
    /// Adds an item that differs to a group. `retires` means that it must be removed.
    pub(super) fn open(&mut self, item: Item, group: Group, retires: bool) {
        match self.items.get(&item) {
            Some(old) if *old == group => {}
            Some(_) => {
                self.close(&item);
            }
            None => {}
        }
        self.items.insert(item.clone(), group.clone());
        let blocked = match self.groups.get_mut(&group) {
            Some(state) => {
                state.items.insert(item, retires);
                let late = matches!(state.phase, Phase::Ready(had, _) if had > class(&group, &state.items));
                state.phase == Phase::Blocked || late
            }
            None => {
                let state = State { items: [(item, retires)].into(), phase: Phase::Blocked };
                self.groups.insert(group.clone(), state);
                true
            }
        };
        if blocked {
            self.set_ready(&group);
        }
    }

    /// Closes an item that matches. Returns its group if that is now empty.
    pub(super) fn close(&mut self, item: &Item) -> Option<Group> {
        let group = self.items.remove(item)?;
        let state = self.groups.get_mut(&group)?;
        state.items.remove(item);
        if !state.items.is_empty() || state.phase == Phase::InFlight {
            // This item may be the one that needed the missing row, which may never appear. Retry the rest
            // of the group without it.
            if state.phase == Phase::Blocked {
                self.set_ready(&group);
            }
            return None;
        }
        self.forget(&group);
        Some(group)
    }

    /// Drops a group without items.
    pub(super) fn forget(&mut self, group: &Group) {
        if let Some(State { phase: Phase::Ready(class, sequence), .. }) = self.groups.remove(group) {
            self.ready.remove(&(class, sequence));
        }
    }

    /// Nothing is open.
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.groups.is_empty()
    }

    /// The item differs from the replica.
    pub(super) fn has(&self, item: &Item) -> bool {
        self.items.contains_key(item)
    }

    /// The group of an open item.
    pub(super) fn group_of(&self, item: &Item) -> Option<&Group> {
        self.items.get(item)
    }

    /// The groups that change which rows are members of a row.
    pub(super) fn changing_members<'a>(&'a self, row: &'a RowKey) -> impl Iterator<Item = &'a Group> {
        let first = Item::Member(MemberFact { row: row.clone(), column: "", element: row.clone() });
        self.items.range(first..).map_while(move |(item, group)| {
            matches!(item, Item::Member(member) if member.row == *row).then_some(group)
        })
    }

    /// Phase of an open group.
    pub(super) fn phase(&self, group: &Group) -> Option<Phase> {
        self.groups.get(group).map(|state| state.phase)
    }

    /// Items of an open group: rows, memberships, strays.
    pub(super) fn items(&self, group: &Group) -> Vec<Item> {
        self.groups.get(group).map(|state| state.items.keys().cloned().collect()).unwrap_or_default()
    }

    /// Puts a group at the end of its class' queue.
    pub(super) fn set_ready(&mut self, group: &Group) {
        let Some(state) = self.groups.get(group) else { return };
        let class = class(group, &state.items);
        self.sequence += 1;
        self.set_phase(group, Phase::Ready(class, self.sequence));
    }

    /// Puts a group into a phase.
    pub(super) fn set_phase(&mut self, group: &Group, phase: Phase) {
        let Some(state) = self.groups.get_mut(group) else { return };
        if let Phase::Ready(class, sequence) = std::mem::replace(&mut state.phase, phase) {
            self.ready.remove(&(class, sequence));
        }
        if let Phase::Ready(class, sequence) = phase {
            self.ready.insert((class, sequence), group.clone());
        }
    }

    /// The ready group that comes after a place in the queue.
    pub(super) fn next_ready(&self, after: (u8, u64)) -> Option<((u8, u64), Group)> {
        let next = (after.0, after.1.saturating_add(1));
        self.ready.range(next..).next().map(|(place, group)| (*place, group.clone()))
    }

    /// Open groups and items.
    pub(super) fn len(&self) -> (usize, usize) {
        (self.groups.len(), self.items.len())
    }

    /// Groups in a phase, for diagnostics.
    pub(super) fn groups(&self) -> impl Iterator<Item = (&Group, Phase)> {
        self.groups.iter().map(|(group, state)| (group, state.phase))
    }
}
