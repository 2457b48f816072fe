//! The handles shared by the node's reconcile loops.

use std::sync::Arc;

use tokio::sync::watch;

use crate::base::changes::Changes;
use crate::host::hostnet::HostNet;
use crate::kube::{Cluster, EventType, ObjectRef, Recorder, annotate_node};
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
    /// Sets an annotation of the Node, if it differs. The caller's next pass retries a failure.
    pub(super) async fn annotate(&self, key: &str, value: &str) {
        const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
        if let Some(client) = &self.client
            && let Some(node) = self.cluster.nodes.object(&self.node.as_str().into())
            && node.annotation(key).unwrap_or_default() != value
            && let Ok(Err(error)) =
                tokio::time::timeout(TIMEOUT, annotate_node(client, &node.name, key, value)).await
        {
            tracing::warn!(%error, key, "failed to annotate the node; retrying");
        }
    }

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
