//! A multimap that counts how often each pair was added.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Pairs in one sorted map, since most keys have one value. `None` only serves as a range bound.
#[derive(Debug, PartialEq)]
pub(crate) struct Index<K, V>(BTreeMap<(K, Option<V>), u32>);

impl<K, V> Default for Index<K, V> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone, V: Ord> Index<K, V> {
    /// Adds or removes one use of a pair, and says whether the pair appeared or disappeared.
    pub(crate) fn count(&mut self, key: K, value: V, add: bool) -> bool {
        match (self.0.entry((key, Some(value))), add) {
            (Entry::Vacant(entry), true) => {
                entry.insert(1);
                return true;
            }
            (Entry::Occupied(entry), false) if *entry.get() == 1 => {
                entry.remove();
                return true;
            }
            (Entry::Occupied(mut entry), true) => *entry.get_mut() += 1,
            (Entry::Occupied(mut entry), false) => *entry.get_mut() -= 1,
            (Entry::Vacant(_), false) => {}
        }
        false
    }

    /// The values of a key, in order.
    pub(crate) fn get(&self, key: K) -> impl Iterator<Item = &V> {
        let pairs = self.0.range((key.clone(), None)..);
        pairs.map_while(move |((other, value), _)| value.as_ref().filter(|_| *other == key))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
