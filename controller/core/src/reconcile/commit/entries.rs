//! The diff of map entries and string elements, one key at a time.

use std::collections::BTreeSet;
use std::sync::Arc;

use ovsdb::{Atom, AtomMap, AtomSet, RowChange, Value};

use super::Commit;
use super::diff::Change;
use super::pending::{Group, Item};
use crate::model::compiled::RowKey;
use crate::model::projected::UnitKey;
use crate::reconcile::commit::claims;
use crate::reconcile::desired::Desired;

impl Commit {
    /// Compares one entry with the replica. A removal joins the group of the unit that
    /// `caused` it, so that an entry moves between rows in one transaction.
    pub(super) fn touch_entry(
        &mut self,
        desired: &Desired,
        row: &RowKey,
        key: &Arc<str>,
        caused: Option<&UnitKey>,
    ) {
        let item = Item::Entry(row.clone(), key.clone());
        let owners = desired.entries().get(row, key);
        if !self.starting {
            self.notify.extend(owners.iter().map(|(unit, _)| unit.clone()));
        }
        if self.entry_change(desired, row, key).is_none() {
            return self.close(&item);
        }
        let group = match owners.first().map(|(unit, _)| unit).or(caused) {
            Some(unit) => Group::Unit(unit.clone()),
            None => self.pending.group_of(&item).cloned().unwrap_or_else(|| Group::Leftover(row.clone())),
        };
        self.pending.open(item, group, owners.is_empty());
    }

    /// Compares all entries of a row.
    pub(super) fn touch_entries(&mut self, desired: &Desired, row: &RowKey) {
        for key in self.entry_keys(desired, row) {
            self.touch_entry(desired, row, &key, None);
        }
    }

    /// The keys that a row has or must have.
    pub(super) fn entry_keys(&self, desired: &Desired, row: &RowKey) -> BTreeSet<Arc<str>> {
        let mut keys = changed_keys(None, self.entries(desired, row));
        keys.extend(desired.entries().keys(row).cloned());
        keys
    }

    /// The change that an entry needs. Only desired rows are changed.
    pub(super) fn entry_change(&self, desired: &Desired, row: &RowKey, key: &Arc<str>) -> Option<Change> {
        desired.owner(row)?;
        let atom = Atom::from(key);
        let current = match self.entries(desired, row) {
            Some(Value::Map(map)) => map.get(&atom).map(Atom::as_str),
            Some(Value::Set(set)) => set.contains(&atom).then_some(None),
            _ => None,
        };
        let wanted = desired.entries().get(row, key).first().map(|(_, value)| value.as_deref());
        let only = || AtomSet::from_iter([atom.clone()]);
        match (wanted, current) {
            _ if wanted == current => None,
            (Some(Some(value)), _) => {
                Some(Change::Keys { set: AtomMap::from_iter([(atom, value.into())]), remove: AtomSet::new() })
            }
            (Some(None), _) => Some(Change::Elements { add: only(), remove: AtomSet::new() }),
            _ if !claims::entry(row.table, key) || desired.entry_kept(row.table, key) => None,
            (None, Some(None)) => Some(Change::Elements { add: AtomSet::new(), remove: only() }),
            (None, _) => Some(Change::Keys { set: AtomMap::new(), remove: only() }),
        }
    }

    fn entries(&self, desired: &Desired, row: &RowKey) -> Option<&Value> {
        let column = row.entry_column()?;
        self.index.row(row.table, &self.resolve_key(desired, row)?)?.get(column)
    }
}

/// The keys of a column that a replica update affects.
pub(crate) fn changed_in(change: &RowChange, column: &str) -> BTreeSet<Arc<str>> {
    let [old, new] = [&change.old, &change.new].map(|row| row.as_ref().and_then(|row| row.get(column)));
    changed_keys(old, new)
}

fn changed_keys(old: Option<&Value>, new: Option<&Value>) -> BTreeSet<Arc<str>> {
    let [old_map, new_map] =
        [old, new].map(|value| value.and_then(Value::as_map).cloned().unwrap_or_default());
    let [old_set, new_set] =
        [old, new].map(|value| value.and_then(Value::as_set).cloned().unwrap_or_default());
    let (removed, added) = old_set.delta(&new_set);
    let keys = old_map.changed_keys(&new_map);
    keys.iter().chain(&removed).chain(&added).filter_map(Atom::as_str).map(Arc::from).collect()
}
