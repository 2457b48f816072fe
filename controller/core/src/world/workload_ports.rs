//! Ports of workloads, of each network by themselves: which of them pods have, and which are kept
//! for pods to come. Every decision about one of thousands asks for counts, so nothing is walked
//! through that can be counted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::retain::WorkloadKey;

/// Ports of one workload on the network of one provider.
#[derive(Default)]
pub(super) struct WorkloadPorts {
    /// Those that have a lease.
    members: BTreeSet<Arc<str>>,
    /// Those of them that no pod has.
    idle: BTreeSet<Arc<str>>,
    /// Those of them that a pod has. (What is about to be freed is neither.)
    busy: BTreeSet<Arc<str>>,
}

/// What a port is to its workload.
#[derive(Clone, Copy)]
pub(super) struct PortState {
    pub(super) leased: bool,
    pub(super) idle: bool,
    pub(super) busy: bool,
}

impl WorkloadPorts {
    /// The ports that no pod has, in order.
    pub(super) fn idle(&self) -> impl DoubleEndedIterator<Item = &Arc<str>> {
        self.idle.iter()
    }

    /// There may be so many addresses; pods have some, and of what is left the first ports that
    /// nobody has: this is one of those.
    pub(super) fn has_room(&self, port: &Arc<str>, may: usize) -> bool {
        let left = may.saturating_sub(self.busy.len() - usize::from(self.busy.contains(port)));
        let others = self.idle.len() - usize::from(self.idle.contains(port));
        // Mostly there is room for all of them.
        others < left || self.idle.range::<Arc<str>, _>(..port).take(left).count() < left
    }

    fn put(&mut self, port: &Arc<str>, standing: PortState) -> bool {
        let put = |ports: &mut BTreeSet<Arc<str>>, inside: bool| {
            if inside {
                ports.insert(port.clone())
            } else {
                ports.remove(port);
                false
            }
        };
        let joined = put(&mut self.members, standing.leased);
        let idles = put(&mut self.idle, standing.idle);
        put(&mut self.busy, standing.busy);
        joined || idles
    }
}

/// All of them.
#[derive(Default)]
pub(super) struct WorkloadPortIndex(BTreeMap<WorkloadKey, BTreeMap<Arc<str>, WorkloadPorts>>);

impl WorkloadPortIndex {
    /// Of a workload on the network of a provider.
    pub(super) fn of(&self, workload: &WorkloadKey, provider: &str) -> Option<&WorkloadPorts> {
        self.0.get(workload)?.get(provider)
    }

    /// Ports of a workload that no pod has, on all of its networks.
    pub(super) fn idle(&self, workload: &WorkloadKey) -> impl Iterator<Item = &Arc<str>> {
        self.0.get(workload).into_iter().flat_map(BTreeMap::values).flat_map(WorkloadPorts::idle)
    }

    /// Says whether there is one more that has a lease, or that nobody has.
    pub(super) fn put(
        &mut self,
        (workload, provider): (&WorkloadKey, &Arc<str>),
        port: &Arc<str>,
        standing: PortState,
    ) -> bool {
        let networks = self.0.entry(workload.clone()).or_default();
        let crowd = networks.entry(provider.clone()).or_default();
        let more = crowd.put(port, standing);
        if crowd.members.is_empty() && crowd.idle.is_empty() && crowd.busy.is_empty() {
            networks.remove(provider);
            if networks.is_empty() {
                self.0.remove(workload);
            }
        }
        more
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::facts::Kind;

    fn key() -> WorkloadKey {
        (Kind::Deployment, "web".into(), "api".into())
    }

    fn put(
        crowds: &mut WorkloadPortIndex,
        provider: &str,
        port: &str,
        [leased, idle, busy]: [bool; 3],
    ) -> bool {
        crowds.put((&key(), &provider.into()), &port.into(), PortState { leased, idle, busy })
    }

    const IDLE: [bool; 3] = [true, true, false];
    const BUSY: [bool; 3] = [true, false, true];
    const GONE: [bool; 3] = [false; 3];

    /// Which of the ports have room, by counting one by one.
    fn counted(busy: &[&str], idle: &[&str], port: &str, may: usize) -> bool {
        let others = busy.iter().filter(|other| **other != port).count();
        let before = idle.iter().filter(|other| **other < port).count();
        before < may.saturating_sub(others)
    }

    #[test]
    fn counts_are_those_of_the_ports_of_one_network() {
        let mut crowds = WorkloadPortIndex::default();
        let (busy, idle) = (["a", "d", "g"], ["b", "c", "e", "f"]);
        for port in busy {
            assert!(put(&mut crowds, "ovn", port, BUSY));
        }
        for port in idle {
            assert!(put(&mut crowds, "ovn", port, IDLE));
            assert!(!put(&mut crowds, "ovn", port, IDLE), "no second time");
        }
        // As many of another network count for nothing.
        for port in ["a.net", "b.net", "c.net", "d.net"] {
            put(&mut crowds, "net.web.ovn", port, BUSY);
        }
        let crowd = crowds.of(&key(), "ovn").unwrap();
        for may in 0..10 {
            for port in ["a", "b", "c", "d", "e", "f", "g", "h"] {
                let room = crowd.has_room(&port.into(), may);
                assert_eq!(room, counted(&busy, &idle, port, may), "{port} of {may}");
            }
        }
        assert_eq!(crowds.idle(&key()).map(|port| &**port).collect::<Vec<_>>(), idle);
    }

    #[test]
    fn nothing_is_left_of_those_that_went() {
        let mut crowds = WorkloadPortIndex::default();
        for provider in ["ovn", "net.web.ovn"] {
            put(&mut crowds, provider, "a", BUSY);
            assert!(put(&mut crowds, provider, "a", IDLE), "nobody has it any more");
        }
        assert_eq!(crowds.idle(&key()).count(), 2);
        for provider in ["ovn", "net.web.ovn"] {
            assert!(!put(&mut crowds, provider, "a", GONE));
        }
        assert!(crowds.0.is_empty());
    }
}
