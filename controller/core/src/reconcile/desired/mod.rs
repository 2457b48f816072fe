//! The desired state: the union of all units' facts, by row and by membership.
//!
//! It takes each unit's old and new facts and reports the rows and memberships that changed. Rows are merged
//! on demand. Facts are not copied: contributions point into each unit's `Arc`.
//!
//! If two units disagree, the smaller key wins and the other gets a condition.

mod entries;
#[cfg(test)]
mod tests;
mod verify;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::compiled::{Column, Facts, Keep, MemberFact, RowFact, RowKey, Table};
use crate::model::projected::UnitKey;
use crate::reconcile::engine::Recompiled;
use entries::Entries;

/// A set column of references that units fill together.
pub(crate) type Group = (RowKey, &'static str);

/// Two units want different values in one column. The smaller unit key wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub(crate) struct Conflict {
    /// The row.
    pub(crate) row: RowKey,
    /// The column, or `parent`.
    pub(crate) column: &'static str,
    /// Whose value is written.
    pub(crate) winner: UnitKey,
}

/// What an update touched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Touched {
    /// Rows that were added, changed or removed.
    pub(crate) rows: BTreeSet<RowKey>,
    /// Memberships that were added or removed.
    pub(crate) members: BTreeSet<MemberFact>,
    /// Keeps that were added or removed.
    pub(crate) keeps: BTreeSet<Keep>,
    /// Entries that were added, removed or changed: row and key.
    pub(crate) entries: BTreeSet<(RowKey, Arc<str>)>,
}

#[derive(Clone)]
struct Contribution {
    unit: UnitKey,
    facts: Arc<Facts>,
    index: usize,
}

impl Contribution {
    fn fact(&self) -> Option<&RowFact> {
        self.facts.rows.get(self.index)
    }
}

/// The union of facts.
#[derive(Default)]
pub(crate) struct Desired {
    rows: BTreeMap<RowKey, Vec<Contribution>>,
    members: BTreeMap<Group, BTreeMap<RowKey, Vec<UnitKey>>>,
    /// By element, sorted.
    groups_of: BTreeMap<RowKey, Vec<Group>>,
    conflicts: BTreeMap<UnitKey, BTreeSet<Conflict>>,
    /// What is protected from garbage collection, with the number of units that ask for it.
    keeps: BTreeMap<Keep, usize>,
    entries: Entries,
    /// The facts of the units that need shared units.
    needs: BTreeMap<UnitKey, Arc<Facts>>,
}

impl Desired {
    /// Applies a unit's new facts.
    pub(crate) fn update(&mut self, change: &Recompiled) -> Touched {
        let Recompiled { unit, old, new, .. } = change;
        let mut touched = Touched::default();
        let before = by_key(old);
        let after = by_key(new);
        let gone = before.keys().filter(|key| !after.contains_key(*key));
        for key in gone.chain(after.keys()).copied().collect::<Vec<_>>() {
            let was = before.get(key).and_then(|i| old.rows.get(*i));
            let index = after.get(key).copied();
            let is = index.and_then(|i| new.rows.get(i));
            self.contribute(unit, key, index.map(|index| (new, index)));
            if was != is {
                self.find_conflicts(key);
                touched.rows.insert(key.clone());
            }
        }
        let before: BTreeSet<&MemberFact> = old.members.iter().collect();
        let after: BTreeSet<&MemberFact> = new.members.iter().collect();
        for member in before.difference(&after) {
            if self.withdraw(unit, member) {
                touched.members.insert((*member).clone());
            }
        }
        for member in after.difference(&before) {
            if self.state(unit, member) {
                touched.members.insert((*member).clone());
            }
        }
        for keep in old.keeps.iter().filter(|keep| !new.keeps.contains(keep)) {
            self.keep(keep, false);
            touched.keeps.insert(keep.clone());
        }
        for keep in new.keeps.iter().filter(|keep| !old.keeps.contains(keep)) {
            self.keep(keep, true);
            touched.keeps.insert(keep.clone());
        }
        touched.entries = self.entries.update(unit, &old.entries, &new.entries);
        if new.needs.is_empty() {
            self.needs.remove(unit);
        } else {
            self.needs.insert(unit.clone(), new.clone());
        }
        touched
    }

    /// The entries of all rows.
    pub(crate) fn entries(&self) -> &Entries {
        &self.entries
    }

    /// The shared units that a unit needs.
    pub(crate) fn needs(&self, unit: &UnitKey) -> impl Iterator<Item = UnitKey> {
        self.needs.get(unit).into_iter().flat_map(|facts| &facts.needs).cloned().map(UnitKey::Shared)
    }

    /// Whether an entry is protected from garbage collection.
    pub(crate) fn entry_kept(&self, table: Table, key: &Arc<str>) -> bool {
        self.keeps.contains_key(&Keep::Entry(table, key.clone()))
    }

    /// Adds or removes one request to protect rows from garbage collection.
    pub(crate) fn keep(&mut self, keep: &Keep, wanted: bool) {
        let count = self.keeps.entry(keep.clone()).or_default();
        *count = if wanted { *count + 1 } else { count.saturating_sub(1) };
        if *count == 0 {
            self.keeps.remove(keep);
        }
    }

    /// Whether a row is protected from garbage collection. `marks` are its external_ids.
    pub(crate) fn kept<'a>(&self, key: &RowKey, mut marks: impl Iterator<Item = (&'a str, &'a str)>) -> bool {
        if self.keeps.is_empty() {
            return false;
        }
        if self.keeps.contains_key(&Keep::Row(key.clone())) {
            return true;
        }
        // Scan only this table's keeps: there may be one for each port of a broken subnet.
        let of_table = self.keeps.range(Keep::Marked(key.table, "", Arc::default())..);
        let marked: BTreeSet<(&str, &str)> = of_table
            .map_while(|(keep, _)| match keep {
                Keep::Marked(table, name, value) if *table == key.table => Some((*name, &**value)),
                _ => None,
            })
            .collect();
        !marked.is_empty() && marks.any(|mark| marked.contains(&mark))
    }

    fn contribute(&mut self, unit: &UnitKey, key: &RowKey, fact: Option<(&Arc<Facts>, usize)>) {
        let list = self.rows.entry(key.clone()).or_default();
        let place = list.binary_search_by(|c| c.unit.cmp(unit));
        match (place, fact) {
            (Ok(at), Some((facts, index))) => {
                if let Some(slot) = list.get_mut(at) {
                    *slot = Contribution { unit: unit.clone(), facts: facts.clone(), index };
                }
            }
            (Err(at), Some((facts, index))) => {
                list.reserve_exact(1);
                list.insert(at, Contribution { unit: unit.clone(), facts: facts.clone(), index });
            }
            (Ok(at), None) => {
                list.remove(at);
            }
            (Err(_), None) => {}
        }
        if list.is_empty() {
            self.rows.remove(key);
        }
    }

    /// Conflicts are rare, so they are checked only for rows that several units want.
    fn find_conflicts(&mut self, key: &RowKey) {
        if !self.conflicts.is_empty() {
            for conflicts in self.conflicts.values_mut() {
                conflicts.retain(|c| c.row != *key);
            }
            self.conflicts.retain(|_, conflicts| !conflicts.is_empty());
        }
        let Some(list) = self.rows.get(key).filter(|list| list.len() > 1) else { return };
        let mut found = Vec::new();
        for (place, loser) in list.iter().enumerate() {
            let Some(fact) = loser.fact() else { continue };
            for winner in list.iter().take(place) {
                let Some(first) = winner.fact() else { continue };
                let differ = fact.columns.iter().filter(|(name, column)| {
                    first.columns.get(name).is_some_and(|other| !agree(other, column))
                });
                let mut columns: Vec<&'static str> = differ.map(|(name, _)| *name).collect();
                if first.parent != fact.parent {
                    columns.push("parent");
                }
                found.extend(columns.into_iter().map(|column| {
                    let winner = winner.unit.clone();
                    (loser.unit.clone(), Conflict { row: key.clone(), column, winner })
                }));
            }
        }
        for (unit, conflict) in found {
            self.conflicts.entry(unit).or_default().insert(conflict);
        }
    }

    fn state(&mut self, unit: &UnitKey, member: &MemberFact) -> bool {
        let group = (member.row.clone(), member.column);
        let units = self.members.entry(group.clone()).or_default().entry(member.element.clone()).or_default();
        let first = units.is_empty();
        if let Err(at) = units.binary_search(unit) {
            units.reserve_exact(1);
            units.insert(at, unit.clone());
        }
        if first {
            let groups = self.groups_of.entry(member.element.clone()).or_default();
            if let Err(at) = groups.binary_search(&group) {
                groups.reserve_exact(1);
                groups.insert(at, group);
            }
        }
        first
    }

    fn withdraw(&mut self, unit: &UnitKey, member: &MemberFact) -> bool {
        let group = (member.row.clone(), member.column);
        let Some(elements) = self.members.get_mut(&group) else { return false };
        let Some(units) = elements.get_mut(&member.element) else { return false };
        units.retain(|u| u != unit);
        if !units.is_empty() {
            return false;
        }
        elements.remove(&member.element);
        if elements.is_empty() {
            self.members.remove(&group);
        }
        if let Some(groups) = self.groups_of.get_mut(&member.element) {
            groups.retain(|other| *other != group);
            if groups.is_empty() {
                self.groups_of.remove(&member.element);
            }
        }
        true
    }

    /// The merged row. The smallest unit key wins each column, and map keys are united.
    pub(crate) fn row(&self, key: &RowKey) -> Option<Cow<'_, RowFact>> {
        let list = self.rows.get(key)?;
        let mut facts = list.iter().filter_map(Contribution::fact);
        let first = facts.next()?;
        if list.len() == 1 {
            return Some(Cow::Borrowed(first));
        }
        let mut merged = first.clone();
        for fact in facts {
            for (name, column) in &fact.columns {
                match (merged.columns.get_mut(name), column) {
                    (None, _) => {
                        merged.columns.insert(name, column.clone());
                    }
                    (Some(Column::Keys(ours)), Column::Keys(more)) => {
                        *ours = ours.with_missing_of(more);
                    }
                    (Some(_), _) => {}
                }
            }
        }
        Some(Cow::Owned(merged))
    }

    /// The unit that owns a row: the smallest of those that want it.
    pub(crate) fn owner(&self, key: &RowKey) -> Option<&UnitKey> {
        self.rows.get(key)?.first().map(|c| &c.unit)
    }

    /// Whether any unit wants the row.
    pub(crate) fn states(&self, key: &RowKey) -> bool {
        self.rows.contains_key(key)
    }

    /// Whether any unit wants gateway chassis for this router port.
    pub(crate) fn has_gateways(&self, port: &str) -> bool {
        let start = RowKey::new(Table::GatewayChassis, format!("{port}-"));
        let mut rows = self
            .rows
            .range(start.clone()..)
            .take_while(|(key, _)| key.table == Table::GatewayChassis && key.key.starts_with(&*start.key));
        rows.any(|(_, list)| {
            let fact = list.first().and_then(Contribution::fact);
            fact.and_then(|fact| fact.parent.as_ref()).is_some_and(|(parent, _)| *parent.key == *port)
        })
    }

    /// All units that state a row.
    pub(crate) fn owners(&self, key: &RowKey) -> impl Iterator<Item = &UnitKey> {
        self.rows.get(key).into_iter().flatten().map(|c| &c.unit)
    }

    /// The units that want a membership.
    pub(crate) fn member_owners(&self, member: &MemberFact) -> &[UnitKey] {
        let elements = self.members.get(&(member.row.clone(), member.column));
        elements.and_then(|e| e.get(&member.element)).map_or(&[], |units| units)
    }

    /// All memberships that are wanted.
    pub(crate) fn members(&self) -> impl Iterator<Item = MemberFact> + '_ {
        self.members.iter().flat_map(|((row, column), elements)| {
            elements.keys().map(|element| MemberFact { row: row.clone(), column, element: element.clone() })
        })
    }

    /// The elements wanted in a set column.
    pub(crate) fn elements(&self, row: &RowKey, column: &'static str) -> impl Iterator<Item = &RowKey> {
        self.members.get(&(row.clone(), column)).into_iter().flat_map(BTreeMap::keys)
    }

    /// The set columns that an element is wanted in.
    pub(crate) fn groups_of(&self, element: &RowKey) -> impl Iterator<Item = &Group> {
        self.groups_of.get(element).into_iter().flatten()
    }

    /// All rows that are wanted, by key.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &RowKey> {
        self.rows.keys()
    }

    /// The conflicts that each unit lost.
    pub(crate) fn conflicts(&self) -> &BTreeMap<UnitKey, BTreeSet<Conflict>> {
        &self.conflicts
    }

    /// Rows and memberships wanted.
    pub(crate) fn size(&self) -> (usize, usize) {
        (self.rows.len(), self.members.values().map(BTreeMap::len).sum())
    }
}

/// The positions of a unit's rows. The first of two with the same key counts.
fn by_key(facts: &Facts) -> BTreeMap<&RowKey, usize> {
    let mut map = BTreeMap::new();
    for (index, fact) in facts.rows.iter().enumerate() {
        map.entry(&fact.row).or_insert(index);
    }
    map
}

/// Both can hold at once.
fn agree(a: &Column, b: &Column) -> bool {
    match (a, b) {
        (Column::Keys(a), Column::Keys(b)) => a.iter().all(|(k, v)| b.get(k).is_none_or(|other| other == v)),
        _ => a == b,
    }
}
