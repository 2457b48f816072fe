//! A map that records its own changes.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::StoreKey;
use crate::model::verify::Differences;

/// Values in groups. Units read a group as a whole, under the key that `read_key` gives it.
#[derive(Clone)]
pub(super) struct Store<G, K, V> {
    /// `None` only serves as a range bound.
    values: BTreeMap<(G, Option<K>), V>,
    pub(super) read_key: fn(G) -> StoreKey,
    pub(super) changed: Vec<StoreKey>,
}

impl<G: Ord + Clone + Debug, K: Ord + Debug, V: PartialEq + Debug> Store<G, K, V> {
    pub(super) fn new(read_key: fn(G) -> StoreKey) -> Self {
        Self { values: BTreeMap::new(), read_key, changed: Vec::new() }
    }

    /// Sets or removes a value.
    pub(super) fn set(&mut self, group: G, key: K, value: Option<V>) {
        let key = (group, Some(key));
        if self.values.remove(&key) != value {
            self.changed.push((self.read_key)(key.0.clone()));
        }
        self.values.extend(value.map(|value| (key, value)));
    }

    pub(super) fn group(&self, group: G) -> impl Iterator<Item = &V> {
        let values = self.values.range((group.clone(), None)..);
        values.map_while(move |((other, _), value)| (*other == group).then_some(value))
    }

    pub(super) fn verify(&self, fresh: &Self, found: &mut Differences) {
        found.maps("stored value", &self.values, &fresh.values);
    }
}
