//! The pods and the addresses of domain names that are gone, for the flow records that outlive them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use super::pacing::Change;
use crate::compile::domain_names::resolved;
use crate::model::compiled::Kind;
use crate::model::projected::Allocation;
use crate::model::watched::{Object, Pod};
use crate::world::{World, ends};

/// About 15,000 usual pods. The namespace that takes the most loses its oldest first.
const MAX_POD_BYTES: usize = 16 << 20;
const ADDRESSES_PER_NAME: usize = 5000;

/// A pod's hold on an address.
pub(super) struct Tenure {
    pub(super) pod: Arc<Pod>,
    pub(super) subnet: Arc<str>,
    /// Its last second, as a Unix time.
    pub(super) until: i64,
}

/// An address and a pod's UID.
type Key = (IpAddr, Arc<str>);

#[derive(Default)]
struct Share {
    bytes: usize,
    /// Oldest first, with their sizes.
    keys: VecDeque<(Key, usize)>,
}

#[derive(Default)]
pub(super) struct History {
    tenures: BTreeMap<Key, Tenure>,
    namespaces: BTreeMap<Arc<str>, Share>,
    bytes: usize,
    /// When each address last left each DNSNameResolver.
    expired: BTreeMap<Arc<str>, BTreeMap<IpAddr, i64>>,
}

impl History {
    /// Notes what a change removes, before the world applies it.
    pub(super) fn before(&mut self, world: &World, change: &Change, now: i64) {
        if ![Kind::Pod, Kind::DnsNameResolver].contains(&change.object.kind) {
            return;
        }
        match (world.object(&change.object), &change.new) {
            (Some(Object::Pod(old)), new) => {
                let until = match new {
                    Some(Object::Pod(new))
                        if new.meta.uid == old.meta.uid && !matches!(&*new.phase, "Succeeded" | "Failed") =>
                    {
                        new.meta.deleting_at
                    }
                    _ => Some(now),
                };
                if let Some(until) = until {
                    self.add_pod(&old, &ends::allocations(world, &old), until);
                }
            }
            (Some(Object::DnsNameResolver(old)), Some(Object::DnsNameResolver(new))) => {
                let expired = self.expired.entry(old.meta.name.clone()).or_default();
                expired.extend(resolved(&old).difference(&resolved(new)).map(|ip| (*ip, now)));
                if expired.len() > ADDRESSES_PER_NAME {
                    let mut times = Vec::from_iter(expired.values().copied());
                    let (_, median, _) = times.select_nth_unstable(ADDRESSES_PER_NAME / 2);
                    expired.retain(|_, time| time > median);
                }
            }
            (Some(Object::DnsNameResolver(old)), None) => drop(self.expired.remove(&old.meta.name)),
            _ => {}
        }
    }

    fn add_pod(&mut self, pod: &Pod, allocations: &[Arc<Allocation>], until: i64) {
        let mut pod = pod.clone();
        pod.meta.annotations = Default::default();
        let bytes = size_of::<Pod>() + serde_json::to_vec(&pod).map_or(0, |json| json.len());
        let pod = Arc::new(pod);
        for allocation in allocations {
            for ip in allocation.ips() {
                let key = (ip, pod.meta.uid.clone());
                let tenure = Tenure { pod: pod.clone(), subnet: allocation.subnet.clone(), until };
                if let Some(known) = self.tenures.get_mut(&key) {
                    known.until = until;
                    continue;
                }
                self.tenures.insert(key.clone(), tenure);
                let share = self.namespaces.entry(pod.meta.namespace.clone()).or_default();
                share.keys.push_back((key, bytes));
                share.bytes += bytes;
                self.bytes += bytes;
            }
        }
        self.make_room();
    }

    fn make_room(&mut self) {
        while self.bytes > MAX_POD_BYTES
            && let Some(largest) = self.namespaces.values_mut().max_by_key(|share| share.bytes)
        {
            let count = largest.keys.len().div_ceil(8);
            for (key, bytes) in largest.keys.drain(..count) {
                self.tenures.remove(&key);
                largest.bytes -= bytes;
                self.bytes -= bytes;
            }
            self.namespaces.retain(|_, share| !share.keys.is_empty());
        }
    }

    /// The pods that had an address, in any subnet.
    pub(super) fn tenures(&self, ip: IpAddr) -> impl Iterator<Item = &Tenure> {
        let following = self.tenures.range((ip, Arc::default())..);
        following.take_while(move |((address, _), _)| *address == ip).map(|(_, tenure)| tenure)
    }

    /// When pods gave up addresses that others have got since, from a time on.
    pub(super) fn handovers(&self, world: &World, from: i64) -> BTreeSet<(i64, IpAddr)> {
        let mut ends = BTreeMap::<_, BTreeSet<i64>>::new();
        for ((ip, _), tenure) in self.tenures.iter().filter(|(_, tenure)| tenure.until >= from) {
            ends.entry((*ip, &tenure.subnet)).or_default().insert(tenure.until);
        }
        let mut handovers = BTreeSet::new();
        for ((ip, subnet), mut times) in ends {
            if world.holder(subnet, ip).is_none() {
                times.pop_last();
            }
            handovers.extend(times.into_iter().map(|time| (time, ip)));
        }
        handovers
    }

    /// Whether an address has left a resolver since a time.
    pub(super) fn expired_since(&self, resolver: &str, ip: IpAddr, time: i64) -> bool {
        self.expired.get(resolver).and_then(|all| all.get(&ip)).is_some_and(|until| *until >= time)
    }
}
