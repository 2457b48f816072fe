//! The `port_vips` annotation: which OVN ports may answer for each of a subnet's `vips`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{keys, names};

use crate::model::port_options::{self, PortVip};
use crate::model::watched::StringMap;
use crate::world::{ByName, ReadKey, World};

/// Namespace and name.
type Name = (Arc<str>, Arc<str>);
/// Address and port.
type Listed = (Arc<str>, Arc<str>);

/// Who lists what.
#[derive(Default)]
pub(in crate::world) struct PortVips {
    /// Addresses and ports of a pod; pods that list none are not here.
    of_pod: BTreeMap<Name, BTreeSet<Listed>>,
    /// Ports by address, counted per pod, since the pods of a VM share its ports.
    ports: ByName<ByName<usize>>,
}

fn listed(requests: &StringMap) -> impl Iterator<Item = Arc<str>> + '_ {
    port_options::vips(requests)
        .flatten()
        .filter(|vip| matches!(vip, PortVip::Address(_)))
        .map(|vip| vip.to_string().into())
}

impl PortVips {
    /// Ports that list an address.
    pub(in crate::world) fn ports(&self, address: &str) -> BTreeSet<Arc<str>> {
        self.ports.get(address).into_iter().flat_map(|ports| ports.keys().cloned()).collect()
    }

    /// All of them, by address.
    pub(in crate::world) fn all(&self) -> &ByName<ByName<usize>> {
        &self.ports
    }

    /// Replaces a pod's entries, and returns the addresses whose ports changed.
    fn set(&mut self, pod: Name, new: BTreeSet<Listed>) -> Vec<Arc<str>> {
        let old = self.of_pod.remove(&pod).unwrap_or_default();
        let mut changed = Vec::new();
        for (address, port) in new.difference(&old) {
            let count = self.ports.entry(address.clone()).or_default().entry(port.clone()).or_default();
            *count += 1;
            if *count == 1 {
                changed.push(address.clone());
            }
        }
        for (address, port) in old.difference(&new) {
            let Some(ports) = self.ports.get_mut(address) else { continue };
            let Some(count) = ports.get_mut(port) else { continue };
            *count = count.saturating_sub(1);
            if *count == 0 {
                ports.remove(port);
                changed.push(address.clone());
            }
            if ports.is_empty() {
                self.ports.remove(address);
            }
        }
        if !new.is_empty() {
            self.of_pod.insert(pod, new);
        }
        changed
    }
}

impl World {
    /// A pod or its interfaces have changed, or it is gone.
    pub(in crate::world) fn note_port_vips(&mut self, namespace: &Arc<str>, name: &Arc<str>) {
        let mut new = BTreeSet::new();
        if let Some(pod) = self.pod_view(namespace, name).filter(|pod| pod.wants_network) {
            let interfaces = self.interfaces(namespace, name);
            if interfaces.as_ref().is_none_or(|interfaces| interfaces.default) {
                let mut addresses = listed(&pod.requests).peekable();
                if addresses.peek().is_some() {
                    let base = self.vms.base_name(namespace, name);
                    let port: Arc<str> = names::pod_port(&base, namespace, keys::DEFAULT_PROVIDER).into();
                    new.extend(addresses.map(|address| (address, port.clone())));
                }
            }
            for other in interfaces.iter().flat_map(|interfaces| &interfaces.list).filter(|other| other.ovn) {
                new.extend(listed(&other.requests).map(|address| (address, other.port.clone())));
            }
        }
        for address in self.port_vips.set((namespace.clone(), name.clone()), new) {
            self.changed.insert(ReadKey::VipPorts(address));
        }
    }
}
