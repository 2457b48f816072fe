//! Decides when the tunnel NIC moves to and from its userspace bridge. [`crate::node::underlay`] performs the move.

use tokio::sync::watch;

use super::run::{Initialiser, Inputs, no_link, vendor_bridge_of};
use super::tunnel::{self, HostView, NicSelector};
use super::{NodeStatus, StepError};
use crate::node::api_path::ApiPath;
use crate::node::context::NodeContext;
use crate::node::underlay::Underlay;
use crate::node::underlay::managers::Managers;
use crate::ovs::View;

/// Attributes an underlay error to the tunnel step.
fn in_tunnel(missing: StepError) -> StepError {
    StepError { step: "tunnel", ..missing }
}

/// What moves the tunnel NIC.
pub(super) fn mover(inputs: &Inputs, status: watch::Receiver<NodeStatus>) -> Underlay {
    let (node, ovs, host) = (inputs.node.clone(), inputs.ovs.clone(), inputs.host.clone());
    let context = NodeContext::alone(node, ovs, host, status);
    Underlay::new(context, inputs.flags.clone(), Managers::default(), &ApiPath::default())
}

impl Initialiser {
    /// Userspace datapath: the bridge that carries tunnels, with the NIC in it.
    pub(super) async fn userspace_bridge(
        &self,
        view: &View,
        host: HostView,
        selector: &NicSelector,
    ) -> Result<(HostView, String, NicSelector), StepError> {
        let bridge = self.inputs.flags.dpdk_tunnel_iface.clone();
        let mover = &self.mover;
        let recorded = mover.tunnel_record(view, &bridge).await.map_err(in_tunnel)?;
        if recorded.is_none() && view.bridge(&bridge).is_some() {
            // Created by someone else (the DPDK start script), so use it as it is.
            return Ok((host, bridge.clone(), NicSelector::Named(bridge)));
        }
        let nic_name = match (&recorded, selector) {
            (_, NicSelector::Named(name)) => {
                let named = NicSelector::Named(name.clone());
                let found = tunnel::find_link(&host, &named)
                    .filter(|link| link.name != bridge && !tunnel::is_loopback(link));
                found
                    .map(|link| link.name.clone())
                    .or_else(|| recorded.as_ref().map(|journal| journal.nic.clone()))
            }
            (Some(journal), NicSelector::OwnerOf(_)) => Some(journal.nic.clone()),
            (None, NicSelector::OwnerOf(_)) => {
                let owner = tunnel::find_link(&host, selector).filter(|link| !tunnel::is_loopback(link));
                owner.map(|link| link.name.clone())
            }
        };
        let nic_name = nic_name.ok_or_else(|| no_link(selector))?;
        let nic = host.link(&nic_name).ok_or_else(|| no_link(&NicSelector::Named(nic_name.clone())))?.clone();
        // A provider network has taken it over: its bridge carries the tunnels too.
        if let Some(holder) = vendor_bridge_of(view, &nic_name).filter(|holder| *holder != bridge)
            && recorded.is_none()
        {
            return Ok((host, holder.clone(), NicSelector::Named(holder)));
        }
        // Restore the old NIC completely before attaching another.
        if let Some(old) = recorded.clone().filter(|journal| journal.nic != nic.name) {
            let from = old.nic.clone();
            mover.tunnel_home(&bridge, old).await.map_err(in_tunnel)?;
            return Err(StepError::new(
                "tunnel",
                format!("moving bridge {bridge} from {from} to {nic_name}"),
                "",
            ));
        }
        mover.tunnel_in(&bridge, &nic, recorded).await.map_err(in_tunnel)?;
        let host = self.host_view().await?;
        Ok((host, bridge.clone(), NicSelector::Named(bridge)))
    }

    /// Restores a NIC that was moved for the userspace datapath, now that the kernel datapath is in use.
    pub(super) async fn undo_bridge(&self, view: &View, host: HostView) -> Result<HostView, StepError> {
        match self.restore_nic(view).await? {
            None => Ok(host),
            Some(_) => self.host_view().await,
        }
    }

    /// Restores the tunnel NIC for `--cleanup`. Returns its name if one had been moved.
    ///
    /// # Errors
    /// If a step fails; the journal is kept, so the call can be repeated.
    pub(crate) async fn leave(&self) -> Result<Option<String>, StepError> {
        self.restore_nic(&self.inputs.ovs.view()).await
    }

    async fn restore_nic(&self, view: &View) -> Result<Option<String>, StepError> {
        let (mover, bridge) = (&self.mover, &self.inputs.flags.dpdk_tunnel_iface);
        let Some(journal) = mover.tunnel_record(view, bridge).await.map_err(in_tunnel)? else {
            return Ok(None);
        };
        let nic = journal.nic.clone();
        mover.tunnel_home(bridge, journal).await.map_err(in_tunnel)?;
        Ok(Some(nic))
    }
}
