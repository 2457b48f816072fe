//! The handles shared by the node's reconcile loops.

use std::sync::Arc;

use tokio::sync::watch;

use crate::base::changes::Changes;
use crate::host::hostnet::HostNet;
use crate::kube::{Cluster, EventType, ObjectRef, Recorder};
use crate::node::init::NodeStatus;
use crate::ovs::Ovs;

/// Clients and state that every loop needs. Cheap to clone.
#[derive(Clone)]
pub struct NodeContext {
    /// This node.
    pub node: String,
    /// The API server; `None` writes nothing (tests, clean-up).
    pub client: Option<kube::Client>,
    /// Watched objects.
    pub cluster: Arc<Cluster>,
    /// The local OVS.
    pub ovs: Ovs,
    /// The host's network.
    pub host: HostNet,
    /// Events.
    pub recorder: Recorder,
    /// The node's initialisation status.
    pub status: watch::Receiver<NodeStatus>,
    /// The diagnostics change feed.
    pub feed: Changes,
}

impl NodeContext {
    /// Logs a warning, and records it as an event of this node.
    pub(super) fn warn(&self, reason: &'static str, message: String) {
        tracing::warn!("{message}");
        self.recorder.record(ObjectRef::node(&self.node, &self.node), EventType::Warning, reason, message);
    }

    /// A context without an API server: no objects, patches or events.
    pub fn alone(node: String, ovs: Ovs, host: HostNet, status: watch::Receiver<NodeStatus>) -> Self {
        Self {
            node,
            client: None,
            cluster: Arc::default(),
            ovs,
            host,
            recorder: Recorder::disabled(),
            status,
            feed: Changes::default(),
        }
    }
}
