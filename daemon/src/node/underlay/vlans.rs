//! VLAN links on a bridged NIC.
//!
//! The kernel hands a tagged packet to the NIC's VLAN link before OVS sees it, so the bridge would never receive
//! that VLAN. Each link is therefore replaced by an internal port with its tag, MAC, MTU, addresses and routes, and
//! recreated from the journal on teardown.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::journal::{Journal, Load};
use super::member::DesiredNetwork;
use super::run::Underlay;
use super::{host_failed, not_yet};
use crate::host::netlink::{Link, Mac, NewVlan, Placed, VlanLink};
use crate::node::init::StepError;
use crate::ovs::{PortSpec, View, plan};

/// The external ID of a Port that names the VLAN link it replaces.
pub(crate) const SOURCE: &str = "provider-vlan-interface";
/// Longest name of a link.
const LINK_NAME: usize = 15;

/// A VLAN link as recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubInterface {
    /// Its name.
    pub name: String,
    /// Its MAC, unless it is the NIC's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mac: Option<String>,
    /// Its MTU, 0 if unknown.
    #[serde(default)]
    pub mtu: u32,
    /// Its alias.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alias: Option<String>,
    /// Its addresses and routes, wherever they are now.
    pub(crate) load: Load,
    /// Addresses are being added to the port, so missing ones were not removed externally.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) filling: bool,
    /// What must still be removed from the port because the host recreated the link.
    #[serde(default, skip_serializing_if = "Load::is_empty")]
    pub(crate) stale: Load,
}

impl SubInterface {
    /// Merges the state of the link, which exists before the move or was recreated by the host.
    fn renew(&mut self, link: &Load) {
        let load = self.load.renewed(link);
        self.stale.add(&self.load);
        self.stale = self.stale.beyond(&load);
        self.load = load;
    }

    /// Drops the VIPs that were removed from the running port.
    fn give_up(&mut self, port: &Load) {
        if !self.filling {
            self.stale.add(&self.load.give_up(port));
        }
    }
}

/// Alias of a link that was made for a provider network.
pub(crate) fn alias(network: &str) -> String {
    format!("kube-ovn:{network}")
}

/// `eth0.5` is VLAN 5 on eth0.
pub(crate) fn parse_name(name: &str) -> Option<(&str, u16)> {
    let (parent, id) = name.rsplit_once('.')?;
    let id = id.parse().ok().filter(|id| (1..4095).contains(id))?;
    (!parent.is_empty()).then_some((parent, id))
}

/// RFC 4648 in lower case, without padding.
fn base32(bytes: &[u8]) -> String {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
    let bits: Vec<u8> = bytes.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1)).collect();
    bits.chunks(5)
        .map(|chunk| {
            let padded = chunk.iter().chain(std::iter::repeat(&0)).take(5);
            let index = padded.fold(0usize, |value, bit| value << 1 | usize::from(*bit));
            char::from(*ALPHABET.get(index).unwrap_or(&b'a'))
        })
        .collect()
}

/// Name of the internal port of a VLAN.
pub(crate) fn port_name(bridge: &str, id: u16) -> String {
    let plain = format!("{bridge}-vlan{id}");
    if plain.len() <= LINK_NAME {
        return plain;
    }
    let mut name = format!("kv{id}-{}", base32(&Sha256::digest(bridge.as_bytes())));
    name.truncate(LINK_NAME);
    name
}

/// The VLAN links to replace with ports, by ID. A missing link is not an error, as it may appear later.
///
/// # Errors
/// If a listed link is not a VLAN on the NIC, or two have the same ID.
pub(crate) fn wanted(
    desired: &DesiredNetwork,
    on_nic: &[(String, u16)],
    others: &BTreeSet<String>,
    recorded: &BTreeMap<u16, SubInterface>,
) -> Result<BTreeMap<u16, String>, StepError> {
    let known: Vec<(&str, u16)> = on_nic
        .iter()
        .map(|(name, id)| (name.as_str(), *id))
        .chain(recorded.iter().map(|(id, sub)| (sub.name.as_str(), *id)))
        .collect();
    let mut names: BTreeMap<u16, String> = BTreeMap::new();
    let mut take = |name: &str, id: u16| match names.insert(id, name.to_owned()) {
        Some(old) if old != name => Err(not_yet(
            format!("{old} and {name} are both VLAN {id} of {}", desired.nic),
            "name one of them in spec.vlanInterfaces",
        )),
        _ => Ok(()),
    };
    for name in &desired.vlan_interfaces {
        match known.iter().find(|(known, _)| known == name) {
            Some((name, id)) => take(name, *id)?,
            None if others.contains(name) => {
                return Err(not_yet(
                    format!("{name} of spec.vlanInterfaces is not a VLAN link on {}", desired.nic),
                    "remove it from the list, or use its parent as the network's interface",
                ));
            }
            None => tracing::info!(name, network = desired.network, "a listed VLAN link does not exist yet"),
        }
    }
    if desired.preserve_vlans {
        for (name, id) in known {
            if parse_name(name) == Some((desired.nic.as_str(), id)) {
                take(name, id)?;
            }
        }
    }
    Ok(names)
}

impl Underlay {
    /// VLAN links of the node with their parents.
    async fn vlan_links(&self) -> Result<Vec<(Link, VlanLink)>, StepError> {
        let host = &self.context.host.netlink;
        let mut found = Vec::new();
        for link in host.links().await.map_err(|error| host_failed(&error))? {
            if link.kind.as_deref() == Some("vlan")
                && let Some(vlan) = host.vlan_link(link.index).await.map_err(|error| host_failed(&error))?
            {
                found.push((link, vlan));
            }
        }
        Ok(found)
    }

    /// The VLAN links that [`Self::vlans`] would keep as ports, by ID.
    pub(super) async fn planned_vlans(
        &self,
        desired: &DesiredNetwork,
        nic: &Link,
        journal: &Journal,
    ) -> Result<BTreeMap<u16, String>, StepError> {
        if desired.vlan_interfaces.is_empty() && !desired.preserve_vlans {
            return Ok(BTreeMap::new());
        }

        let links = self.vlan_links().await?;
        let on_nic: Vec<(String, u16)> = links
            .into_iter()
            .filter(|(_, vlan)| vlan.parent == nic.index && vlan.plain)
            .map(|(link, vlan)| (link.name, vlan.id))
            .collect();
        // Names of other links are for `vlans` to refuse.
        wanted(desired, &on_nic, &BTreeSet::new(), &journal.vlans)
    }

    /// Reconciles the VLAN ports; those no longer desired become links again.
    pub(super) async fn vlans(
        &self,
        desired: &DesiredNetwork,
        nic: &Link,
        journal: &mut Journal,
    ) -> Result<(), StepError> {
        // Adopt Kube-OVN's ports, which are not journalled.
        let mut unknown =
            self.adopt_vlans(&self.context.ovs.view(), &desired.bridge(), &journal.vlans).await?;
        if !unknown.is_empty() {
            journal.vlans.append(&mut unknown);
            self.write(&desired.network, journal).await?;
        }
        if desired.vlan_interfaces.is_empty() && !desired.preserve_vlans && journal.vlans.is_empty() {
            return Ok(());
        }
        let links = self.vlan_links().await?;
        let on_nic: Vec<&(Link, VlanLink)> =
            links.iter().filter(|(_, vlan)| vlan.parent == nic.index && vlan.plain).collect();
        let names: Vec<(String, u16)> =
            on_nic.iter().map(|(link, vlan)| (link.name.clone(), vlan.id)).collect();
        let all = self.context.host.netlink.links().await.map_err(|error| host_failed(&error))?;
        let others = all.iter().map(|link| link.name.clone()).collect();
        let wanted = wanted(desired, &names, &others, &journal.vlans)?;
        let unwanted: Vec<u16> =
            journal.vlans.keys().filter(|id| !wanted.contains_key(id)).copied().collect();
        for id in unwanted {
            self.restore_vlan(desired, nic, id, journal).await?;
            journal.vlans.remove(&id);
            self.write(&desired.network, journal).await?;
        }
        for (id, name) in &wanted {
            let link = on_nic.iter().find(|(link, _)| link.name == *name).map(|(link, _)| link);
            if let Some(link) = link {
                self.check_unused(link, &all).await?;
            }
            self.vlan_port(desired, nic, (*id, name), link, journal).await?;
        }
        self.attach(desired, nic, journal).await
    }

    /// Replaces one VLAN link with its port.
    async fn vlan_port(
        &self,
        desired: &DesiredNetwork,
        nic: &Link,
        (id, name): (u16, &str),
        link: Option<&Link>,
        journal: &mut Journal,
    ) -> Result<(), StepError> {
        let port = port_name(&desired.bridge(), id);
        self.check_vlan_port(&self.context.ovs.view(), &port, name)?;
        if let Some(link) = link {
            let mut sub = journal.vlans.remove(&id).unwrap_or_default();
            name.clone_into(&mut sub.name);
            sub.mac = link.mac.filter(|mac| nic.mac != Some(*mac)).map(|mac| mac.to_string());
            sub.mtu = link.mtu;
            sub.alias = link.alias.clone().or(sub.alias);
            sub.renew(&self.load(link.index).await?);
            journal.vlans.insert(id, sub);
            self.write(&desired.network, journal).await?;
        } else if let Some(sub) = journal.vlans.get_mut(&id)
            && self.update_from_port(&port, sub).await?
        {
            self.write(&desired.network, journal).await?;
        }
        let Some(sub) = journal.vlans.get(&id) else { return Ok(()) };
        let mac: Option<Mac> = sub.mac.as_deref().and_then(|mac| mac.parse().ok()).or(nic.mac);
        let mtu = if sub.mtu > 0 { sub.mtu } else { nic.mtu };
        let spec = PortSpec {
            bridge: desired.bridge(),
            name: port.clone(),
            kind: "internal".to_owned(),
            tag: Some(id),
            mac: mac.map(|mac| mac.to_string()),
            mtu_request: Some(mtu),
            port_external_ids: BTreeMap::from([
                ("vendor".to_owned(), crds::keys::VENDOR.to_owned()),
                (SOURCE.to_owned(), name.to_owned()),
            ]),
            ..PortSpec::default()
        };
        let inner = self.make_inner(&port, |view| plan::ensure_port(view, &spec)).await?;
        self.prepare_inner(&inner, mac, mtu, &sub.load).await?;
        if let Some(link) = link {
            // The NIC must trunk the VLAN before the link is deleted.
            self.attach(desired, nic, journal).await?;
            self.copy_neighbours_to(link, &inner).await;
        }
        self.place(&inner, &sub.load, Placed::Elsewhere).await?;
        if let Some(link) = link {
            self.context.host.netlink.delete_link(&link.name).await.map_err(|error| host_failed(&error))?;
            self.place(&inner, &sub.load, Placed::Elsewhere).await?;
        }
        if sub.stale.is_empty() && !sub.filling {
            return Ok(());
        }
        if !sub.stale.is_empty() {
            self.take(&inner, &sub.stale).await?;
            self.place(&inner, &sub.load, Placed::Elsewhere).await?;
        }
        if let Some(sub) = journal.vlans.get_mut(&id) {
            sub.stale = Load::default();
            sub.filling = false;
        }
        self.write(&desired.network, journal).await
    }

    /// Updates the entry from a port whose link is gone: drops removed VIPs and notes missing addresses. Returns
    /// whether it changed.
    async fn update_from_port(&self, port: &str, sub: &mut SubInterface) -> Result<bool, StepError> {
        let before = sub.clone();
        let on_port = match self.link(port).await?.filter(|link| link.running) {
            Some(link) => self.load(link.index).await?,
            None => Load::default(),
        };
        sub.give_up(&on_port);
        sub.filling = !sub.load.beyond(&on_port).addresses.is_empty();
        Ok(*sub != before)
    }

    /// Checks that an existing port of this name replaces this link.
    fn check_vlan_port(&self, view: &View, port: &str, name: &str) -> Result<(), StepError> {
        let Some(row) = view.port(port) else { return Ok(()) };
        let managed = row.map_get("external_ids", "vendor") == Some(crds::keys::VENDOR);
        match row.map_get("external_ids", SOURCE) {
            Some(source) if managed && source == name => Ok(()),
            None if managed => Ok(()),
            source => Err(not_yet(
                format!("port {port} is already in use by {}", source.unwrap_or("another program")),
                format!("remove it (ovs-vsctl del-port {port})"),
            )),
        }
    }

    /// Merges a port's current state into the entry and returns its interface.
    pub(super) async fn merge_vlan_port(
        &self,
        port: &str,
        sub: &mut SubInterface,
    ) -> Result<Option<Link>, StepError> {
        let Some(inner) = self.link(port).await? else { return Ok(None) };
        let on_port = self.load(inner.index).await?;
        if inner.running {
            sub.give_up(&on_port);
        }
        sub.load.add(&on_port.beyond(&sub.stale));
        Ok(Some(inner))
    }

    /// Turns one port back into a VLAN link. The entry is kept until that is complete.
    pub(super) async fn restore_vlan(
        &self,
        desired: &DesiredNetwork,
        nic: &Link,
        id: u16,
        journal: &mut Journal,
    ) -> Result<(), StepError> {
        let port = port_name(&desired.bridge(), id);
        let Some(sub) = journal.vlans.get_mut(&id) else { return Ok(()) };
        let inner = self.merge_vlan_port(&port, sub).await?;
        self.write(&desired.network, journal).await?;
        let Some(sub) = journal.vlans.get(&id).cloned() else { return Ok(()) };
        self.change(|view| Ok(plan::remove_port(view, &port))).await?;
        if let Some(inner) = inner {
            self.wait_gone(&inner.name, inner.index).await?;
        }
        let link = match self.link(&sub.name).await? {
            Some(link) => {
                let vlan = self
                    .context
                    .host
                    .netlink
                    .vlan_link(link.index)
                    .await
                    .map_err(|error| host_failed(&error))?;
                if !vlan.is_some_and(|vlan| vlan.id == id && vlan.parent == nic.index) {
                    return Err(not_yet(
                        format!("{} is not VLAN {id} of {} any more", sub.name, nic.name),
                        "rename it, so that the VLAN link can be recreated",
                    ));
                }
                if let Some(alias) = &sub.alias {
                    let finished = self.context.host.netlink.finish_vlan(link.index, alias).await;
                    finished.map_err(|error| host_failed(&error))?;
                }
                link
            }
            None => {
                let new = NewVlan {
                    name: &sub.name,
                    parent: nic.index,
                    id,
                    mac: sub.mac.as_deref().and_then(|mac| mac.parse().ok()),
                    mtu: (sub.mtu > 0).then_some(sub.mtu),
                    alias: sub.alias.as_deref(),
                };
                self.context.host.netlink.add_vlan(&new).await.map_err(|error| host_failed(&error))?;
                self.wait_link(&sub.name).await?
            }
        };
        self.place(&link, &sub.load, Placed::AsItWas).await.map(drop)
    }

    /// The managed VLAN ports of a bridge that are not in `recorded`.
    pub(super) async fn adopt_vlans(
        &self,
        view: &View,
        bridge: &str,
        recorded: &BTreeMap<u16, SubInterface>,
    ) -> Result<BTreeMap<u16, SubInterface>, StepError> {
        let mut found = BTreeMap::new();
        for name in view.port_names(bridge) {
            let managed = |row: &&std::sync::Arc<ovsdb::Row>| {
                row.map_get("external_ids", "vendor") == Some(crds::keys::VENDOR)
            };
            let Some(row) = view.port(&name).filter(managed) else { continue };
            let tag = row.get("tag").and_then(ovsdb::Value::single).and_then(ovsdb::Atom::as_i64);
            let (Some(source), Some(id)) = (row.map_get("external_ids", SOURCE), tag) else { continue };
            let Some(id) = u16::try_from(id).ok().filter(|id| !recorded.contains_key(id)) else { continue };
            let Some(link) = self.link(&name).await? else { continue };
            let load = self.load(link.index).await?;
            let sub =
                SubInterface { name: source.to_owned(), mtu: link.mtu, load, ..SubInterface::default() };
            found.insert(id, sub);
        }
        Ok(found)
    }
}

#[cfg(test)]
#[path = "vlans_tests.rs"]
mod tests;
