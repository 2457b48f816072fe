//! The initialisation loop.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use super::report::CLONED;
use super::tunnel::{self, HostView, NicSelector, Tunnel};
use super::{NodeStatus, OVN0, StepError};
use crate::base::flags::Flags;
use crate::base::log_dedup::LogDedup;
use crate::host::hostnet::HostNet;
use crate::host::netlink::{Change, Link, Reachability};
use crate::kube::Subscriptions;
use crate::kube::{Cluster, NodeView};
use crate::node::reconcile::{Pace, Scheduler};
use crate::node::underlay::Underlay;
use crate::ovs::{BR_INT, Ovs, OvsError, View, plan};
use crate::pod::plug::NodeNetwork;

/// The dependencies of the loop.
pub struct Inputs {
    /// Flags.
    pub flags: Arc<Flags>,
    /// This node.
    pub node: String,
    /// The API server; `None` writes nothing (tests).
    pub client: Option<kube::Client>,
    /// Watched objects.
    pub cluster: Arc<Cluster>,
    /// The local OVS.
    pub ovs: Ovs,
    /// The host's network.
    pub host: HostNet,
    /// Changes of it.
    pub changes: broadcast::Receiver<Change>,
}

/// The node reconciler.
pub(crate) struct Initialiser {
    pub(super) inputs: Inputs,
    pub(super) reach: Reachability,
    network: watch::Sender<Option<NodeNetwork>>,
    pub(super) status: watch::Sender<NodeStatus>,
    /// Since when a step has failed or the join gateways have been unreachable.
    pub(super) failing_since: Option<Instant>,
    /// What moves the tunnel NIC.
    pub(super) mover: Underlay,
    lines: LogDedup,
}

/// The retry delay.
const RETRY: Duration = Duration::from_secs(2);
/// The debounce delay.
const DEBOUNCE: Duration = Duration::from_millis(50);
/// The resync interval.
const RESYNC: Duration = Duration::from_secs(60);

/// A fingerprint of the relevant OVS state; pod ports do not affect it.
fn relevant(view: &View, bridge: &str) -> String {
    let row = |row: Option<&Arc<ovsdb::Row>>, columns: &[&str]| {
        columns.iter().map(|column| format!("{:?};", row.and_then(|row| row.get(column)))).collect::<String>()
    };
    let ovn0 = view.interface(OVN0);
    let ovn0 = ["external_ids", "mac", "mtu_request", "ofport"]
        .map(|column| format!("{:?}", ovn0.as_ref().and_then(|interface| interface.column(column))));
    format!(
        "{} {} {} {} {:?}",
        view.is_connected(),
        row(view.root(), &["external_ids"]),
        row(view.bridge(BR_INT), &["datapath_type"]),
        row(view.bridge(bridge), &["ports", "external_ids", "datapath_type"]),
        ovn0,
    )
}

/// Whether a change of the host's network concerns the node. The addresses of `silent` links do not.
fn concerns(change: &Change, silent: &BTreeSet<u32>) -> bool {
    match change {
        Change::LinkChanged(link) | Change::LinkGone(link) => {
            !crate::pod::plug::names::is_host_end(&link.name)
        }
        Change::Address(address) => !address.link_scope && !silent.contains(&address.index),
        Change::Lost => true,
        _ => false,
    }
}

pub(super) fn ovs_error(step: &'static str) -> impl Fn(OvsError) -> StepError {
    move |error| StepError::new(step, error.to_string(), "check the ovs-vswitchd and ovsdb-server logs")
}

pub(super) fn host_error(step: &'static str) -> impl Fn(crate::host::netlink::Error) -> StepError {
    move |error| {
        StepError::new(step, error.to_string(), "the daemon needs CAP_NET_ADMIN in the host's namespace")
    }
}

impl Initialiser {
    /// Creates the loop and receivers for what it publishes.
    ///
    /// # Errors
    /// If a socket cannot be opened.
    pub(crate) async fn new(
        inputs: Inputs,
    ) -> anyhow::Result<(Self, watch::Receiver<Option<NodeNetwork>>, watch::Receiver<NodeStatus>)> {
        let (network, networks) = watch::channel(None);
        let (status, statuses) = watch::channel(NodeStatus::default());
        let reach = inputs.host.reachability().await?;
        let mover = super::bridge::mover(&inputs, status.subscribe());
        let lines = LogDedup::default();
        Ok((Self { inputs, reach, network, status, failing_since: None, mover, lines }, networks, statuses))
    }

    /// Runs until cancelled.
    pub(crate) async fn run(mut self, cancel: CancellationToken) {
        let mut nodes = self.inputs.cluster.nodes.subscribe();
        let bridge = self.inputs.flags.dpdk_tunnel_iface.clone();
        let changes = std::mem::replace(&mut self.inputs.changes, broadcast::channel(1).1);
        let pace = Pace::new(RESYNC, RETRY, RETRY);
        let mut scheduler =
            Scheduler::new(Subscriptions::default(), &self.inputs.ovs.clone(), changes, pace, cancel);
        loop {
            let seen = relevant(&scheduler.view(), &bridge);
            let node = self.own_node();
            let pass = async {
                self.pass().await;
                let status = self.status.borrow();
                status.ready && status.gateway_reachable == Some(true)
            };
            let Some(ok) = scheduler.pass(pass).await else { return };
            let silent = self.silent_links().await;
            // Ignore other nodes.
            let own_node = async { while self.own_node() == node && nodes.changed().await.is_ok() {} };
            let has_changed = |view: &View| relevant(view, &bridge) != seen;
            if !scheduler.wait(ok, has_changed, |change| concerns(change, &silent), own_node).await {
                return;
            }
            tokio::time::sleep(DEBOUNCE).await;
        }
    }

    /// Links whose addresses are irrelevant, such as the one on which kube-proxy keeps Service IPs.
    async fn silent_links(&self) -> BTreeSet<u32> {
        let links = self.inputs.host.netlink.links().await.unwrap_or_default();
        let silent = |link: &Link| link.name != OVN0 && tunnel::never_carries_tunnels(link);
        links.into_iter().filter(silent).map(|link| link.index).collect()
    }

    pub(super) fn own_node(&self) -> Option<Arc<NodeView>> {
        self.inputs.cluster.nodes.object(&Arc::from(self.inputs.node.as_str()))
    }

    /// Runs all steps, skipping only those that depend on a failed one.
    pub(crate) async fn pass(&mut self) {
        let mut status = self.steps().await;
        if let Err(missing) = self.condition(&status).await {
            status.missing.insert(missing.step, missing);
        }
        status.ready = status.missing.is_empty();
        self.publish(status);
    }

    async fn steps(&mut self) -> NodeStatus {
        let mut status =
            NodeStatus { gateway_reachable: self.status.borrow().gateway_reachable, ..NodeStatus::default() };
        let mut miss = |missing: StepError| {
            status.missing.insert(missing.step, missing);
        };
        let view = self.inputs.ovs.view();
        let node = self.own_node();
        let is_own = |ip| node.as_ref().is_some_and(|node| node.internal_ips.contains(&ip));
        if let Err(missing) = self.mover.tunnel_stand_in(&view, is_own).await {
            miss(missing);
        }

        if !view.is_connected() {
            miss(StepError::new(
                "ovs",
                "no connection to the local OVS database",
                "is the ovs-ovn pod running here?",
            ));
            return status;
        }
        if let Err(missing) = self.chassis(&view, node.as_deref()).await {
            let cloned = missing.step == CLONED;
            miss(missing);
            // With a tunnel address, ovn-controller would take over the other node's chassis.
            if cloned {
                return status;
            }
        }
        // A NIC stays on its userspace bridge until br-int shows another datapath.
        let moved = view.bridge(BR_INT).is_none()
            && crate::node::underlay::tunnel_is_recorded(&view, &self.inputs.flags.dpdk_tunnel_iface);
        let userspace = moved
            || view.is_userspace()
            || node.as_ref().is_some_and(|node| {
                node.labels.get(crds::keys::OVS_DP_TYPE_LABEL).is_some_and(|kind| kind == "userspace")
            });
        let tunnel = match self.tunnel(&view, node.as_deref(), userspace).await {
            Ok(tunnel) => Some(tunnel),
            Err(missing) => {
                miss(missing);
                None
            }
        };
        if let Some(tunnel) = &tunnel {
            if let Err(missing) = self.tunnel_ips(node.as_deref()).await {
                miss(missing);
            }
            if let Err(missing) = self.pod_mtu(node.as_deref(), tunnel.mtu).await {
                miss(missing);
            }
            status.tunnel_interface = Some(tunnel.interface.clone());
            status.encap_ip = Some(tunnel.encap_ip.to_string());
            status.mtu = Some(tunnel.mtu);
        }
        status.userspace = userspace;
        match self.join(node.as_deref(), tunnel.as_ref(), userspace).await {
            Ok(reachable) => status.gateway_reachable = Some(reachable),
            Err(missing) => {
                status.missing.insert(missing.step, missing);
            }
        }
        status
    }

    fn publish(&self, status: NodeStatus) {
        self.status.send_if_modified(|old| {
            if *old == status {
                return false;
            }
            for missing in
                status.missing.values().filter(|missing| old.missing.get(missing.step) != Some(missing))
            {
                tracing::info!(
                    step = missing.step,
                    reason = missing.reason,
                    remedy = missing.remedy,
                    "not ready yet"
                );
            }
            if status.ready && !old.ready {
                tracing::info!(encap_ip = status.encap_ip, mtu = status.mtu, "the node's network is ready");
            }
            *old = status;
            true
        });
    }

    pub(super) async fn host_view(&self) -> Result<HostView, StepError> {
        let host = &self.inputs.host.netlink;
        let (links, addresses, routes) = tokio::join!(host.links(), host.addresses(None), host.routes());
        let error = host_error("tunnel");
        Ok(HostView {
            links: links.map_err(&error)?,
            addresses: addresses.map_err(&error)?,
            routes: routes.map_err(&error)?,
        })
    }

    /// Tunnel interface, its address in the database, MTU for pods.
    async fn tunnel(
        &self,
        view: &View,
        node: Option<&NodeView>,
        userspace: bool,
    ) -> Result<Tunnel, StepError> {
        let flags = &self.inputs.flags;
        let host = self.host_view().await?;
        let selector = tunnel::selector(flags, &host, node)?;
        let (host, link_name, selector) = if userspace {
            self.userspace_bridge(view, host, &selector).await?
        } else {
            let host = self.undo_bridge(view, host).await?;
            let link = tunnel::find_link(&host, &selector).ok_or_else(|| no_link(&selector))?;
            // If a provider network owns the NIC, use its bridge.
            let name = vendor_bridge_of(view, &link.name).unwrap_or_else(|| link.name.clone());
            (host, name, selector)
        };
        let link = host.link(&link_name).ok_or_else(|| no_link(&NicSelector::Named(link_name.clone())))?;
        let choice = tunnel::choose(flags, &host, link, &selector)?;
        let small = (choice.mtu < 1280 && choice.encap_ip.is_ipv6()).then(|| choice.mtu.to_string());
        for mtu in self.lines.news("mtu", small) {
            tracing::warn!(mtu, "IPv6 needs an MTU of 1280 or more");
        }
        let networks = tunnel::node_networks(node);
        let ids = tunnel::external_ids(&choice, &networks, flags.encap_checksum);
        self.inputs
            .ovs
            .apply(|view| plan::set_root_external_ids(view, &ids))
            .await
            .map_err(ovs_error("tunnel"))?;
        self.tunnel_devices(&host).await;
        let network = NodeNetwork { mtu: choice.mtu, userspace, node_networks: networks };
        self.network.send_if_modified(|old| {
            let differs = old.as_ref() != Some(&network);
            *old = Some(network);
            differs
        });
        Ok(choice)
    }

    /// Sets the kernel's tunnel devices up. They keep their TX checksum offload where it works, since without it the
    /// kernel cuts a large TCP segment into packets before the tunnel, and each of them takes the host's path alone.
    async fn tunnel_devices(&self, host: &HostView) {
        let off = self.inputs.flags.set_vxlan_tx_off || self.has_faulty_offload(host);
        for name in ["genev_sys_6081", "vxlan_sys_4789"] {
            let Some(link) = host.link(name) else { continue };
            let mut failed = Vec::new();
            if off && let Err(error) = self.offload_off(name) {
                failed.push(format!("failed to disable checksum offload: {error}"));
            }
            if !link.up
                && let Err(error) = self.inputs.host.netlink.set_up(link.index).await
            {
                failed.push(format!("failed to set it up: {error}"));
            }
            for reason in self.lines.news(name, failed) {
                tracing::warn!(device = name, reason, "failed to configure a tunnel device");
            }
        }
    }

    /// Several versions of VMware's NIC and its driver compute wrong checksums for tunnel packets.
    fn has_faulty_offload(&self, host: &HostView) -> bool {
        let mut physical = host.links.iter().filter(|link| link.kind.is_none());
        physical
            .any(|link| self.inputs.host.ethtool.driver(&link.name).is_ok_and(|driver| driver == "vmxnet3"))
    }

    pub(super) fn offload_off(&self, device: &str) -> std::io::Result<()> {
        let ethtool = &self.inputs.host.ethtool;
        if ethtool.tx_checksum(device)? { ethtool.tx_checksum_off(device) } else { Ok(()) }
    }
}

pub(super) fn no_link(selector: &NicSelector) -> StepError {
    let text = match selector {
        NicSelector::Named(name) => format!("no interface matches {name:?}"),
        NicSelector::OwnerOf(ip) => format!("no interface has the node's address {ip}"),
    };
    StepError::new(
        "tunnel",
        text,
        "correct --iface or the node's annotation ovn.kubernetes.io/tunnel_interface",
    )
}

/// The Kube-OVN bridge that holds a NIC.
pub(super) fn vendor_bridge_of(view: &View, nic: &str) -> Option<String> {
    let port = view.port(nic)?;
    let bridge = view.bridge_of_port(&port.uuid)?;
    (bridge.map_get("external_ids", "vendor") == Some(crds::keys::VENDOR))
        .then(|| bridge.str("name").map(str::to_owned))
        .flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::init::tunnel::tests::address;

    #[test]
    fn kube_proxy_addresses_do_not_trigger_a_pass() {
        let silent = BTreeSet::from([9]);
        let of = |index, net| concerns(&Change::Address(address(index, net)), &silent);
        assert_eq!([of(9, "10.96.0.1/32"), of(2, "10.96.0.1/32"), of(2, "fe80::1/64")], [false, true, false]);
    }
}
