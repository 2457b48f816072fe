//! Whether a kind has many objects. Its readers recompile only when the answer changes.

use super::{StoreKey, StoreReader, Stores};
use crate::model::compiled::{Kind, Table};

impl Stores {
    pub(super) fn count_object(&mut self, kind: Kind, added: bool) {
        let count = self.counts.entry(kind).or_default();
        let larger = *count + usize::from(added);
        *count = larger - usize::from(!added);
        if larger.is_power_of_two() {
            self.changed.push(StoreKey::AtLeast(kind, larger));
        }
    }
}

impl StoreReader<'_> {
    /// Whether a kind has `N` objects. Half as many suffice once the database has the row that they call for, so that
    /// one object cannot switch the rows back and forth.
    pub(crate) fn has_many<const N: usize>(
        self,
        kind: Kind,
        table: Table,
        row: impl FnOnce() -> String,
    ) -> bool {
        const { assert!(N.is_power_of_two()) };
        let at_least = |number| {
            self.record(StoreKey::AtLeast(kind, number));
            self.stores.counts.get(&kind).is_some_and(|count| *count >= number)
        };
        at_least(N) || (at_least(N / 2) && self.in_database(table, &row()))
    }
}
