//! `--release-tunnel-nic`: keeps a node reachable whose pod `ovs-ovn` ends, also while no daemon runs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};

use crate::base::flags::Flags;
use crate::host::hostnet::HostNet;
use crate::node::api_path::ApiPath;
use crate::node::context::NodeContext;
use crate::node::init::NodeStatus;
use crate::node::underlay::Underlay;
use crate::node::underlay::managers::Managers;
use crate::ovs::Ovs;

const TIMEOUT: Duration = Duration::from_secs(3);
/// The kernel may take a second to report that a link has lost its carrier.
const ATTEMPTS: u32 = 12;
const PAUSE: Duration = Duration::from_millis(100);

/// Returns the addresses of the userspace datapath's tunnel bridge to its NIC, if `address` is among them.
///
/// # Errors
/// If the database does not answer, or the addresses cannot be moved.
pub async fn release_tunnel_nic(flags: Flags, address: IpAddr) -> anyhow::Result<()> {
    let ovs = Ovs::connect(flags.ovs_endpoints()?);
    tokio::time::timeout(TIMEOUT, ovs.connected()).await.context("the OVS database does not answer")?;
    let view = ovs.view();

    let (_sender, status) = tokio::sync::watch::channel(NodeStatus::default());
    let context = NodeContext::alone(flags.node_name(), ovs, HostNet::own().await?, status);
    let mover = Underlay::new(context, Arc::new(flags), Managers::default(), &ApiPath::default());

    // A running daemon may be doing the same, so only the last attempt counts.
    for _ in 1..ATTEMPTS {
        let _ = mover.tunnel_stand_in(&view, |ip| ip == address).await;
        tokio::time::sleep(PAUSE).await;
    }
    mover.tunnel_stand_in(&view, |ip| ip == address).await.map_err(|error| anyhow!("{error}"))
}
