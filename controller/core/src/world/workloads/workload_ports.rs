//! The ports of each workload per network: in use, or retained for future pods. A workload may have
//! thousands, so decisions use counts instead of scans.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::retain::WorkloadKey;

/// Ports of one workload on the network of one provider.
#[derive(Default)]
pub(super) struct WorkloadPorts {
    /// Ports with an allocation.
    members: BTreeSet<Arc<str>>,
    /// Members without a pod.
    idle: BTreeSet<Arc<str>>,
    /// Members with a pod. A port that is being released is neither idle nor busy.
    busy: BTreeSet<Arc<str>>,
}

/// A port's state within its workload.
#[derive(Clone, Copy)]
pub(super) struct PortState {
    pub(in crate::world) allocated: bool,
    pub(super) idle: bool,
    pub(super) busy: bool,
}

impl WorkloadPorts {
    /// The ports that no pod has, in order.
    pub(super) fn idle(&self) -> impl DoubleEndedIterator<Item = &Arc<str>> {
        self.idle.iter()
    }

    /// Whether this port is among the first idle ones that fit in a limit of `may` addresses.
    pub(in crate::world) fn has_room(&self, port: &Arc<str>, may: usize) -> bool {
        let left = may.saturating_sub(self.busy.len() - usize::from(self.busy.contains(port)));
        let others = self.idle.len() - usize::from(self.idle.contains(port));
        // Usually all of them fit.
        others < left || self.idle.range::<Arc<str>, _>(..port).take(left).count() < left
    }

    fn put(&mut self, port: &Arc<str>, state: PortState) -> bool {
        let put = |ports: &mut BTreeSet<Arc<str>>, inside: bool| {
            if inside {
                ports.insert(port.clone())
            } else {
                ports.remove(port);
                false
            }
        };
        let joined = put(&mut self.members, state.allocated);
        let idles = put(&mut self.idle, state.idle);
        put(&mut self.busy, state.busy);
        joined || idles
    }
}

/// All of them.
#[derive(Default)]
pub(super) struct WorkloadPortIndex(BTreeMap<WorkloadKey, BTreeMap<Arc<str>, WorkloadPorts>>);

impl WorkloadPortIndex {
    /// Of a workload on the network of a provider.
    pub(in crate::world) fn of(&self, workload: &WorkloadKey, provider: &str) -> Option<&WorkloadPorts> {
        self.0.get(workload)?.get(provider)
    }

    /// Ports of a workload that no pod has, on all of its networks.
    pub(super) fn idle(&self, workload: &WorkloadKey) -> impl Iterator<Item = &Arc<str>> {
        self.0.get(workload).into_iter().flat_map(BTreeMap::values).flat_map(WorkloadPorts::idle)
    }

    /// Updates a port, and returns whether the members or the idle ports grew.
    pub(in crate::world) fn put(
        &mut self,
        (workload, provider): (&WorkloadKey, &Arc<str>),
        port: &Arc<str>,
        state: PortState,
    ) -> bool {
        let networks = self.0.entry(workload.clone()).or_default();
        let ports_of = networks.entry(provider.clone()).or_default();
        let more = ports_of.put(port, state);
        if ports_of.members.is_empty() && ports_of.idle.is_empty() && ports_of.busy.is_empty() {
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
    use crate::model::compiled::Kind;

    fn key() -> WorkloadKey {
        (Kind::Deployment, "web".into(), "api".into())
    }

    fn put(
        workload_ports: &mut WorkloadPortIndex,
        provider: &str,
        port: &str,
        [allocated, idle, busy]: [bool; 3],
    ) -> bool {
        workload_ports.put((&key(), &provider.into()), &port.into(), PortState { allocated, idle, busy })
    }

    const IDLE: [bool; 3] = [true, true, false];
    const BUSY: [bool; 3] = [true, false, true];
    const GONE: [bool; 3] = [false; 3];

    /// The reference result, by counting.
    fn counted(busy: &[&str], idle: &[&str], port: &str, may: usize) -> bool {
        let others = busy.iter().filter(|other| **other != port).count();
        let before = idle.iter().filter(|other| **other < port).count();
        before < may.saturating_sub(others)
    }

    #[test]
    fn counts_are_those_of_the_ports_of_one_network() {
        let mut workload_ports = WorkloadPortIndex::default();
        let (busy, idle) = (["a", "d", "g"], ["b", "c", "e", "f"]);
        for port in busy {
            assert!(put(&mut workload_ports, "ovn", port, BUSY));
        }
        for port in idle {
            assert!(put(&mut workload_ports, "ovn", port, IDLE));
            assert!(!put(&mut workload_ports, "ovn", port, IDLE), "no second time");
        }
        // Ports on another network do not count.
        for port in ["a.net", "b.net", "c.net", "d.net"] {
            put(&mut workload_ports, "net.web.ovn", port, BUSY);
        }
        let ports_of = workload_ports.of(&key(), "ovn").unwrap();
        for may in 0..10 {
            for port in ["a", "b", "c", "d", "e", "f", "g", "h"] {
                let room = ports_of.has_room(&port.into(), may);
                assert_eq!(room, counted(&busy, &idle, port, may), "{port} of {may}");
            }
        }
        assert_eq!(workload_ports.idle(&key()).map(|port| &**port).collect::<Vec<_>>(), idle);
    }

    #[test]
    fn deleted_ports_leave_no_state() {
        let mut workload_ports = WorkloadPortIndex::default();
        for provider in ["ovn", "net.web.ovn"] {
            put(&mut workload_ports, provider, "a", BUSY);
            assert!(put(&mut workload_ports, provider, "a", IDLE), "nobody has it any more");
        }
        assert_eq!(workload_ports.idle(&key()).count(), 2);
        for provider in ["ovn", "net.web.ovn"] {
            assert!(!put(&mut workload_ports, provider, "a", GONE));
        }
        assert!(workload_ports.0.is_empty());
    }
}
