//! Assigns the ports of a link's address without keeping state.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use serde::Serialize;

use crate::model::strings::digest;

/// The ports that stand for a Service's ports, and for a pod's.
pub(super) const OF_SERVICES: Range<u16> = 2_000..10_000;
pub(super) const OF_PODS: Range<u16> = 10_000..30_000;
/// The source ports of the VPC's own connections. OVN takes a packet to any of the others for a request.
pub(super) const OF_CLIENTS: &str = "30000-65535";
/// Far more than the limits on exports need.
const ATTEMPTS: u32 = 64;

/// Gives each key the port of its hash. Keys that collide all try again, so that a client that still uses the port
/// reaches none of them instead of the wrong one.
pub(super) fn assign<K: Ord + Serialize>(
    keys: impl IntoIterator<Item = K>,
    range: Range<u16>,
) -> BTreeMap<K, u16> {
    let mut waiting = BTreeSet::from_iter(keys);
    let mut taken = BTreeSet::new();
    let mut assigned = BTreeMap::new();
    for attempt in 0..ATTEMPTS {
        let mut wishes = BTreeMap::<u16, Vec<K>>::new();
        for key in std::mem::take(&mut waiting) {
            let hash = u128::from_str_radix(&digest(&(&key, attempt)), 16).unwrap_or_default();
            let offset = u16::try_from(hash % u128::from(range.end - range.start)).unwrap_or_default();
            wishes.entry(range.start + offset).or_default().push(key);
        }
        for (port, keys) in wishes {
            if taken.insert(port) && keys.len() == 1 {
                assigned.extend(keys.into_iter().map(|key| (key, port)));
            } else {
                waiting.extend(keys);
            }
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_distinct_and_few_move_for_new_keys() {
        let before = assign(0..1000, OF_PODS);
        let after = assign(0..1024, OF_PODS);
        assert_eq!(BTreeSet::from_iter(after.values()).len(), 1024);
        assert!(after.values().all(|port| OF_PODS.contains(port)));
        let moved = before.iter().filter(|(key, port)| after[*key] != **port).count();
        assert!(moved <= 5, "{moved} ports moved");
    }
}
