//! The state of ProviderNetworks on each node, from node labels and annotations and from the error
//! annotations of kube-ovn-cni pods. A node heartbeat recomputes nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use crds::{CustomInterface, keys};

use super::{bindings, vlans};
use crate::model::projected::{ProviderFold, ProviderNode, ProviderView};
use crate::model::watched::{Meta, Pod, ProviderNetwork};
use crate::world::{ByName, Views, World};

/// The `app` label of the node daemon's pods.
const AGENTS: &str = "kube-ovn-cni";
const ERROR: &str = ".provider-network.kubernetes.io/err_mesg";
/// The common part of a node's ProviderNetwork annotations.
const ABOUT: &str = ".provider-network.kubernetes.io/";

/// All provider networks.
#[derive(Default)]
pub(in crate::world) struct Providers {
    pub(in crate::world) objects: ByName<Arc<ProviderNetwork>>,
    pub(in crate::world) views: Views<ProviderView>,
    /// The errors of each daemon pod, with its node.
    errors: BTreeMap<(Arc<str>, Arc<str>), NodeErrors>,
    pub(in crate::world) stale: bool,
}

/// Error messages by network.
type Errors = BTreeMap<Arc<str>, Arc<str>>;

/// A node and its errors.
type NodeErrors = (Arc<str>, Errors);

/// The errors in a daemon pod's annotations.
fn errors(pod: &Pod) -> Errors {
    if pod.meta.labels.get("app").is_none_or(|app| &**app != AGENTS) {
        return Errors::new();
    }
    let all = pod.meta.annotations.iter();
    all.filter_map(|(key, message)| Some((key.strip_suffix(ERROR)?.into(), message.clone()))).collect()
}

/// A node's ProviderNetwork annotations.
pub(in crate::world) fn asks(meta: &Meta) -> Vec<(Arc<str>, Arc<str>)> {
    let all = meta.annotations.iter().filter(|(key, _)| key.contains(ABOUT));
    all.map(|(key, value)| (key.clone(), value.clone())).collect()
}

impl Providers {
    pub(in crate::world) fn set_provider(&mut self, network: Arc<ProviderNetwork>) {
        self.objects.insert(network.meta.name.clone(), network);
        self.stale = true;
    }

    pub(in crate::world) fn remove_provider(&mut self, name: &Arc<str>) {
        self.objects.remove(name);
        self.stale = true;
    }

    /// Records a pod update or, with `None`, its deletion.
    pub(in crate::world) fn note_agent(&mut self, namespace: &Arc<str>, name: &Arc<str>, pod: Option<&Pod>) {
        let said = pod.map(errors).filter(|said| !said.is_empty());
        if said.is_none() && self.errors.is_empty() {
            return;
        }
        let key = (namespace.clone(), name.clone());
        let before = match (said, pod) {
            (Some(said), Some(pod)) => {
                let now = (pod.node.clone(), said);
                let before = self.errors.insert(key.clone(), now);
                if before.as_ref() == self.errors.get(&key) {
                    return;
                }
                true
            }
            _ => self.errors.remove(&key).is_some(),
        };
        self.stale |= before;
    }
}

impl World {
    /// Recomputes the views if an input has changed.
    pub(super) fn project_providers(&mut self) {
        if !std::mem::take(&mut self.providers.stale) {
            return;
        }
        let mut users: ByName<Vec<Arc<str>>> = BTreeMap::new();
        for (name, vlan) in &self.vlans.objects {
            users.entry(vlans::place(vlan).1).or_default().push(name.clone());
        }
        let now: ByName<ProviderView> = self
            .providers
            .objects
            .iter()
            .map(|(name, network)| {
                (name.clone(), self.provider(network, users.remove(name).unwrap_or_default()))
            })
            .collect();
        self.providers.views.replace(now);
    }

    fn provider(&self, network: &ProviderNetwork, users: Vec<Arc<str>>) -> ProviderView {
        let name = &network.meta.name;
        let ready = keys::provider_network_key(name, "ready");
        let deleting = network.meta.deleting_at.is_some();
        let fold = if deleting { ProviderFold::default() } else { self.fold(network) };
        let nodes = self.nodes.iter().filter_map(|(node, stored)| {
            let labels = &stored.object.meta.labels;
            let member = match &network.spec.node_selector {
                Some(selector) => bindings::matches(selector, labels),
                None => !network.spec.exclude_nodes.iter().any(|excluded| **excluded == **node),
            };
            let ready = labels.get(&ready).is_some_and(|value| &**value == "true");
            let said = self.providers.errors.values().find(|(on, _)| on == node);
            let error = said.and_then(|(_, errors)| errors.get(name)).filter(|_| !ready).cloned();
            member.then(|| ProviderNode { name: node.clone(), ready, error: error.unwrap_or_default() })
        });
        ProviderView { uid: network.meta.uid.clone(), deleting, nodes: nodes.collect(), users, fold }
    }

    /// The spec changes that node annotations request. With a node selector, exclusions do not apply.
    fn fold(&self, network: &ProviderNetwork) -> ProviderFold {
        let spec = &network.spec;
        let [exclude, interface] =
            ["exclude", "interface"].map(|what| keys::provider_network_key(&network.meta.name, what));
        let mut excluded = spec.exclude_nodes.clone();
        let mut custom = spec.custom_interfaces.clone();
        let mut fold = ProviderFold::default();
        for (name, stored) in &self.nodes {
            let meta = &stored.object.meta;
            let asks = |key: &str| meta.annotations.get(key).filter(|value| !value.is_empty());
            let mut done = |key: &str| fold.done.push((name.clone(), meta.uid.clone(), key.into()));
            if spec.node_selector.is_none() && asks(&exclude).is_some_and(|value| &**value == "true") {
                match excluded.iter().any(|node| **node == **name) {
                    true => done(&exclude),
                    false => excluded.push(name.to_string()),
                }
            }
            if let Some(nic) = asks(&interface) {
                let listed = |entry: &&CustomInterface| entry.nodes.iter().any(|node| **node == **name);
                // The first entry that lists a node counts.
                match custom.iter().find(listed).is_some_and(|entry| *entry.interface == **nic) {
                    true => done(&interface),
                    false => give(&mut custom, name, nic),
                }
            }
        }
        fold.exclude_nodes = Some(excluded).filter(|now| *now != spec.exclude_nodes);
        fold.custom_interfaces = Some(custom).filter(|now| *now != spec.custom_interfaces);
        fold
    }
}

/// Moves a node to the entry of this NIC, and drops entries that become empty.
fn give(custom: &mut Vec<CustomInterface>, node: &str, nic: &str) {
    for entry in custom.iter_mut() {
        entry.nodes.retain(|other| other != node);
    }
    match custom.iter_mut().find(|entry| entry.interface == nic) {
        Some(entry) => entry.nodes.push(node.to_owned()),
        None => custom.push(CustomInterface { interface: nic.to_owned(), nodes: vec![node.to_owned()] }),
    }
    custom.retain(|entry| !entry.nodes.is_empty());
}
