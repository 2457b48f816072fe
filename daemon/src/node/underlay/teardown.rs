//! Removes a provider network from this node and restores the NIC's addresses and routes.
//!
//! Every step can be repeated, and the journal entry is deleted last.

use std::collections::BTreeMap;

use super::journal::{Journal, Load};
use super::mappings::{self, BRIDGES, MACS};
use super::network::{is_made_by_switch, is_provider_bridge, string};
use super::run::Underlay;
use super::settings::Settings;
use super::{host_failed, not_yet};
use crate::host::netlink::{Link, Placed};
use crate::host::sys::boot_id;
use crate::node::init::StepError;
use crate::ovs::{PlanError, View, plan};

impl Underlay {
    /// Builds a journal entry for a bridge without one (created by Kube-OVN, or the entry was lost). `None` if there
    /// is no such bridge.
    pub(super) async fn adopt(
        &self,
        view: &View,
        network: &str,
        desired_nic: Option<&str>,
    ) -> Result<Option<Journal>, StepError> {
        let usual = crds::names::provider_bridge(network);
        let list = view.root_external_id(BRIDGES).unwrap_or_default();
        let bridge = mappings::get(list, network).unwrap_or(&usual);
        if !is_provider_bridge(view, bridge) {
            return Ok(None);
        }
        let exchange = bridge != usual;
        let is_nic = |name: &String| {
            let managed = |port: &std::sync::Arc<ovsdb::Row>| {
                port.map_get("external_ids", "vendor") == Some(crds::keys::VENDOR)
            };
            view.port(name).is_some_and(managed)
                && view.interface(name).is_some_and(|interface| interface.kind().is_empty())
        };
        // Of several NICs prefer the desired one, then one that exists.
        let mut nic: Option<(bool, bool, String)> = None;
        for name in view.port_names(bridge).into_iter().filter(is_nic) {
            let rank = (desired_nic == Some(name.as_str()), self.link(&name).await?.is_some(), name);
            if nic.as_ref().is_none_or(|best| (best.0, best.1) < (rank.0, rank.1)) {
                nic = Some(rank);
            }
        }
        let nic = nic.map(|(_, _, name)| name);
        let (Some(nic), Some(link)) = (nic, self.link(bridge).await?) else { return Ok(None) };
        let load = self.load(link.index).await?;
        let vlans = self.adopt_vlans(view, bridge, &BTreeMap::new()).await?;
        tracing::info!(network, bridge, nic, "adopting an existing bridge");
        let settings = Settings::of(&self.context.host, &nic).await;
        Ok(Some(Journal {
            settings,
            nic: if exchange { bridge.to_owned() } else { nic },
            exchange,
            moved: true,
            load,
            vlans,
            ..Journal::default()
        }))
    }

    /// Restores the NIC and removes the bridge and mappings. Returns whether there was anything to restore.
    ///
    /// # Errors
    /// If a step fails; the journal is kept, so the call can be repeated.
    pub async fn leave(&self, network: &str) -> Result<bool, StepError> {
        let view = self.context.ovs.view();
        let journal = match Journal::read(&view, network)? {
            None => self.adopt(&view, network, None).await?,
            recorded => recorded,
        };
        match journal {
            Some(journal) => self.restore_nic(network, journal).await.map(|()| true),
            None => self.unmap(network, &crds::names::provider_bridge(network)).await.map(|()| false),
        }
    }

    pub(super) async fn restore_nic(&self, network: &str, mut journal: Journal) -> Result<(), StepError> {
        let desired = journal.desired(network);
        let (bridge_name, device) = (desired.bridge(), desired.device());
        let view = self.context.ovs.view();
        let there = is_provider_bridge(&view, &bridge_name);
        // After a boot a NIC that had swapped names may have the bridge's.
        let bridge = if there { self.link(&bridge_name).await? } else { None };
        let bridge = bridge.filter(|link| is_made_by_switch(&view, link));
        if there {
            self.check_no_foreign_ports(&view, &bridge_name, &device)?;
        }
        let mut nic = self.link(&device).await?;
        if nic.is_none() && !desired.exchange {
            nic = self.renamed(&view, &bridge_name, &journal).await?;
        }
        // With its own name again, the NIC of swapped names is found below.
        let own = match desired.exchange && nic.is_none() && bridge.is_none() {
            true => self.link(&desired.nic).await?,
            false => nic.clone(),
        };
        journal = self.going_home(journal, own.as_ref(), bridge.as_ref()).await?;
        // Their ports go with the bridge.
        for (id, sub) in &mut journal.vlans {
            self.merge_vlan_port(&super::vlans::port_name(&bridge_name, *id), sub).await?;
        }
        self.write(network, &journal).await?;
        if let Some(nic) = &nic {
            self.restore_settings(&journal, &nic.name).await?;
            // Append IPv4 after the bridge's routes, so traffic uses the bridge until OVS removes it. IPv6 follows
            // later, or the kernel would choose between the two links.
            if let Some(bridge) = &bridge {
                self.copy_neighbours_to(bridge, nic).await;
                self.place(nic, &journal.load.family(false), Placed::AsItWas).await?;
            }
        }
        self.unmap(network, &bridge_name).await?;
        if let Some(bridge) = bridge {
            self.wait_gone(&bridge.name, bridge.index).await?;
        }
        if let Some(link) = nic.as_mut().filter(|_| desired.exchange) {
            self.rename(link, &desired.nic, &Load::default()).await?;
            link.name.clone_from(&desired.nic);
        } else if desired.exchange {
            nic = self.link(&desired.nic).await?;
        }
        if let Some(nic) = &nic {
            self.place(nic, &journal.load, Placed::AsItWas).await?;
            let ids: Vec<u16> = journal.vlans.keys().copied().collect();
            for id in ids {
                self.restore_vlan(&desired, nic, id, &mut journal).await?;
            }
            let restored = journal.settings.restore_offload(&self.context.host, &nic.name);
            restored.map_err(|error| not_yet(format!("checksum offload of {}: {error}", nic.name), ""))?;
            if journal.settings.managed {
                self.managers.hand_back(&nic.name).await?;
            }
            if nic.alias.as_deref() == Some(super::vlans::alias(network).as_str()) {
                self.context
                    .host
                    .netlink
                    .delete_link(&nic.name)
                    .await
                    .map_err(|error| host_failed(&error))?;
            }
        }
        let key = Journal::key(network);
        self.change(|view| plan::delete_root_external_ids(view, &[key.as_str()])).await
    }

    /// The journal entry updated with everything that the NIC must get back.
    pub(super) async fn going_home(
        &self,
        journal: Journal,
        nic: Option<&Link>,
        bridge: Option<&Link>,
    ) -> Result<Journal, StepError> {
        let on_nic = match nic {
            Some(nic) => self.load(nic.index).await?,
            None => Load::default(),
        };
        let on_bridge = match bridge {
            Some(bridge) => Some((self.load(bridge.index).await?, bridge.running)),
            None => None,
        };
        let on_bridge = on_bridge.as_ref().map(|(load, alive)| (load, *alive));
        Ok(journal.going_home(&on_nic, on_bridge, boot_id()))
    }

    pub(super) async fn restore_settings(&self, journal: &Journal, device: &str) -> Result<(), StepError> {
        let ipv6 = !journal.load.family(true).addresses.is_empty();
        let restored = journal.settings.restore(&self.context.host, device, ipv6).await;
        restored.map_err(|error| not_yet(format!("settings of {device}: {error}"), ""))
    }

    /// Fails if the bridge has a foreign port, which must not be removed with it.
    pub(super) fn check_no_foreign_ports(
        &self,
        view: &View,
        bridge: &str,
        device: &str,
    ) -> Result<(), StepError> {
        let foreign = view.port_names(bridge).into_iter().find(|name| {
            let kind = view.interface(name).map(|interface| interface.kind().to_owned()).unwrap_or_default();
            let vendor = view.port(name).and_then(|port| port.map_get("external_ids", "vendor"));
            name != bridge && name != device && kind != "patch" && vendor != Some(crds::keys::VENDOR)
        });
        match foreign {
            None => Ok(()),
            Some(port) => Err(not_yet(
                format!("bridge {bridge} has port {port}, which is not managed by Weir"),
                format!("remove it (ovs-vsctl del-port {bridge} {port})"),
            )),
        }
    }

    /// Removes the bridge and its mappings in one transaction.
    async fn unmap(&self, network: &str, bridge: &str) -> Result<(), StepError> {
        let edit = |now: &dyn Fn(&str) -> Option<String>| {
            let (bridges, macs) = (now(BRIDGES).unwrap_or_default(), now(MACS).unwrap_or_default());
            match mappings::get(&bridges, network) {
                // Someone else has mapped this name.
                Some(mapped) if mapped != bridge => Vec::new(),
                _ => vec![
                    (string(BRIDGES), mappings::without(&bridges, network)),
                    (string(MACS), mappings::without(&macs, network)),
                ],
            }
        };
        self.change(|view| -> Result<_, PlanError> {
            let mut operations = plan::edit_root_external_ids(view, edit)?;
            if is_provider_bridge(view, bridge) {
                operations.extend(plan::remove_bridge(view, bridge)?);
            }
            Ok(operations)
        })
        .await
    }

    /// Moves the node's addresses back to the NIC while OVS is down and the bridge interface is missing or has no
    /// carrier. Uses the last view and writes nothing to the database. Returns the failures.
    pub(super) async fn fall_back_to_nics(&self, view: &View) -> Vec<StepError> {
        let mut failed = Vec::new();
        for network in Journal::networks(view) {
            if let Err(reason) = self.fall_back_to_nic(view, network).await {
                failed.push(reason);
            }
        }
        failed
    }

    async fn fall_back_to_nic(&self, view: &View, network: String) -> Result<(), StepError> {
        let Some(journal) = Journal::read(view, &network)? else { return Ok(()) };
        let desired = journal.desired(&network);
        let (bridge, mut nic) = (self.link(&desired.bridge()).await?, self.link(&desired.device()).await?);
        let dead = !bridge.as_ref().is_some_and(|bridge| bridge.running);
        if dead && nic.is_none() && !desired.exchange {
            nic = self.renamed(view, &desired.bridge(), &journal).await?;
        }
        let Some(nic) = nic.filter(|_| dead) else { return Ok(()) };
        self.stand_in(&nic, bridge, &journal).await
    }

    /// Gives a NIC the addresses and routes of its bridge, which passes no traffic.
    pub(super) async fn stand_in(
        &self,
        nic: &Link,
        bridge: Option<Link>,
        journal: &Journal,
    ) -> Result<(), StepError> {
        let load = self.load(nic.index).await?;
        if !journal.is_of_before(&load, boot_id()) && !journal.load.beyond(&load).is_empty() {
            tracing::warn!(nic = nic.name, "OVS is down; moving node IPs back to the NIC");
            self.restore_settings(journal, &nic.name).await?;
            self.place(nic, &journal.load, Placed::AsItWas).await?;
        }
        // The dead bridge's routes would take precedence.
        if let Some(bridge) = bridge {
            let left = self.load(bridge.index).await?;
            self.take(&bridge, &left).await?;
        }
        Ok(())
    }
}
