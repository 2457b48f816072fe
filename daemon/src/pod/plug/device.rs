//! Creates the pod's device: a veth pair, or an OVS internal port moved into the pod.
//!
//! Both are idempotent: what a crashed call left behind is reused or recreated.

use std::path::Path;
use std::time::Duration;

use cni::api::CniRequest;
use cni::error::code;

use super::add::{Made, failed};
use super::error::PlugError;
use super::target::Target;
use super::{Plugger, names};
use crate::host::netlink::{Link, Netlink, Veth};
use crate::host::sys::Namespace;

/// Attempts to get a device for an internal port.
const ATTEMPTS: u32 = 2;

impl Plugger {
    /// Creates the veth pair, reusing a complete one from an earlier call and replacing a partial one.
    pub(super) async fn ensure_veth(
        &self,
        target: &Target<'_>,
        namespace: &Namespace,
        made: &mut Made,
    ) -> Result<(), PlugError> {
        let name = target.port.as_str();
        let veth = Veth {
            name,
            peer: &target.interface.name,
            peer_mac: Some(target.interface.mac),
            peer_namespace: Some(namespace),
            mtu: target.interface.mtu,
        };
        made.link = true;
        match self.host.add_port_veth(&veth, target.userspace).await {
            Ok(()) => return Ok(()),
            Err(error) if error.is_existing() => {}
            Err(error) => return Err(failed(error)),
        }
        made.link = false;
        let inside = Netlink::in_namespace(namespace).await.map_err(failed)?;
        let there = inside.link(&target.interface.name).await.map_err(failed)?;
        let here = self.host.netlink.link(name).await.map_err(failed)?;
        match (&here, &there) {
            (Some(here), Some(there)) if here.peer == Some(there.index) && there.peer == Some(here.index) => {
                if target.userspace {
                    self.host.fit_for_userspace(name).await.map_err(failed)?;
                }
                if !here.up {
                    self.host.netlink.set_up_port(here.index).await.map_err(failed)?;
                }
            }
            // Left by a call that crashed after moving a prepared port into the pod but before updating its row.
            (None, Some(there)) if is_managed(there, target) => {
                inside.delete_link(&target.interface.name).await.map_err(failed)?;
                made.link = true;
                self.host.add_port_veth(&veth, target.userspace).await.map_err(failed)?;
            }
            (None, Some(_)) => return Err(of_another_plugin(target)),
            _ => {
                self.is_free(target)?;
                self.host.netlink.delete_link(name).await.map_err(failed)?;
                made.link = true;
                self.host.add_port_veth(&veth, target.userspace).await.map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Moves an internal port's device into the pod. ovs-vswitchd creates it in the host namespace, and again after
    /// each restart.
    pub(super) async fn ensure_internal(
        &self,
        target: &Target<'_>,
        namespace: &Namespace,
        patience: Duration,
    ) -> Result<(), PlugError> {
        let inside = Netlink::in_namespace(namespace).await.map_err(failed)?;
        for attempt in 1.. {
            self.wait_opened(&target.port, patience).await?;
            let here = self.host.netlink.link(&target.port).await.map_err(failed)?;
            let there = inside.link(&target.interface.name).await.map_err(failed)?;
            match (here, there) {
                (_, Some(there)) if !is_managed(&there, target) => return Err(of_another_plugin(target)),
                (None, Some(_)) => return Ok(()),
                (Some(here), dead) => {
                    // ovs-vswitchd leaves its device behind when it is killed.
                    if dead.is_some() {
                        inside.delete_link(&target.interface.name).await.map_err(failed)?;
                    }
                    let name = (target.device_inside() == target.interface.name)
                        .then_some(target.interface.name.as_str());
                    let moved = self
                        .host
                        .netlink
                        .move_link(here.index, namespace, name, &target.interface.alias)
                        .await;
                    match moved {
                        Ok(()) if name.is_some() => return Ok(()),
                        Ok(()) => {}
                        // ovs-vswitchd was restarted at this moment.
                        Err(error) if error.is_missing() && attempt < ATTEMPTS => continue,
                        Err(error) => return Err(failed(error)),
                    }
                    // Use an altname: the kernel datapath would treat a renamed device as a stale port.
                    let moved = inside.require_link(&target.port).await.map_err(failed)?;
                    return inside.add_altname(moved.index, &target.interface.name).await.map_err(failed);
                }
                (None, None) if attempt < ATTEMPTS => {
                    // The device was deleted, and ovs-vswitchd creates another only for a new row.
                    self.forget_port(&target.port).await?;
                    self.ensure_port(target).await?;
                }
                (None, None) => break,
            }
        }
        Err(failed(format!("ovs-vswitchd did not create a device for internal port {}", target.port))
            .remedy("check the ovs-vswitchd log on this node"))
    }
}

/// Deletes an internal port's device from the pod, which is needed only while ovs-vswitchd is down. Best effort: it
/// disappears with the namespace anyway.
pub(super) async fn delete_inside(request: &CniRequest, ports: &[String]) {
    let internal: Vec<&String> = ports.iter().filter(|port| port.ends_with(names::INTERNAL)).collect();
    if internal.is_empty() {
        return;
    }
    let Ok(namespace) = Namespace::open(Path::new(&request.net_ns)) else { return };
    let Ok(inside) = Netlink::in_namespace(&namespace).await else { return };
    if let Ok(Some(link)) = inside.link(&request.if_name).await
        && link.alias.as_ref().is_some_and(|alias| internal.contains(&alias))
        && let Err(error) = inside.delete_link(&request.if_name).await
    {
        tracing::debug!(error = %error, "failed to delete an internal port's device from its pod");
    }
}

/// Whether a link in the pod is the internal port's device.
fn is_managed(link: &Link, target: &Target<'_>) -> bool {
    link.name == target.port || link.alias.as_deref() == Some(&target.interface.alias)
}

fn of_another_plugin(target: &Target<'_>) -> PlugError {
    failed(format!("the pod already has an interface {} of another plugin", target.interface.name))
        .code(code::INVALID_CONFIG)
        .remedy("keep one of the two networks that use this interface name")
}
