//! The reconcile loop of provider networks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use super::journal::Journal;
use super::labels::{State, labelled};
use super::managers::Managers;
use super::mappings::{self, BRIDGES};
use super::member::{DesiredNetwork, Membership, membership};
use super::network::is_provider_bridge;
use super::trial::{self, Move};
use crate::base::flags::Flags;
use crate::base::log_dedup::LogDedup;
use crate::host::netlink::{Change, Link};
use crate::kube::Subscriptions;
use crate::node::api_path::ApiPath;
use crate::node::api_path::trials::Trials;
use crate::node::context::NodeContext;
use crate::node::reconcile::{Pace, Scheduler};
use crate::ovs::{BR_INT, View};

/// The resync interval.
const RESYNC: Duration = Duration::from_secs(60);
/// The initial retry delay, doubled up to [`RETRY_MAX`].
const RETRY: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// The debounce delay; a NIC gets its addresses one by one.
const DEBOUNCE: Duration = Duration::from_millis(100);

/// The underlay reconciler.
pub struct Underlay {
    pub(super) context: NodeContext,
    pub(super) flags: Arc<Flags>,
    /// The NetworkManager client.
    pub(super) managers: Managers,
    /// The last state reported for each network.
    pub(super) reported: BTreeMap<String, State>,
    /// The last external gateway error reported.
    pub(super) gateway_reported: Option<String>,
    /// Deduplicates other log lines.
    pub(super) lines: LogDedup,
    pub(super) trials: Trials<String, Move>,
}

/// The links whose changes trigger a pass.
#[derive(Debug, Default)]
struct Concern {
    names: BTreeSet<String>,
    indexes: BTreeSet<u32>,
}

/// Whether a link is a VLAN on one of these. Other kinds may have a peer index from another namespace.
fn is_vlan_on(link: &Link, indexes: &BTreeSet<u32>) -> bool {
    link.kind.as_deref() == Some("vlan") && link.peer.is_some_and(|parent| indexes.contains(&parent))
}

impl Concern {
    /// Links of these names, and VLAN links on them.
    fn with_links(names: BTreeSet<String>, links: &[Link]) -> Self {
        let index = |link: &Link| link.index;
        let named: BTreeSet<u32> =
            links.iter().filter(|link| names.contains(&link.name)).map(index).collect();
        let vlans = links.iter().filter(|link| is_vlan_on(link, &named)).map(index);
        let indexes = vlans.chain(named.iter().copied()).collect();
        Self { names, indexes }
    }

    fn concerns(&self, change: &Change) -> bool {
        match change {
            Change::LinkChanged(link) | Change::LinkGone(link) => {
                self.names.contains(&link.name)
                    || self.indexes.contains(&link.index)
                    || is_vlan_on(link, &self.indexes)
            }
            Change::Address(address) => self.indexes.contains(&address.index),
            Change::RouteChanged(route) | Change::RouteGone(route) => {
                let hops = route.multipath.iter().map(|hop| hop.1);
                route.link.into_iter().chain(hops).any(|link| self.indexes.contains(&link))
            }
            Change::Setting(index) => u32::try_from(*index).is_ok_and(|index| self.indexes.contains(&index)),
            Change::Rule | Change::Filter | Change::Sets | Change::Traffic => false,
            Change::Lost => true,
        }
    }
}

/// A fingerprint of the relevant OVS state; pod ports do not affect it.
fn relevant(view: &View) -> String {
    let mut text = format!("{} {} ", view.is_connected(), view.bridge(BR_INT).is_some());
    for (key, value) in view.root_external_ids() {
        if !key.starts_with("ovn-encap") {
            text.push_str(key);
            text.push_str(value);
        }
    }
    for bridge in view.bridges() {
        let Some(name) = bridge.str("name").filter(|name| is_provider_bridge(view, name)) else { continue };
        text.push_str(name);
        for port in view.port_names(name) {
            let interface = view.interface(&port);
            let state = interface.as_ref().map(|port| (port.ofport(), port.error().map(str::to_owned)));
            text.push_str(&format!("{port}{state:?}"));
        }
    }
    text
}

impl Underlay {
    /// Creates the reconciler, which undoes a move that cuts `path`.
    pub fn new(context: NodeContext, flags: Arc<Flags>, managers: Managers, path: &ApiPath) -> Self {
        Self {
            context,
            flags,
            managers,
            reported: BTreeMap::new(),
            gateway_reported: None,
            lines: LogDedup::default(),
            trials: Trials::open(path, "nics"),
        }
    }

    /// Runs until cancelled.
    pub async fn run(mut self, changes: broadcast::Receiver<Change>, cancel: CancellationToken) {
        let cluster = self.context.cluster.clone();
        let objects = Subscriptions::default()
            .and(cluster.provider_networks.subscribe())
            .and(cluster.vlans.subscribe())
            .and(cluster.subnets.subscribe())
            .and(cluster.own_node.subscribe())
            .and(cluster.external_gateway.subscribe());
        let pace = Pace::new(RESYNC, RETRY, RETRY_MAX);
        let mut scheduler = Scheduler::new(objects, &self.context.ovs.clone(), changes, pace, cancel);
        loop {
            let Some(ok) = scheduler.pass(self.pass()).await else { return };
            // Ignore the pass's own writes.
            let seen = relevant(&scheduler.view());
            let concern = self.concern().await;
            let has_changed = |view: &View| relevant(view) != seen;
            let concerns = |change: &Change| concern.concerns(change);
            if !scheduler.wait(ok, has_changed, concerns, std::future::pending()).await {
                return;
            }
            tokio::time::sleep(DEBOUNCE).await;
        }
    }

    /// Reconciles all networks and returns whether it succeeded.
    pub async fn pass(&mut self) -> bool {
        let view = self.context.ovs.view();
        let reasons = self.fall_back_to_nics(&view).await;
        for reason in self.lines.news("stand-in", reasons.iter().map(ToString::to_string)) {
            tracing::warn!(reason, "OVS is down; failed to move node IPs back to the NIC");
        }
        let networks = self.context.cluster.provider_networks.get();
        let vlans = self.context.cluster.vlans.get();
        let own = self.context.cluster.own_node.get();
        if !view.is_connected() {
            return true;
        }
        // An object that is not listed yet must not count as deleted.
        let known = networks.synced && vlans.synced && own.synced;
        let Some(node) = own.objects.values().next().filter(|_| known) else {
            return self.resume(&view).await;
        };
        let mut states: BTreeMap<String, State> = BTreeMap::new();
        let mut members: Vec<DesiredNetwork> = Vec::new();
        for network in networks.objects.values() {
            let there = self.is_here(&view, &network.name);
            match membership(network, &vlans.objects, &self.context.node, node) {
                // A terminating network keeps what it has but is not set up on new nodes.
                _ if network.deleting && !there => {}
                Membership::Member(desired) => members.push(desired),
                Membership::Excluded => {
                    states.insert(network.name.clone(), State::Excluded);
                }
                Membership::Wrong(reason) => {
                    states.insert(network.name.clone(), State::Failed(reason));
                }
            }
        }
        let mut leaving: BTreeSet<String> =
            self.here(&view).into_iter().chain(labelled(&node.labels)).collect();
        leaving.retain(|name| !networks.objects.contains_key(name.as_str()));
        for name in &leaving {
            states.insert(name.clone(), State::Gone);
        }
        leaving.extend(
            states.iter().filter(|(_, state)| **state == State::Excluded).map(|(name, _)| name.clone()),
        );
        // Tear down first, to free NICs for other networks.
        for name in leaving {
            match self.leave(&name).await {
                Ok(true) => tracing::info!(network = name, "restored the NIC and removed the bridge"),
                Ok(false) => {}
                Err(reason) => {
                    states.insert(name, State::Failed(reason));
                }
            }
        }
        self.trials.end(|key| members.iter().all(|desired| trial::key(desired) != *key));
        for desired in members {
            let state = match self.try_out(&desired).await {
                Ok(ready) => State::Ready(ready),
                Err(reason) => State::Failed(reason),
            };
            states.insert(desired.network, state);
        }
        let failed = states.values().any(|state| matches!(state, State::Failed(_)));
        let gateways = self.gateways(&node.labels).await;
        let entries = self.entries().await;
        for reason in self.lines.news("entries", entries.as_ref().err().map(ToString::to_string)) {
            tracing::warn!(reason, "failed to update static MAC entries of provider bridges");
        }
        self.report(&states).await && gateways && entries.is_ok() && !failed
    }

    /// Restores every NIC for `--cleanup`, adding a line to `done` for each. Returns the failures; it can be
    /// repeated.
    pub async fn clean_up(&self, done: &mut Vec<String>) -> Vec<String> {
        let mut left = Vec::new();
        for network in self.here(&self.context.ovs.view()) {
            match self.leave(&network).await {
                Ok(true) => done.push(format!(
                    "the NIC of provider network {network} has its addresses and routes back; removed its bridge"
                )),
                Ok(false) => {}
                Err(reason) => left.push(format!("provider network {network}: {reason}")),
            }
        }
        let switch = self.flags.external_gateway_switch.as_str();
        if let Err(reason) = self.leave_gateway(switch, &crds::names::provider_bridge(switch)).await {
            left.push(format!("the external gateway: {reason}"));
        }
        left
    }

    /// The networks that have a bridge or a journal entry on this node.
    pub(crate) fn here(&self, view: &View) -> BTreeSet<String> {
        let list = view.root_external_id(BRIDGES).unwrap_or_default();
        let mapped = mappings::all(list).into_iter().filter(|(_, bridge)| is_provider_bridge(view, bridge));
        let mapped = mapped.map(|(network, _)| network.to_owned());
        mapped
            .filter(|name| *name != self.flags.external_gateway_switch)
            .chain(Journal::networks(view))
            .collect()
    }

    fn is_here(&self, view: &View, network: &str) -> bool {
        self.here(view).contains(network)
    }

    async fn concern(&self) -> Concern {
        let view = self.context.ovs.view();
        let mut names = BTreeSet::new();
        let wanted = self.context.cluster.provider_networks.get();
        for network in wanted.objects.values() {
            names.insert(network.default_interface.clone());
            names.extend(network.custom_interfaces.iter().map(|(nic, _)| nic.clone()));
            names.extend(network.vlan_interfaces.iter().cloned());
        }
        for network in wanted.objects.keys().map(|name| name.to_string()).chain(self.here(&view)) {
            names.insert(crds::names::provider_bridge(&network));
            if let Ok(Some(journal)) = Journal::read(&view, &network) {
                names.extend(journal.links(&network));
            }
        }
        names.extend(
            self.context.cluster.external_gateway.get().objects.values().map(|config| config.nic.clone()),
        );
        let links = self.context.host.netlink.links().await.unwrap_or_default();
        Concern::with_links(names, &links)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn link(index: u32, name: &str, kind: &str, peer: Option<u32>) -> Link {
        Link {
            index,
            name: name.into(),
            mac: None,
            mtu: 1500,
            up: true,
            running: true,
            kind: Some(kind.into()),
            peer,
            controller: None,
            tx_queue_len: 0,
            alias: None,
        }
    }

    #[test]
    fn vlan_links_on_a_nic_trigger_a_pass_and_pod_veths_do_not() {
        let links = [
            link(2, "eth1", "veth", None),
            link(3, "storage", "vlan", Some(2)),
            link(4, "x_h", "veth", Some(2)),
        ];
        let concern = Concern::with_links(BTreeSet::from(["eth1".to_owned(), "late".to_owned()]), &links);
        let of = |link: Link| concern.concerns(&Change::LinkChanged(link));
        assert!(of(link(3, "storage", "vlan", Some(2))) && of(link(9, "eth1.7", "vlan", Some(2))));
        assert!(of(link(10, "late", "vlan", Some(8))), "the spec names it");
        assert!(!of(link(4, "x_h", "veth", Some(2))) && !of(link(11, "eth0.7", "vlan", Some(8))));
        assert_eq!(concern.indexes, BTreeSet::from([2, 3]));
    }

    #[test]
    fn a_journal_entry_names_its_links() {
        let sub = |name: &str| super::super::vlans::SubInterface { name: name.into(), ..Default::default() };
        let journal = Journal {
            nic: "eth1".into(),
            vlans: BTreeMap::from([(5, sub("eth1.5")), (6, sub("storage"))]),
            ..Journal::default()
        };
        let named = |exchange| Journal { exchange, ..journal.clone() }.links("net1").join(" ");
        assert_eq!(named(false), "eth1 br-net1 eth1.5 br-net1-vlan5 storage br-net1-vlan6");
        assert_eq!(named(true), "eth1 br-net1 eth1.5 eth1-vlan5 storage eth1-vlan6");
    }
}
