//! Finds a network's NIC by name or, after a rename, by MAC and link type.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::journal::Journal;
use super::member::DesiredNetwork;
use super::network::is_made_by_switch;
use super::run::Underlay;
use super::vlans::{alias, parse_name};
use super::{host_failed, not_yet};
use crate::host::netlink::{Link, Mac, NewVlan};
use crate::node::init::StepError;
use crate::ovs::View;

/// A NIC's link type, which distinguishes it from links with the same MAC (its VLANs, bond members).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Make {
    /// The kernel's kind, empty for hardware.
    pub(crate) kind: String,
    /// Id of a VLAN link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) vlan: Option<u16>,
}

/// The MAC that a bridge was given.
pub(super) fn hwaddr(view: &View, bridge: &str) -> Option<Mac> {
    view.bridge(bridge)?.map_get("other_config", "hwaddr")?.parse().ok()
}

impl Underlay {
    /// The NIC under its current name; `None` for a DPDK port.
    pub(super) async fn nic(&self, view: &View, desired: &DesiredNetwork) -> Result<Option<Link>, StepError> {
        let renamed = match desired.exchange && view.bridge(&desired.device()).is_none() {
            true => self.link(&desired.device()).await?,
            false => None,
        };
        let own = match renamed {
            // The bridge may have its name already.
            None if view.bridge(&desired.nic).is_none() => {
                self.make_nic(desired).await?;
                self.link(&desired.nic).await?
            }
            renamed => renamed,
        };
        let by_switch = view.interface(&desired.nic).is_some_and(|port| port.kind().starts_with("dpdk"));
        match own {
            Some(nic) => Ok(Some(nic)),
            None if by_switch && view.is_userspace() => Ok(None),
            None => Err(not_yet(
                format!("this node has no interface {}", desired.nic),
                "correct spec.defaultInterface or spec.customInterfaces, or exclude the node; setup \
                 continues when the interface appears",
            )),
        }
    }

    /// Makes a NIC that is a VLAN of another one, if the network asks for that and it is not there.
    async fn make_nic(&self, desired: &DesiredNetwork) -> Result<(), StepError> {
        let Some((parent, id)) = parse_name(&desired.nic).filter(|_| desired.auto_create) else {
            return Ok(());
        };
        let (host, alias) = (&self.context.host.netlink, alias(&desired.network));
        if let Some(nic) = self.link(&desired.nic).await? {
            return host.finish_vlan(nic.index, &alias).await.map_err(|error| host_failed(&error));
        }
        let Some(parent) = self.link(parent).await? else { return Ok(()) };
        let new = NewVlan {
            name: &desired.nic,
            parent: parent.index,
            id,
            mac: None,
            mtu: None,
            alias: Some(&alias),
        };
        host.add_vlan(&new).await.map_err(|error| host_failed(&error))
    }

    /// Deletes VLAN links that were auto-created for the network and are no longer used.
    pub(super) async fn drop_made(
        &self,
        desired: &DesiredNetwork,
        journal: &Journal,
    ) -> Result<(), StepError> {
        let host = &self.context.host.netlink;
        let alias = alias(&desired.network);
        for link in host.links().await.map_err(|error| host_failed(&error))? {
            let kept = [&desired.nic, &desired.device()].contains(&&link.name)
                || desired.vlan_interfaces.contains(&link.name)
                || journal.vlans.values().any(|sub| sub.name == link.name);
            if link.kind.as_deref() == Some("vlan") && link.alias.as_ref() == Some(&alias) && !kept {
                tracing::info!(
                    network = desired.network,
                    link = link.name,
                    "deleting an auto-created VLAN link"
                );
                host.delete_link(&link.name).await.map_err(|error| host_failed(&error))?;
            }
        }
        Ok(())
    }

    /// Whether the desired NIC is the journalled one under a new name.
    pub(super) async fn is_renamed(
        &self,
        view: &View,
        old: &Journal,
        desired: &DesiredNetwork,
    ) -> Result<bool, StepError> {
        if old.nic == desired.nic || old.exchange || desired.exchange || self.link(&old.nic).await?.is_some()
        {
            return Ok(false);
        }
        let mac = self.link(&desired.nic).await?.and_then(|nic| nic.mac);
        Ok(mac.is_some() && mac == self.mac_of(view, &desired.bridge()).await?)
    }

    /// The type of a link.
    pub(super) async fn make_of(&self, link: &Link) -> Result<Make, StepError> {
        let kind = link.kind.clone().unwrap_or_default();
        let vlan = match kind.as_str() {
            "vlan" => self.context.host.netlink.vlan_link(link.index).await,
            _ => Ok(None),
        };
        let vlan = vlan.map_err(|error| host_failed(&error))?;
        Ok(Make { kind, vlan: vlan.map(|vlan| vlan.id) })
    }

    /// MAC of a bridge, which is its NIC's; from its row while OVS has not made its interface.
    async fn mac_of(&self, view: &View, bridge: &str) -> Result<Option<Mac>, StepError> {
        let link = self.link(bridge).await?.filter(|link| is_made_by_switch(view, link));
        Ok(link.and_then(|link| link.mac).or_else(|| hwaddr(view, bridge)))
    }

    /// Finds a bridge's NIC after a rename; `None` if it is gone.
    ///
    /// # Errors
    /// If two links match.
    pub(super) async fn renamed(
        &self,
        view: &View,
        bridge: &str,
        old: &Journal,
    ) -> Result<Option<Link>, StepError> {
        let Some(mac) = self.mac_of(view, bridge).await? else { return Ok(None) };
        let links = self.context.host.netlink.links().await.map_err(|error| host_failed(&error))?;
        let by_switch: BTreeSet<u32> =
            links.iter().filter(|link| is_made_by_switch(view, link)).map(|link| link.index).collect();
        let mut found: Option<Link> = None;
        for link in links {
            let is_port = link.controller.is_none_or(|controller| by_switch.contains(&controller));
            if link.mac != Some(mac) || by_switch.contains(&link.index) || !is_port {
                continue;
            }
            // Older entries have no link type; accept anything but a VLAN.
            let make = self.make_of(&link).await?;
            if old.make.as_ref().map_or(make.kind != "vlan", |old| *old == make) {
                if let Some(other) = found {
                    return Err(not_yet(
                        format!("{} and {} both have MAC {mac} of bridge {bridge}", other.name, link.name),
                        format!("rename the one that was {} back", old.nic),
                    ));
                }
                found = Some(link);
            }
        }
        if let Some(link) = &found {
            tracing::info!(bridge, from = old.nic, to = link.name, "the NIC was renamed");
        }
        Ok(found)
    }
}
