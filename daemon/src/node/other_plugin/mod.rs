//! The nftables tables of a node that also has another plugin's pods: the primary plugin's, or the previous one's.

use anyhow::Result;

use super::{previous_plugin, tunnel_guard};
use crate::gateway::{Gateway, Inputs};
use crate::host::nft::KeptTable;
use crate::ovs::Ovs;

#[derive(Default)]
pub(super) struct OtherPlugin {
    tunnels: KeptTable,
    previous_pods: KeptTable,
}

impl OtherPlugin {
    pub(super) async fn ensure(&mut self, gateway: &Gateway, ovs: &Ovs, inputs: &Inputs) -> Result<()> {
        if is_present(gateway) {
            let is_vxlan = ovs.view().root_external_id("ovn-encap-type") == Some("vxlan");
            let nodes = &inputs.other_node_ips | &inputs.other_node_addresses;
            tunnel_guard::ensure(&mut self.tunnels, if is_vxlan { 4789 } else { 6081 }, &nodes).await?;
        }
        if !gateway.previous_pods.is_empty() {
            previous_plugin::ensure(&mut self.previous_pods, &gateway.previous_pods, inputs).await?;
        }
        Ok(())
    }

    /// Deletes the tables that a daemon with other flags has left.
    pub(super) async fn remove_unused(gateway: &Gateway) -> Result<()> {
        if !is_present(gateway) {
            tunnel_guard::remove().await?;
        }
        if gateway.previous_pods.is_empty() {
            previous_plugin::remove().await?;
        }
        Ok(())
    }
}

fn is_present(gateway: &Gateway) -> bool {
    gateway.secondary || !gateway.previous_pods.is_empty()
}
