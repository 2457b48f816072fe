//! Drops unencrypted tunnel packets in both directions, whatever the IKE daemon does.
//!
//! The guarded port is recorded in the OVS database, so that `ovs-ovn` restores the rules after a reboot, before
//! any tunnel exists.

use anyhow::Result;
use crds::ipsec::ClusterState;

use super::tunnels;
use crate::host::nft::{KeptTable, Table};
use crate::ovs::{Ovs, View, plan};

const RULES: &str = include_str!("../../../../../deploy/scripts/ipsec/guard.nft");
pub(crate) const TABLE: Table = Table::inet("weir-ipsec");
/// The key in `Open_vSwitch:external_ids`.
pub(crate) const RECORD: &str = "weir-ipsec";

pub(super) fn is_recorded(view: &View) -> bool {
    view.root_external_id(RECORD).is_some()
}

/// The UDP port to guard, if any. `synced` says whether `cluster` is known yet.
pub(super) fn wanted(cluster: Option<&ClusterState>, synced: bool, view: &View) -> Option<u16> {
    let encrypted = || !tunnels::peers(view).is_empty();
    let guarded = match cluster {
        Some(cluster) => cluster.is_on() || encrypted(),
        // IPsec is being turned off, which OVN does last.
        None => is_recorded(view) && (!synced || encrypted()),
    };
    guarded.then(|| view.tunnel_port())
}

/// Installs or removes the rules, and their record.
pub(super) async fn ensure(ovs: &Ovs, table: &mut KeptTable, port: Option<u16>) -> Result<()> {
    let Some(port) = port.map(|port| port.to_string()) else {
        if is_recorded(&ovs.view()) {
            TABLE.remove().await?;
            ovs.apply(|view| plan::delete_root_external_ids(view, &[RECORD])).await?;
            tracing::info!("unencrypted tunnel packets pass again");
        }
        return Ok(());
    };
    if table.ensure(&RULES.replace("$port", &port)).await? {
        tracing::info!(port, "dropping unencrypted tunnel packets");
    }
    let record = [(RECORD.to_owned(), port)].into();
    ovs.apply(|view| plan::set_root_external_ids(view, &record)).await?;
    Ok(())
}
