//! `--stand-by`: answers the kubelet's probes in custom VPCs while the daemon is being replaced.
//!
//! `weir upgrade` runs it beside the daemon. Whichever of the two holds the proxy's port serves, and the other waits for it.

use std::sync::Arc;

use anyhow::{Context, Result};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::base::flags::Flags;
use crate::host::hostnet::HostNet;
use crate::kube::{Cluster, client, spawn_watches};
use crate::ovs::Ovs;
use crate::pod::probes::{self, Targets};
use crate::telemetry::metrics::Metrics;

/// Creates `ready_file` once it could take over, and runs until SIGTERM. It changes nothing on the node.
///
/// # Errors
/// If it has no access to the API server or to the host's network.
pub async fn stand_by(flags: &Flags, ready_file: &std::path::Path) -> Result<()> {
    let node = flags.node_name();
    let kube = client(&flags.kubeconfig, Arc::new(Metrics::new(&node))).await?;
    let host = HostNet::own().await.context("failed to open the host's network namespace")?;
    let ovs = Ovs::connect(flags.ovs_endpoints()?);
    let mut terminate = signal(SignalKind::terminate())?;

    let cluster = Arc::new(Cluster::default());
    let watching = CancellationToken::new();
    let _watches = spawn_watches(&kube, super::watch_scope(flags, &node), &cluster, &watching);

    let stop = CancellationToken::new();
    let targets = Targets::of(&node, &cluster, &ovs, &host, flags);
    targets.loaded().await;
    std::fs::write(ready_file, "").with_context(|| format!("failed to create {}", ready_file.display()))?;
    tokio::join!(probes::serve(&targets, kube, &stop), async {
        terminate.recv().await;
        stop.cancel();
    });
    Ok(())
}
