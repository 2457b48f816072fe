//! Keeps tunnels on WireGuard, if the tunnel interface is such a link.
//!
//! A link that is down loses its routes but keeps its address, so the tunnels would take the default route in the clear.

use std::time::Duration;

use anyhow::Result;
use tokio::time::sleep;

use super::context::NodeContext;
use super::init::NodeStatus;
use crate::base::log_dedup::LogDedup;
use crate::host::nft::{self, KeptTable};

const TABLE: &str = "weir-wireguard";
/// How often the table is restored if it differs.
const CHECK: Duration = Duration::from_secs(2);

pub(crate) async fn run(context: NodeContext) {
    let mut statuses = context.status.clone();
    let mut table = KeptTable::default();
    let lines = LogDedup::default();
    loop {
        let status = statuses.borrow_and_update().clone();
        let outcome = ensure(&context, &status, &mut table).await;

        let may_exist = !matches!(outcome, Ok(false));
        for error in lines.news("table", outcome.err().map(|error| format!("{error:#}"))) {
            context.warn("WireGuardNotEnforced", format!("failed to keep the tunnels on WireGuard: {error}"));
        }

        tokio::select! {
            Ok(()) = statuses.changed() => {}
            () = sleep(CHECK), if may_exist => {}
            else => return,
        }
    }
}

/// Returns whether the table may exist. It stays as it is while the node has no tunnel interface.
async fn ensure(context: &NodeContext, status: &NodeStatus, table: &mut KeptTable) -> Result<bool> {
    let (Some(name), Some(address)) = (&status.tunnel_interface, &status.encap_ip) else { return Ok(true) };
    let Some(link) = context.host.netlink.link(name).await? else { return Ok(true) };

    let is_wireguard = link.kind.as_deref() == Some("wireguard");
    if is_wireguard {
        table.ensure(TABLE, &script(address)).await?;
    } else {
        remove().await?;
    }
    Ok(is_wireguard)
}

/// Any WireGuard link will do, since a node may have another one for other clusters.
fn script(address: &str) -> String {
    let ip = if address.contains(':') { "ip6" } else { "ip" };
    let tunnels = "udp dport { 4789, 6081 }";
    format!(
        "table inet {TABLE}\ndelete table inet {TABLE}\ntable inet {TABLE} {{\n\
         chain input {{\ntype filter hook input priority filter\n\
         meta iifkind wireguard accept\n{ip} daddr {address} {tunnels} counter drop\n}}\n\
         chain postrouting {{\ntype filter hook postrouting priority filter\n\
         meta oifkind wireguard accept\n{ip} saddr {address} {tunnels} counter drop\n}}\n}}\n"
    )
}

/// Deletes the table, and returns whether it existed.
pub(crate) async fn remove() -> Result<bool> {
    Ok(nft::delete_table(TABLE).await?)
}
