//! Collisions of port names.
//!
//! Logical switch port names are global and object names may contain dots, so pod `node-a` in namespace `b`
//! has the port name of node `a.b`, and pod `localnet` in namespace `wan` that of Subnet `wan`'s localnet
//! port. A tenant must not be able to take such a port, so the pod always yields, gets an event, and gets its
//! port once the name is free.

use std::sync::Arc;

use crds::{keys, names};

use super::allocations::Owner;
use crate::model::watched::Subnet;
use crate::world::{ReadKey, World, project};

impl World {
    /// Why a pod's default interface cannot have its port name. `base` is the name of the pod or its VM.
    pub(in crate::world) fn port_taken(&self, namespace: &str, base: &str) -> Option<String> {
        let port = names::pod_port(base, namespace, keys::DEFAULT_PROVIDER);
        let whose = if let Some(node) = self.node_collision(&port) {
            format!("node {node}; rename the pod")
        } else if let Some(subnet) = self.subnet_collision(&port, namespace, base) {
            format!("Subnet {subnet}; rename the pod")
        } else if let Some(Owner::U2o(subnet)) = self.allocations.wanted.get(&*port) {
            format!("the router of Subnet {subnet}; rename the pod")
        } else {
            let Owner::Attachment(of, pod, provider) = self.allocations.wanted.get(&*port)? else {
                return None;
            };
            format!("interface {provider} of pod {of}/{pod}; rename one of the pods")
        };
        Some(format!("logical switch port {port} is already in use by {whose}"))
    }

    fn node_collision(&self, port: &str) -> Option<&Arc<str>> {
        let (node, _) = self.nodes.get_key_value(port.strip_prefix("node-")?)?;
        Some(node)
    }

    /// Checks a subnet's localnet, querier and router ports.
    fn subnet_collision(&self, port: &str, namespace: &str, name: &str) -> Option<&Arc<str>> {
        let named = self.subnets.get_key_value(namespace);
        let taken = named.filter(|(_, subnet)| match name {
            "localnet" => !subnet.spec.vlan.is_empty(),
            "mcast-querier" => subnet.spec.enable_multicast_snoop,
            _ => false,
        });
        if let Some((subnet, _)) = taken {
            return Some(subnet);
        }
        let mut dashes = port.match_indices('-').filter_map(|(at, _)| {
            let (subnet, object) = self.subnets.get_key_value(&port[..at])?;
            (*self.router_of(object) == port[at + 1..]).then_some(subnet)
        });
        dashes.next()
    }

    fn router_of<'a>(&'a self, subnet: &'a Subnet) -> &'a str {
        if subnet.spec.vpc.is_empty() { &self.config.cluster_router } else { &subnet.spec.vpc }
    }

    /// Re-evaluates pods after a subnet's port names change.
    pub(in crate::world) fn subnet_names(&mut self, old: Option<&Subnet>, new: Option<&Subnet>) {
        let of = |world: &Self, subnet: &Subnet| {
            let (name, spec) = (&subnet.meta.name, &subnet.spec);
            [
                Some(names::switch_port(name, world.router_of(subnet))),
                (!spec.vlan.is_empty()).then(|| names::localnet_port(name)),
                spec.enable_multicast_snoop.then(|| names::mcast_querier(name)),
            ]
        };
        let before = old.map(|subnet| of(self, subnet)).unwrap_or_default();
        let now = new.map(|subnet| of(self, subnet)).unwrap_or_default();
        for (before, now) in before.into_iter().zip(now).filter(|(before, now)| before != now) {
            for port in [before, now].into_iter().flatten() {
                self.reconsider_name(&port);
            }
        }
    }

    /// Gives a port name to an owner that outranks pods.
    pub(in crate::world) fn claim(&mut self, port: &Arc<str>, owner: Owner) {
        match self.allocations.wanted.insert(port.clone(), owner) {
            Some(Owner::Pod(..)) => {
                // The new owner does not inherit the address.
                if self.ipam.lease(port).is_some() {
                    self.allocations.moving.insert(port.clone());
                }
                self.reconsider_name(port);
            }
            None => self.reconsider_name(port),
            Some(_) => {}
        }
    }

    /// Re-evaluates the pod with this port name after another owner takes or frees it.
    pub(in crate::world) fn reconsider_name(&mut self, port: &str) {
        let Some((name, namespace)) = port.rsplit_once('.') else { return };
        let (namespace, name): (Arc<str>, Arc<str>) = (namespace.into(), name.into());
        let mut pods = self.vms.pods_of_vm(&(namespace.clone(), name.clone()));
        pods.push(name);
        let free = !self.allocations.wanted.contains_key(port);
        for pod in pods {
            self.reconsider_pod(&namespace, &pod);
        }
        if free && self.allocations.wanted.contains_key(port) && self.ipam.lease(port).is_some() {
            self.allocations.moving.insert(port.into());
        }
    }

    fn reconsider_pod(&mut self, namespace: &Arc<str>, name: &Arc<str>) {
        let Some(stored) = self.stored_pod(namespace, name) else { return };
        let networks = project::names_networks(&stored.object.meta)
            || self.port_taken(namespace, &self.vms.base_name(namespace, name)).is_some();
        let Some(stored) = self.pods.get_mut(namespace).and_then(|pods| pods.get_mut(name)) else { return };
        if stored.view.networks != networks {
            Arc::make_mut(&mut stored.view).networks = networks;
            self.changed.insert(ReadKey::Pod(namespace.clone(), name.clone()));
        }
        self.project_interfaces(namespace, name);
        self.want_pod(namespace, name);
    }
}
