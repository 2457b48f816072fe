//! The node's part in isolating the tenants of routed classes: what OVN's ACLs cannot filter.
//! [`super::forwarding`] has what they cannot see.

mod ports;
mod rejections;

use std::path::PathBuf;
use std::sync::Arc;

use crate::kube::Reflector;
use crate::kube::routed::{self, Segment};
use crate::node::context::NodeContext;

/// The reason of the node's events.
pub(super) const FAILED: &str = "TenantIsolationFailed";

/// `folder` has OVS's sockets.
pub(crate) async fn run(
    context: NodeContext,
    segments: Arc<Reflector<Segment>>,
    client: kube::Client,
    folder: PathBuf,
) {
    tokio::join!(routed::follow(&segments, &context.cluster, &client), ports::keep(&context, &folder),);
}
