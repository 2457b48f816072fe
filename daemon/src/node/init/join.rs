//! Configures `ovn0` and probes the join gateways.

use std::collections::BTreeMap;
use std::time::Duration;

use super::ovn0::Join;
use super::run::{Initialiser, host_error};
use super::tunnel::Tunnel;
use super::{OVN0, StepError};
use crate::host::install::loosen_reverse_path;
use crate::host::netlink::{Link, Pace};
use crate::kube::NodeView;
use crate::ovs::{Installed, View, plan};

/// How long the join gateways may take to answer.
const GATEWAY_TIMEOUT: Duration = Duration::from_secs(3);
/// The transmit queue length of `ovn0` in packets, as in Kube-OVN.
const TX_QUEUE: u32 = 1000;

impl Initialiser {
    /// `ovn0` and the join gateways. Returns whether they answer.
    pub(super) async fn join(
        &mut self,
        node: Option<&NodeView>,
        tunnel: Option<&Tunnel>,
        userspace: bool,
    ) -> Result<bool, StepError> {
        let node = node.ok_or_else(|| StepError::new("ovn0", "the node is not known yet", ""))?;
        let join = Join::read(node)?;
        let tunnel =
            tunnel.ok_or_else(|| StepError::new("ovn0", "the tunnel interface is not chosen yet", ""))?;
        let spec = join.port(tunnel.mtu);
        let make = |view: &View| plan::and_apply(view, |view| plan::ensure_port(view, &spec));
        self.inputs.ovs.apply(make).await.map_err(|error| {
            StepError::new(
                "ovn0",
                error.to_string(),
                "check that ovn-controller is running; it creates br-int",
            )
        })?;
        super::acted(&self.inputs.ovs, "ovn0", OVN0).await?;
        let link = self.ovn0_link(&join, tunnel.mtu, userspace).await?;
        // Nothing can answer before ovn-controller installs the port, which wakes the loop.
        let installed = self.inputs.ovs.view().installed(OVN0) == Installed::Yes;
        let found = if installed {
            self.reach
                .resolve_all(link.index, &join.gateways, GATEWAY_TIMEOUT, Pace::Gentle)
                .await
                .map_err(host_error("ovn0"))?
        } else {
            BTreeMap::new()
        };
        Ok(join.gateways.iter().all(|gateway| found.contains_key(gateway)))
    }

    async fn ovn0_link(&self, join: &Join, mtu: u32, userspace: bool) -> Result<Link, StepError> {
        let host = &self.inputs.host.netlink;
        let error = host_error("ovn0");
        let link = host.link(OVN0).await.map_err(&error)?.ok_or_else(|| {
            let remedy = match userspace {
                true => "is ovs-vswitchd running?",
                false => "run `weir env-check`: the kernel may lack the module openvswitch",
            };
            StepError::new("ovn0", "ovs-vswitchd has not created ovn0 yet", remedy)
        })?;
        if link.mac != Some(join.mac) {
            host.set_mac(link.index, join.mac).await.map_err(&error)?;
        }
        if mtu > 0 && link.mtu != mtu {
            host.set_mtu(link.index, mtu).await.map_err(&error)?;
        }
        if link.tx_queue_len != TX_QUEUE {
            host.set_tx_queue_len(link.index, TX_QUEUE).await.map_err(&error)?;
        }
        // Before the link is up: the kernel's own link-local address would have
        // to pass duplicate detection first.
        let local = ipnet::Ipv6Net::new(join.mac.link_local(), 64).map(ipnet::IpNet::V6);
        if let Ok(local) = local
            && join.addresses.iter().any(|net| net.addr().is_ipv6())
        {
            host.add_address(link.index, local, true).await.map_err(&error)?;
        }
        if !link.up {
            host.set_up(link.index).await.map_err(&error)?;
        }
        // Replies may be routed asymmetrically.
        let loosened = self.inputs.host.namespace.run_async(|| loosen_reverse_path(OVN0)).await;
        if let Err(e) = loosened.and_then(|result| result) {
            tracing::warn!(error = %e, "failed to loosen the reverse-path filter of ovn0");
        }
        if userspace {
            self.offload_off(OVN0)
                .map_err(|e| StepError::new("ovn0", format!("checksum offload: {e}"), ""))?;
        }
        let present = host.addresses(Some(link.index)).await.map_err(&error)?;
        for extra in present.iter().filter(|a| !a.link_scope && !join.addresses.contains(&a.net)) {
            host.delete_address(link.index, extra.net).await.map_err(&error)?;
        }
        for net in join.addresses.iter().filter(|net| !present.iter().any(|a| a.net == **net)) {
            // The kernel makes the on-link route of the prefix with it.
            host.add_address(link.index, *net, true).await.map_err(&error)?;
        }
        Ok(link)
    }
}
