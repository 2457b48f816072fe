//! What the daemon writes to its Node: the chassis, the tunnel addresses, the pods' MTU and the condition
//! `NetworkUnavailable`.

use std::time::{Duration, Instant};

use crds::keys;

use super::ovn0::Join;
use super::run::Initialiser;
use super::{NodeStatus, OVN0, StepError};
use crate::kube::{NodeView, annotate_node, set_network_unavailable};
use crate::node::other_plugin::previous_plugin::has_switched;
use crate::ovs::{Installed, View};

/// The step that fails while another node has this node's system ID.
pub(super) const CLONED: &str = "system-id";
/// How long the network may fail before the node is marked unavailable, allowing for startup.
const GRACE: Duration = Duration::from_secs(15);

impl Initialiser {
    /// Announces OVS's system ID as the node's chassis, unless another node was first.
    pub(super) async fn chassis(&self, view: &View, node: Option<&NodeView>) -> Result<(), StepError> {
        let id = view.root_external_id("system-id").ok_or_else(|| {
            StepError::new("chassis", "OVS has no system-id", "the ovs-ovn pod sets it when it starts")
        })?;
        let node = node.ok_or_else(|| {
            let reason = format!("node {} is not known", self.inputs.node);
            StepError::new("chassis", reason, "check NODE_NAME and the API server")
        })?;
        let has_id = |node: &NodeView| node.annotation(keys::CHASSIS) == Some(id);
        let nodes = self.inputs.cluster.nodes.get().objects;
        if !has_id(node)
            && let Some(other) = nodes.values().find(|other| other.name != node.name && has_id(other))
        {
            return Err(StepError::new(
                CLONED,
                format!("node {} has the same OVS system ID, {id}", other.name),
                "delete that Node if it is gone; otherwise delete system-id.conf and conf.db on this node and reboot it",
            ));
        }

        if let Some(version) = view.version() {
            self.annotate(node, keys::OVS_VERSION, version).await?;
        }
        self.annotate(node, keys::CHASSIS, id).await
    }

    /// Announces the tunnel addresses, so that the controller frees them from a stale chassis.
    pub(super) async fn tunnel_ips(&self, node: Option<&NodeView>) -> Result<(), StepError> {
        let view = self.inputs.ovs.view();
        let Some((node, ips)) = node.zip(view.root_external_id("ovn-encap-ip")) else { return Ok(()) };
        self.annotate(node, keys::TUNNEL_IPS, ips).await
    }

    /// Announces the pods' MTU, so that routers can tell outside senders about it.
    pub(super) async fn pod_mtu(&self, node: Option<&NodeView>, mtu: u32) -> Result<(), StepError> {
        let Some(node) = node else { return Ok(()) };
        self.annotate(node, keys::POD_MTU, &mtu.to_string()).await
    }

    async fn annotate(&self, node: &NodeView, key: &str, value: &str) -> Result<(), StepError> {
        let Some(client) = self.inputs.client.as_ref().filter(|_| node.annotation(key) != Some(value)) else {
            return Ok(());
        };
        annotate_node(client, &node.name, key, value).await.map_err(|error| {
            StepError::new("chassis", error.to_string(), "the service account must be allowed to patch nodes")
        })
    }

    /// Updates the condition if it differs.
    pub(super) async fn condition(&mut self, status: &NodeStatus) -> Result<(), StepError> {
        let unavailable = !status.missing.is_empty() || status.gateway_reachable != Some(true);
        self.failing_since = unavailable.then(|| self.failing_since.unwrap_or_else(Instant::now));
        if self.inputs.flags.non_primary_cni_mode
            || self.failing_since.is_some_and(|since| since.elapsed() < GRACE)
        {
            return Ok(());
        }
        let (Some(client), Some(node)) = (&self.inputs.client, self.own_node()) else { return Ok(()) };
        // The previous plugin reports on the nodes that it still serves.
        if self.inputs.flags.is_switching() && !has_switched(&node) {
            return Ok(());
        }

        let (reason, message) = self.describe(&node, status);
        let state = if unavailable { "True" } else { "False" };
        let old = node.network_unavailable.as_ref();
        if old.is_some_and(|old| old.status == state && old.reason == reason && old.message == message) {
            return Ok(());
        }
        set_network_unavailable(client, &node.name, unavailable, reason, &message).await.map_err(|error| {
            StepError::new(
                "condition",
                error.to_string(),
                "the service account must be allowed to patch nodes/status",
            )
        })
    }

    /// The condition's reason and message.
    fn describe(&self, node: &NodeView, status: &NodeStatus) -> (&'static str, String) {
        // ovn0 depends on the other steps.
        if let Some(missing) = status.missing.values().min_by_key(|missing| missing.step == "ovn0") {
            return ("NodeNetworkNotReady", missing.to_string());
        }
        let gateways = Join::read(node).into_iter().flat_map(|join| join.gateways).map(|ip| ip.to_string());
        let gateway = format!("gateway {} of the join subnet", gateways.collect::<Vec<_>>().join(","));
        if status.gateway_reachable == Some(true) {
            return ("JoinSubnetGatewayReachable", format!("{gateway} answers"));
        }
        let cause = match self.inputs.ovs.view().installed(OVN0) {
            Installed::Yes => "",
            _ => ", because ovn-controller has not bound ovn0; see the node's events and the log of ovs-ovn",
        };
        ("JoinSubnetGatewayUnreachable", format!("{gateway} does not answer{cause}"))
    }
}
