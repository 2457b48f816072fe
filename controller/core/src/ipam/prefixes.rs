//! The prefixes with which pods were started. A pod keeps its prefix when its subnet is widened, and takes the first and
//! last address of that prefix for broadcast or anycast addresses. So those stay unused until the last such pod is gone.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

/// A port's CIDR in one family.
pub(crate) type Prefix = (IpNet, Arc<str>);

/// The ports of each CIDR, counted per pod, since the pods of a VM share its ports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Prefixes(BTreeMap<IpNet, BTreeMap<Arc<str>, usize>>);

impl Prefixes {
    pub(super) fn add(&mut self, (net, port): Prefix) {
        *self.0.entry(net).or_default().entry(port).or_default() += 1;
    }

    pub(super) fn remove(&mut self, (net, port): &Prefix) {
        let Some(ports) = self.0.get_mut(net) else { return };
        match ports.get_mut(port) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(ports.remove(port)),
        }
        if ports.is_empty() {
            self.0.remove(net);
        }
    }

    /// The ends of the narrower prefixes within `cidr`, each with its prefix. Pod authors can write any prefix, so it
    /// counts only if `is_inside` confirms that one of its ports has an address there.
    pub(super) fn former_ends(
        &self,
        cidr: IpNet,
        is_inside: impl Fn(&str, IpNet) -> bool,
    ) -> BTreeMap<IpAddr, IpNet> {
        let within = self.0.range(cidr..=IpNet::from(cidr.broadcast()));
        // Both addresses of a /31 or /127 are hosts.
        let narrower = within
            .filter(|(net, _)| (cidr.prefix_len() + 1..net.max_prefix_len() - 1).contains(&net.prefix_len()));
        let in_use = narrower.filter(|(net, ports)| ports.keys().any(|port| is_inside(port, **net)));
        in_use.flat_map(|(net, _)| [(net.network(), *net), (net.broadcast(), *net)]).collect()
    }
}
