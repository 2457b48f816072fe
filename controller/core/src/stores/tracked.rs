//! A map of derived values that records which keys changed.

use std::collections::BTreeMap;
use std::ops::Deref;

/// Reads as a [`BTreeMap`]. It has no mutable access, so no change goes unrecorded.
#[derive(Clone)]
pub(crate) struct Tracked<K, V> {
    values: BTreeMap<K, V>,
    changed: Vec<K>,
}

impl<K, V> Default for Tracked<K, V> {
    fn default() -> Self {
        Self { values: BTreeMap::new(), changed: Vec::new() }
    }
}

impl<K, V> Deref for Tracked<K, V> {
    type Target = BTreeMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.values
    }
}

impl<K: Ord + Clone, V: PartialEq> Tracked<K, V> {
    /// Sets or removes a value, and returns whether that changed it.
    pub(crate) fn set(&mut self, key: &K, value: Option<V>) -> bool {
        if self.values.get(key) == value.as_ref() {
            return false;
        }
        match value {
            Some(value) => self.values.insert(key.clone(), value),
            None => self.values.remove(key),
        };
        self.changed.push(key.clone());
        true
    }

    /// Replaces all values.
    pub(crate) fn replace(&mut self, values: impl IntoIterator<Item = (K, impl Into<V>)>) {
        let mut old = std::mem::take(&mut self.values);
        for (key, value) in values {
            let value = value.into();
            let value = old.remove(&key).filter(|old| *old == value).unwrap_or_else(|| {
                self.changed.push(key.clone());
                value
            });
            self.values.insert(key, value);
        }
        self.changed.extend(old.into_keys());
    }

    /// The keys that changed since the last call.
    pub(crate) fn take_changed(&mut self) -> impl Iterator<Item = K> + use<K, V> {
        std::mem::take(&mut self.changed).into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_real_changes_are_recorded() {
        let mut map: Tracked<u8, &str> = Tracked::default();
        map.replace([(1, "a"), (2, "b"), (3, "c")]);
        assert_eq!(map.take_changed().count(), 3);
        assert!(!map.set(&1, Some("a")) && !map.set(&9, None));
        map.replace([(1, "a"), (2, "x"), (4, "d")]);
        assert!(map.set(&1, None));
        assert_eq!(map.take_changed().collect::<Vec<_>>(), [2, 4, 3, 1]);
        assert_eq!(*map, BTreeMap::from([(2, "x"), (4, "d")]));
    }
}
