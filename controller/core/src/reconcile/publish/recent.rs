//! A cache of the facts of units whose objects are being written.
//!
//! A unit's facts are needed a few times in a row (for its pod and IP object, before and after each write)
//! and then not for months, so they are recompiled on demand and cached briefly. In a burst far more units
//! wait than fit, so the cache favours those being written over those that arrived last.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::compiled::Facts;
use crate::model::projected::UnitKey;

/// The maximum number of cached units.
const CAPACITY: usize = 2048;

/// The facts, and the order in which they came.
#[derive(Default)]
pub(super) struct Recent {
    facts: BTreeMap<UnitKey, (u64, Arc<Facts>)>,
    order: BTreeMap<u64, UnitKey>,
    sequence: u64,
}

impl Recent {
    pub(super) fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    /// What is kept of a unit.
    pub(super) fn get(&self, unit: &UnitKey) -> Option<&Arc<Facts>> {
        self.facts.get(unit).map(|(_, facts)| facts)
    }

    /// Replaces a unit's cached facts, without evicting another unit.
    pub(super) fn offer(&mut self, unit: &UnitKey, facts: &Arc<Facts>) {
        if let Some((_, kept)) = self.facts.get_mut(unit) {
            *kept = facts.clone();
        } else if self.facts.len() < CAPACITY {
            self.keep(unit, facts);
        }
    }

    /// Caches facts that are needed now, evicting the oldest.
    pub(super) fn keep(&mut self, unit: &UnitKey, facts: &Arc<Facts>) {
        self.remove(unit);
        self.sequence += 1;
        self.facts.insert(unit.clone(), (self.sequence, facts.clone()));
        self.order.insert(self.sequence, unit.clone());
        if self.facts.len() > CAPACITY
            && let Some((_, oldest)) = self.order.pop_first()
        {
            self.facts.remove(&oldest);
        }
    }

    /// Drops a unit's cached facts.
    pub(super) fn remove(&mut self, unit: &UnitKey) {
        if let Some((place, _)) = self.facts.remove(unit) {
            self.order.remove(&place);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::compiled::{Keep, RowKey, Table};

    fn facts(name: &str) -> Arc<Facts> {
        let keeps = vec![Keep::Row(RowKey::new(Table::PortGroup, name))];
        Arc::new(Facts { keeps, ..Facts::default() })
    }

    #[test]
    fn offers_do_not_push_out_what_is_in_use() {
        let unit = |n: usize| UnitKey::Node(n.to_string().into());
        let mut recent = Recent::default();
        (0..CAPACITY + 10).for_each(|n| recent.offer(&unit(n), &facts("a")));
        assert!(recent.get(&unit(0)).is_some() && recent.get(&unit(CAPACITY)).is_none());
        // A known one is never stale.
        recent.offer(&unit(0), &facts("b"));
        assert_eq!(recent.get(&unit(0)), Some(&facts("b")));
        // Facts in use evict the oldest, and then age like any others.
        recent.keep(&unit(CAPACITY), &facts("c"));
        assert!(recent.get(&unit(0)).is_none() && recent.get(&unit(CAPACITY)).is_some());
        recent.keep(&unit(1), &facts("d"));
        assert_eq!((recent.get(&unit(1)), recent.get(&unit(2))), (Some(&facts("d")), Some(&facts("a"))));
        assert_eq!((recent.facts.len(), recent.order.len()), (CAPACITY, CAPACITY));
        (0..=CAPACITY).for_each(|n| recent.remove(&unit(n)));
        assert!(recent.facts.is_empty() && recent.order.is_empty());
    }
}
