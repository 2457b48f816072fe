//! The nftables tables of a node that also has another plugin's pods: the primary plugin's, or the previous one's.

pub(crate) mod previous_plugin;
pub(crate) mod tunnel_guard;

use anyhow::Result;

use crate::host::nft::KeptTable;
use crate::ovs::Ovs;
use crate::routing::{Gateway, Inputs};

pub(super) struct OtherPlugin {
    tunnels: KeptTable,
    previous_pods: KeptTable,
}

impl OtherPlugin {
    pub(super) fn new() -> Self {
        Self {
            tunnels: KeptTable::new(tunnel_guard::TABLE),
            previous_pods: KeptTable::new(previous_plugin::TABLE),
        }
    }

    pub(super) async fn ensure(&mut self, gateway: &Gateway, ovs: &Ovs, inputs: &Inputs) -> Result<()> {
        if is_present(gateway) {
            let nodes = &inputs.other_node_ips | &inputs.other_node_addresses;
            self.tunnels.ensure(&tunnel_guard::script(ovs.view().tunnel_port(), &nodes)).await?;
        }
        if !gateway.previous_pods.is_empty() {
            self.previous_pods.ensure(&previous_plugin::script(&gateway.previous_pods, inputs)).await?;
        }
        Ok(())
    }

    /// Deletes the tables that a daemon with other flags has left.
    pub(super) async fn remove_unused(gateway: &Gateway) -> Result<()> {
        if !is_present(gateway) {
            tunnel_guard::TABLE.remove().await?;
        }
        if gateway.previous_pods.is_empty() {
            previous_plugin::TABLE.remove().await?;
        }
        Ok(())
    }
}

fn is_present(gateway: &Gateway) -> bool {
    gateway.secondary || !gateway.previous_pods.is_empty()
}
