//! A many-to-many relation that can be read from both sides.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

/// Pairs of an owner and a key. An owner states all of its keys at once.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Relation<O, K> {
    keys: BTreeMap<O, BTreeSet<K>>,
    owners: BTreeMap<K, BTreeSet<O>>,
}

impl<O, K> Default for Relation<O, K> {
    fn default() -> Self {
        Self { keys: BTreeMap::new(), owners: BTreeMap::new() }
    }
}

impl<O: Ord + Clone, K: Ord + Clone> Relation<O, K> {
    /// Replaces an owner's keys, and returns those that it gained or lost.
    pub(crate) fn set(&mut self, owner: &O, keys: impl IntoIterator<Item = K>) -> Vec<K> {
        let (old, new) = (self.keys.remove(owner).unwrap_or_default(), BTreeSet::from_iter(keys));
        let changed: Vec<K> = old.symmetric_difference(&new).cloned().collect();
        for key in &changed {
            let owners = self.owners.entry(key.clone()).or_default();
            if !owners.remove(owner) {
                owners.insert(owner.clone());
            } else if owners.is_empty() {
                self.owners.remove(key);
            }
        }
        if !new.is_empty() {
            self.keys.insert(owner.clone(), new);
        }
        changed
    }

    pub(crate) fn keys<'a, Q: Ord + ?Sized>(
        &'a self,
        owner: &Q,
    ) -> impl Iterator<Item = &'a K> + use<'a, O, K, Q>
    where
        O: Borrow<Q>,
    {
        self.keys.get(owner).into_iter().flatten()
    }

    /// In ascending order.
    pub(crate) fn owners<'a, Q: Ord + ?Sized>(
        &'a self,
        key: &Q,
    ) -> impl DoubleEndedIterator<Item = &'a O> + use<'a, O, K, Q>
    where
        K: Borrow<Q>,
    {
        self.owners.get(key).into_iter().flatten()
    }

    /// The stored key, if it has an owner.
    pub(crate) fn key(&self, key: &K) -> Option<&K> {
        self.owners.get_key_value(key).map(|(key, _)| key)
    }

    /// The keys that have an owner, from this one on.
    pub(crate) fn keys_from(&self, first: K) -> impl Iterator<Item = &K> {
        self.owners.range(first..).map(|(key, _)| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_follow_a_change_and_nothing_stays() {
        let mut relation = Relation::default();
        assert_eq!(relation.set(&'b', [1, 2]), [1, 2]);
        relation.set(&'a', [2]);
        assert_eq!(relation.set(&'b', [2, 3]), [1, 3]);
        assert!(relation.owners(&2).eq(&['a', 'b']) && relation.keys(&'b').eq(&[2, 3]));
        assert!(relation.keys_from(0).eq(&[2, 3]));
        relation.set(&'a', []);
        relation.set(&'b', []);
        assert_eq!(relation, Relation::default());
    }
}
