//! The frontends of all Services. An update recomputes only those of the Services that changed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::frontend::{self, Address, Frontend, Kind, Node, Peers};
use super::reserved::Reserved;
use crate::kube::services::{EndpointSlice, Protocol, ProxiedService};
use crate::kube::{PodKey as Key, Snapshot};

type Objects<T> = Arc<BTreeMap<Key, Arc<T>>>;

/// What an update may have changed, with the values from before it.
#[derive(Default)]
pub(super) struct Before {
    pub(super) frontends: BTreeMap<Address, Option<Frontend>>,
    /// Whether each address was a ClusterIP.
    pub(super) cluster_ips: BTreeMap<IpAddr, bool>,
}

/// The Service and its number of ready local endpoints, by health check node port.
pub(super) type HealthPorts = BTreeMap<u16, (Key, usize)>;

pub(super) struct State {
    pub(super) node: Node,
    pub(super) health_ports: HealthPorts,
    /// The UID and the first reserved address of each Service that claims any.
    pub(super) refused: BTreeMap<Key, (Box<str>, Address)>,
    reserved: Reserved,
    services: Objects<ProxiedService>,
    slices: Objects<EndpointSlice>,
    peers: Peers,
    /// The addresses on other nodes of each Service that has any.
    peer_addresses: BTreeMap<Key, Vec<Address>>,
    /// The names of each Service's EndpointSlices.
    slices_of: BTreeMap<Key, Vec<Arc<str>>>,
    /// The Services that use each address. The first one gets it.
    users: BTreeMap<Address, Vec<(Key, Frontend)>>,
}

impl State {
    pub(super) fn new(node: Node) -> Self {
        Self {
            node,
            health_ports: BTreeMap::new(),
            refused: BTreeMap::new(),
            reserved: Reserved::default(),
            services: Arc::default(),
            slices: Arc::default(),
            peers: Arc::default(),
            peer_addresses: BTreeMap::new(),
            slices_of: BTreeMap::new(),
            users: BTreeMap::new(),
        }
    }

    pub(super) fn frontend(&self, address: &Address) -> Option<&Frontend> {
        self.users.get(address)?.first().map(|(_, frontend)| frontend)
    }

    pub(super) fn is_cluster_ip(&self, ip: IpAddr) -> bool {
        let from = self.users.range(Address { ip, protocol: Protocol::Tcp, port: 0 }..);
        let mut users = from.take_while(|(address, _)| address.ip == ip).flat_map(|(_, users)| users);
        users.any(|(_, frontend)| frontend.kind == Kind::ClusterIp)
    }

    pub(super) fn update(
        &mut self,
        services: Snapshot<ProxiedService>,
        slices: Snapshot<EndpointSlice>,
        peers: Peers,
        reserved: Reserved,
    ) -> Before {
        let old_services = std::mem::replace(&mut self.services, services.objects);
        let old_slices = std::mem::replace(&mut self.slices, slices.objects);
        let mut dirty = changed(&old_services, &self.services);
        if !Arc::ptr_eq(&std::mem::replace(&mut self.peers, peers), &self.peers) {
            dirty.extend(
                self.services
                    .iter()
                    .filter(|(_, service)| service.external_local)
                    .map(|(key, _)| key.clone()),
            );
        }
        if std::mem::replace(&mut self.reserved, reserved) != self.reserved {
            let external = self
                .services
                .iter()
                .filter(|(_, it)| !it.external_ips.is_empty() || !it.ingress_ips.is_empty());
            dirty.extend(external.map(|(key, _)| key.clone()));
        }
        for key in changed(&old_slices, &self.slices) {
            let service = |slice: &Arc<EndpointSlice>| (key.0.clone(), Arc::from(&*slice.service));
            if let Some(service) = old_slices.get(&key).map(service) {
                let mut names = self.slices_of.remove(&service).unwrap_or_default();
                names.retain(|name| *name != key.1);
                self.slices_of.extend((!names.is_empty()).then(|| (service.clone(), names)));
                dirty.insert(service);
            }
            if let Some(service) = self.slices.get(&key).map(service) {
                self.slices_of
                    .entry(service.clone())
                    .or_insert_with(|| Vec::with_capacity(1))
                    .push(key.1.clone());
                dirty.insert(service);
            }
        }
        let mut before = Before::default();
        for (key, old) in dirty.iter().filter_map(|key| old_services.get_key_value(key)) {
            self.remove(key, old, &mut before);
        }
        let services = self.services.clone();
        for (key, new) in dirty.iter().filter_map(|key| services.get_key_value(key)) {
            self.insert(key, new, &mut before);
        }
        before
    }

    fn remove(&mut self, key: &Key, service: &ProxiedService, before: &mut Before) {
        let own =
            frontend::addresses(service, &self.node).into_iter().map(|(address, kind, _)| (address, kind));
        let on_peers = self.peer_addresses.remove(key).into_iter().flatten();
        for (address, kind) in own.chain(on_peers.map(|address| (address, Kind::PeerNodePort))) {
            self.remember(address, kind, before);
            let mut users = self.users.remove(&address).unwrap_or_default();
            users.retain(|(user, _)| user != key);
            self.users.extend((!users.is_empty()).then_some((address, users)));
        }
        self.refused.remove(key);
        let owns = |port: &u16| self.health_ports.get(port).is_some_and(|(owner, _)| owner == key);
        if let Some(port) = service.health_port.filter(owns) {
            self.health_ports.remove(&port);
        }
    }

    fn insert(&mut self, key: &Key, service: &ProxiedService, before: &mut Before) {
        let names = self.slices_of.get(key).into_iter().flatten();
        let slices: Vec<&EndpointSlice> = names
            .filter_map(|name| self.slices.get(&(key.0.clone(), name.clone())))
            .map(Arc::as_ref)
            .collect();
        if let Some(port) = service.health_port {
            self.health_ports.insert(port, (key.clone(), frontend::local_endpoints(&slices, &self.node)));
        }
        let on_peers = frontend::peer_frontends(service, &slices, &self.node, &self.peers);
        if !on_peers.is_empty() {
            self.peer_addresses.insert(key.clone(), on_peers.iter().map(|(address, _)| *address).collect());
        }
        for (address, frontend) in
            frontend::frontends(service, &slices, &self.node).into_iter().chain(on_peers)
        {
            if self.reserved.forbids(address, frontend.kind) {
                self.refused.entry(key.clone()).or_insert_with(|| (service.uid.clone(), address));
                continue;
            }
            self.remember(address, frontend.kind, before);
            let users = self.users.entry(address).or_insert_with(|| Vec::with_capacity(1));
            users.push((key.clone(), frontend));
            users.sort_by_key(|(key, frontend)| (frontend.kind, frontend.created, key.clone()));
        }
    }

    fn remember(&self, address: Address, kind: Kind, before: &mut Before) {
        before.frontends.entry(address).or_insert_with(|| self.frontend(&address).cloned());
        if kind == Kind::ClusterIp {
            before.cluster_ips.entry(address.ip).or_insert_with(|| self.is_cluster_ip(address.ip));
        }
    }
}

/// The keys whose objects differ. Unchanged objects are usually the same allocation, so they cost one comparison.
fn changed<T: PartialEq>(old: &Objects<T>, new: &Objects<T>) -> BTreeSet<Key> {
    let mut keys = BTreeSet::new();
    if Arc::ptr_eq(old, new) {
        return keys;
    }
    let mut old = old.iter().peekable();
    for (key, object) in new.iter() {
        if old.next_if(|(_, other)| Arc::ptr_eq(other, object)).is_some() {
            continue;
        }
        keys.extend(
            std::iter::from_fn(|| old.next_if(|(other, _)| *other < key)).map(|(key, _)| key.clone()),
        );
        if old.next_if(|(other, _)| *other == key).is_none_or(|(_, other)| other != object) {
            keys.insert(key.clone());
        }
    }
    keys.extend(old.map(|(key, _)| key.clone()));
    keys
}
