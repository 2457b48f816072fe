//! Keeps the node's path to the API server open.
//!
//! Addresses that the node is known to need are published for the controller, and left out of routes. Other changes are
//! made as [trials](trials), and undone if they cut the node off.

mod addresses;
mod kubelet;
pub(super) mod routes;
pub(super) mod trials;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use crds::keys::{HOST_NETWORKS, PROTECTED_IPS};
use crds::protected::Protected;
use tokio::sync::watch;

use self::addresses::{Gathered, Names};
use self::kubelet::Kubelet;
use super::context::NodeContext;
use super::pause;

const REFRESH: Duration = Duration::from_secs(5);
/// The most entries of an annotation.
const MAX_PUBLISHED: usize = 64;

#[derive(Clone, Default, PartialEq)]
struct Known {
    /// The URLs by which the daemon and then the kubelet reach the API server.
    servers: Vec<String>,
    addresses: BTreeSet<Protected>,
}

/// What the node's loops know about the path. The default knows no server, and so undoes nothing.
#[derive(Clone, Default)]
pub struct ApiPath {
    known: watch::Sender<Known>,
    /// Where trials are journalled. A reboot empties it.
    folder: Option<PathBuf>,
}

impl ApiPath {
    pub(crate) fn new(server: String, folder: Option<PathBuf>) -> Self {
        Self { known: watch::Sender::new(Known { servers: vec![server], ..Known::default() }), folder }
    }

    /// Follows the addresses, and publishes them and the node's networks on the Node.
    pub(crate) async fn follow(self, context: NodeContext) {
        let own = self.known.borrow().servers.clone();
        let mut names = Names::default();
        let mut kubelet = Kubelet::default();
        let mut was_paused = false;
        loop {
            let mut servers = own.clone();
            servers.extend(kubelet.server().await);
            servers.dedup();
            match addresses::gather(&context, &servers, &mut names).await {
                Ok(Gathered { addresses, networks }) => {
                    let new = Known { servers, addresses };
                    self.known.send_if_modified(|known| std::mem::replace(known, new.clone()) != new);
                    publish(&context, PROTECTED_IPS, &new.addresses).await;
                    publish(&context, HOST_NETWORKS, &networks).await;
                }
                Err(error) => tracing::warn!(%error, "failed to read the node's addresses and routes"),
            }
            let is_paused = pause::is_paused();
            if is_paused && !was_paused {
                context.warn(
                    "RepairsPaused",
                    format!("the host's network is left as it is until {} is deleted", pause::FILE),
                );
            }
            was_paused = is_paused;
            let mut nodes = context.cluster.nodes.subscribe();
            tokio::select! {
                () = tokio::time::sleep(REFRESH) => {}
                _ = nodes.changed(), if !context.cluster.nodes.synced() => {}
            }
        }
    }
}

async fn publish(context: &NodeContext, key: &str, entries: &BTreeSet<impl ToString>) {
    let entries: Vec<_> = entries.iter().take(MAX_PUBLISHED).map(ToString::to_string).collect();
    context.annotate(key, &entries.join(",")).await;
}
