//! Map entries and string elements, each with the units that want it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::model::compiled::{EntryFact, RowKey};
use crate::model::projected::UnitKey;

/// A unit and the value that it gives an entry.
pub(crate) type Stated = (UnitKey, Option<Arc<str>>);

/// Entries by row and key. Where units disagree, the smallest unit key wins.
#[derive(Default)]
pub(crate) struct Entries(pub(super) BTreeMap<RowKey, BTreeMap<Arc<str>, Vec<Stated>>>);

impl Entries {
    /// Replaces a unit's entries and returns those that changed.
    pub(super) fn update(
        &mut self,
        unit: &UnitKey,
        old: &[EntryFact],
        new: &[EntryFact],
    ) -> BTreeSet<(RowKey, Arc<str>)> {
        let (old, new): (BTreeSet<_>, BTreeSet<_>) = (old.iter().collect(), new.iter().collect());
        for entry in new.difference(&old) {
            let units = self.0.entry(entry.row.clone()).or_default().entry(entry.key.clone()).or_default();
            units.reserve_exact(1);
            units.push((unit.clone(), entry.value.clone()));
            units.sort();
        }
        for entry in old.difference(&new) {
            let Some(row) = self.0.get_mut(&entry.row) else { continue };
            let Some(units) = row.get_mut(&entry.key) else { continue };
            units.retain(|(other, value)| (other, value) != (unit, &entry.value));
            if units.is_empty() {
                row.remove(&entry.key);
            }
            if row.is_empty() {
                self.0.remove(&entry.row);
            }
        }
        old.symmetric_difference(&new).map(|entry| (entry.row.clone(), entry.key.clone())).collect()
    }

    /// The units that want an entry, the winner first.
    pub(crate) fn get(&self, row: &RowKey, key: &str) -> &[Stated] {
        self.0.get(row).and_then(|row| row.get(key)).map_or(&[], Vec::as_slice)
    }

    /// The keys that a row must have.
    pub(crate) fn keys(&self, row: &RowKey) -> impl Iterator<Item = &Arc<str>> {
        self.0.get(row).into_iter().flat_map(BTreeMap::keys)
    }
}
