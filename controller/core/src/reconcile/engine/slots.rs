//! Maps keys to dense ids, for the units and reads of the dependency graph.
//!
//! Each key is stored once, next to its value, and the hash table holds only ids and hashes. A large cluster has a
//! million keys, so slots live in fixed blocks: a growing vector could waste as much again.

use std::hash::{BuildHasher, Hash, RandomState};

use hashbrown::HashTable;

/// Slots of a block.
const BLOCK: usize = 256;

/// Keys of type `K`, each with an id and a `V`.
pub(super) struct Slots<K, V> {
    blocks: Vec<Vec<Option<(K, V)>>>,
    free: Vec<u32>,
    /// With each id is its key's hash, so that the table grows without reading keys.
    table: HashTable<(u32, u32)>,
    hasher: RandomState,
}

impl<K, V> Default for Slots<K, V> {
    fn default() -> Self {
        Self { blocks: Vec::new(), free: Vec::new(), table: HashTable::new(), hasher: RandomState::default() }
    }
}

/// The table uses both the lowest and the highest bits.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl<K: Eq + Hash, V> Slots<K, V> {
    fn hash(&self, key: &K) -> u32 {
        u32::try_from(self.hasher.hash_one(key) >> 32).unwrap_or_default()
    }

    /// Number of keys.
    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    /// The number of a key.
    pub(super) fn find(&self, key: &K) -> Option<u32> {
        let hash = self.hash(key);
        let same = |(id, other): &(u32, u32)| *other == hash && self.get(*id).is_some_and(|(k, _)| k == key);
        self.table.find(spread(hash), same).map(|(id, _)| *id)
    }

    /// The key and value of an id.
    pub(super) fn get(&self, id: u32) -> Option<&(K, V)> {
        let id = id as usize;
        self.blocks.get(id / BLOCK)?.get(id % BLOCK)?.as_ref()
    }

    /// The mutable value of an id.
    pub(super) fn get_mut(&mut self, id: u32) -> Option<&mut V> {
        let id = id as usize;
        self.blocks.get_mut(id / BLOCK)?.get_mut(id % BLOCK)?.as_mut().map(|(_, value)| value)
    }

    /// What belongs to a key.
    pub(super) fn by_key(&self, key: &K) -> Option<&V> {
        self.get(self.find(key)?).map(|(_, value)| value)
    }

    /// Assigns an id to a new key.
    pub(super) fn insert(&mut self, key: K, value: V) -> u32 {
        let hash = self.hash(&key);
        let Self { blocks, free, table, .. } = self;
        let id = free.pop().unwrap_or_else(|| {
            if blocks.last().is_none_or(|block| block.len() == BLOCK) {
                blocks.push(Vec::with_capacity(BLOCK));
            }
            let before = (blocks.len() - 1) * BLOCK;
            let last = blocks.last_mut();
            let place = last.map_or(0, |block| {
                block.push(None);
                block.len() - 1
            });
            u32::try_from(before + place).unwrap_or(u32::MAX)
        });
        let place = id as usize;
        if let Some(empty) = blocks.get_mut(place / BLOCK).and_then(|block| block.get_mut(place % BLOCK)) {
            *empty = Some((key, value));
        }
        table.insert_unique(spread(hash), (id, hash), |(_, hash)| spread(*hash));
        id
    }

    /// Takes a number back.
    pub(super) fn remove(&mut self, id: u32) -> Option<(K, V)> {
        let place = id as usize;
        let taken = self.blocks.get_mut(place / BLOCK)?.get_mut(place % BLOCK)?.take()?;
        if let Ok(entry) = self.table.find_entry(spread(self.hash(&taken.0)), |(other, _)| *other == id) {
            entry.remove();
        }
        self.free.push(id);
        Some(taken)
    }

    /// All keys and values, in id order.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.blocks.iter().flatten().flatten()
    }

    /// Memory in bytes, excluding what keys and values point to.
    pub(super) fn bytes(&self) -> usize {
        let slots = self.blocks.len() * BLOCK * size_of::<Option<(K, V)>>();
        // Each bucket has an id, a hash and a control byte, and the load factor is 7/8.
        slots
            + self.table.capacity() * 8 / 7 * (size_of::<(u32, u32)>() + 1)
            + self.free.capacity() * size_of::<u32>()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Behaves like a map, and a key's id is stable until the key is removed.
        #[test]
        fn behave_like_a_map(steps in prop::collection::vec((0u16..700, any::<u8>(), any::<bool>()), 0..2000)) {
            let mut slots: Slots<u16, u8> = Slots::default();
            let mut model: BTreeMap<u16, (u32, u8)> = BTreeMap::new();
            for (key, value, insert) in steps {
                match (model.get_mut(&key), insert) {
                    (None, true) => {
                        prop_assert_eq!(slots.find(&key), None);
                        let id = slots.insert(key, value);
                        model.insert(key, (id, value));
                    }
                    (Some((id, kept)), true) => {
                        *slots.get_mut(*id).unwrap() = value;
                        *kept = value;
                    }
                    (Some((id, kept)), false) => {
                        prop_assert_eq!(slots.remove(*id), Some((key, *kept)));
                        prop_assert_eq!(slots.remove(*id), None);
                        model.remove(&key);
                    }
                    (None, false) => prop_assert_eq!(slots.by_key(&key), None),
                }
            }
            prop_assert_eq!(slots.len(), model.len());
            for (key, (id, value)) in &model {
                prop_assert_eq!(slots.find(key), Some(*id));
                prop_assert_eq!(slots.get(*id), Some(&(*key, *value)));
                prop_assert_eq!(slots.by_key(key), Some(value));
            }
            let listed: BTreeMap<u16, u8> = slots.iter().copied().collect();
            prop_assert_eq!(listed, model.iter().map(|(key, (_, value))| (*key, *value)).collect());
        }
    }
}
