//! Publishes the size of the node's conntrack table, of which the controller gives each tenant a share.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use crds::keys::CONNTRACK_SIZE;

use crate::host::sys::read_sysctl;
use crate::node::context::NodeContext;
use crate::ovs::conntrack::userspace;

/// No event says that a table was resized.
const REFRESH: Duration = Duration::from_secs(10);

/// `folder` has the control socket of ovs-vswitchd.
pub(crate) async fn publish(context: NodeContext, folder: PathBuf) {
    context.ovs.connected().await;
    loop {
        match size(&context, &folder).await {
            Ok(Some(size)) => context.annotate(CONNTRACK_SIZE, &size.to_string()).await,
            Ok(None) => {}
            Err(error) => tracing::debug!(
                error = format!("{error:#}"),
                "failed to read the size of the conntrack table"
            ),
        }
        tokio::time::sleep(REFRESH).await;
    }
}

/// The userspace datapath has a table of its own, and what leaves through the node also enters the kernel's.
async fn size(context: &NodeContext, folder: &Path) -> Result<Option<u32>> {
    let of_kernel = read_sysctl("net/netfilter/nf_conntrack_max").and_then(|text| text.parse().ok());
    let is_userspace = context.ovs.view().is_userspace();
    let of_datapath = if is_userspace { Some(userspace::size(folder).await?) } else { None };

    Ok(of_kernel.into_iter().chain(of_datapath).filter(|size| *size > 0).min())
}
