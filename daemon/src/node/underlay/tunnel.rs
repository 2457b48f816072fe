//! The tunnel NIC of the userspace datapath. With `datapath_type=netdev`, ovs-vswitchd can only send tunnel packets
//! from an address on a bridge, so the NIC is attached to one.
//!
//! It moves like a provider network's NIC, but without mappings or VLANs and under its own journal key. Older
//! versions journalled it in the bridge's row ([`LegacyJournal`]).

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::journal::Journal;
use super::legacy_journal::{KEYS, LegacyJournal};
use super::member::DesiredNetwork;
use super::network::string;
use super::run::Underlay;
use super::{host_failed, not_yet};
use crate::host::netlink::{Link, Placed};
use crate::node::init::StepError;
use crate::ovs::{BridgeSpec, PlanError, PortSpec, View, plan};

/// Key of `Open_vSwitch:external_ids`.
const RECORD: &str = "weir-tunnel-nic";

/// Whether the journal shows a NIC moved into `bridge`.
pub fn tunnel_is_recorded(view: &View, bridge: &str) -> bool {
    view.root_external_id(RECORD).is_some() || LegacyJournal::read(view, bridge).is_some()
}

impl Underlay {
    /// The tunnel NIC's journal entry. A legacy entry is migrated by applying it to the bridge and reading that
    /// back.
    ///
    /// # Errors
    /// If the entry cannot be parsed, or a legacy entry's bridge has no interface.
    pub async fn tunnel_record(&self, view: &View, bridge: &str) -> Result<Option<Journal>, StepError> {
        if let Some(journal) = Journal::read_at(view, RECORD)? {
            return Ok(Some(journal));
        }
        let Some(old) = LegacyJournal::read(view, bridge) else { return Ok(None) };
        let (host, link) = (&self.context.host.netlink, self.wait_link(bridge).await?);
        tracing::info!(bridge, nic = old.nic, "migrating the legacy journal of the tunnel NIC");
        if !link.up {
            host.set_up(link.index).await.map_err(|error| host_failed(&error))?;
        }
        let there = self.load(link.index).await?;
        for net in old.addresses.iter().filter(|net| there.addresses.iter().all(|a| a.net() != **net)) {
            host.add_address(link.index, *net, true).await.map_err(|error| host_failed(&error))?;
        }
        for route in &old.routes {
            host.replace_route(&route.on(link.index)).await.map_err(|error| host_failed(&error))?;
        }
        // Leave `moved` unset: anything still on the NIC is from an interrupted move.
        let load = self.load(link.index).await?;
        let journal = Journal { nic: old.nic, load, ..Journal::default() };
        self.record(RECORD, &journal).await?;
        self.change(|view| Ok(plan::forget_bridge_ids(view, bridge, &KEYS))).await?;
        Ok(Some(journal))
    }

    /// Attaches the NIC and moves its addresses and routes to the bridge.
    ///
    /// # Errors
    /// If a step fails; the node then still has its addresses, on the NIC or the bridge.
    pub async fn tunnel_in(
        &self,
        bridge: &str,
        nic: &Link,
        recorded: Option<Journal>,
    ) -> Result<(), StepError> {
        let desired = DesiredNetwork { nic: nic.name.clone(), ..DesiredNetwork::default() };
        let mut journal = self.journal(recorded, &desired, nic, bridge).await?;
        self.record(RECORD, &journal).await?;
        let spec = BridgeSpec {
            name: bridge.to_owned(),
            datapath_type: string("netdev"),
            hwaddr: nic.mac.map(|mac| mac.to_string()),
            external_ids: BTreeMap::from([(string("vendor"), string(crds::keys::VENDOR))]),
            ..BridgeSpec::default()
        };
        let inner = self.make_inner(bridge, |view| plan::ensure_bridge(view, &spec)).await?;
        // br-int may not show the userspace datapath yet.
        let off = self.context.host.ethtool.tx_checksum_off(bridge);
        off.map_err(|error| not_yet(format!("checksum offload of {bridge}: {error}"), ""))?;
        self.prepare_inner(&inner, nic.mac, nic.mtu, &journal.load).await?;
        let load = journal.load.clone();
        let attach = async {
            self.release(RECORD, nic, &mut journal).await?;
            let port = PortSpec { bridge: bridge.to_owned(), name: nic.name.clone(), ..PortSpec::default() };
            self.open(nic, &port, true).await
        };
        let refused = self.carry_over((nic, &inner), &load, attach).await?;
        self.clear(RECORD, (nic, &inner), refused, &mut journal).await?;
        self.settle(RECORD, &inner, &mut journal).await?;
        self.silence(nic, &journal).await?;
        if !journal.moved {
            journal.moved = true;
            self.record(RECORD, &journal).await?;
        }
        Ok(())
    }

    /// Returns the addresses to the tunnel NIC while ovs-vswitchd is down, if `is_needed` holds for one of them. A node
    /// that reaches the API server through that NIC could otherwise never start the next pod of `ovs-ovn`.
    ///
    /// It uses the last view, and writes nothing to the database. [`Self::tunnel_in`] moves the addresses again.
    pub(crate) async fn tunnel_stand_in(
        &self,
        view: &View,
        is_needed: impl Fn(IpAddr) -> bool,
    ) -> Result<(), StepError> {
        let Some(journal) = Journal::read_at(view, RECORD)? else { return Ok(()) };
        if !journal.load.addresses.iter().any(|address| is_needed(address.net().addr())) {
            return Ok(());
        }

        let holder = view.port(&journal.nic).and_then(|port| view.bridge_of_port(&port.uuid));
        let Some(bridge) = holder.and_then(|bridge| bridge.str("name")) else { return Ok(()) };
        let bridge = self.link(bridge).await?;

        let is_dead = !bridge.as_ref().is_some_and(|bridge| bridge.running);
        match self.link(&journal.nic).await? {
            Some(nic) if is_dead => self.stand_in(&nic, bridge, &journal).await,
            _ => Ok(()),
        }
    }

    /// Restores the NIC and removes the bridge.
    ///
    /// # Errors
    /// If a step fails; the journal is kept, so the call can be repeated.
    pub async fn tunnel_home(&self, bridge: &str, journal: Journal) -> Result<(), StepError> {
        let view = self.context.ovs.view();
        let nic = match self.link(&journal.nic).await? {
            None => self.renamed(&view, bridge, &journal).await?,
            nic => nic,
        };
        let Some(nic) = nic else {
            return Err(not_yet(
                format!("the tunnel NIC {} is gone, and bridge {bridge} has its addresses", journal.nic),
                "bring it back, or give its addresses to another NIC and remove the bridge",
            ));
        };
        let inner = self.link(bridge).await?;
        let journal = self.going_home(journal, Some(&nic), inner.as_ref()).await?;
        self.record(RECORD, &journal).await?;
        self.restore_settings(&journal, &nic.name).await?;
        // IPv4 only for now; with IPv6 the kernel would choose between the two links.
        if let Some(inner) = &inner {
            self.copy_neighbours_to(inner, &nic).await;
            self.place(&nic, &journal.load.family(false), Placed::AsItWas).await?;
        }
        self.change(|view| -> Result<_, PlanError> { plan::remove_bridge(view, bridge) }).await?;
        if let Some(inner) = inner {
            self.wait_gone(&inner.name, inner.index).await?;
        }
        self.place(&nic, &journal.load, Placed::AsItWas).await?;
        let restored = journal.settings.restore_offload(&self.context.host, &nic.name);
        restored.map_err(|error| not_yet(format!("checksum offload of {}: {error}", nic.name), ""))?;
        if journal.settings.managed {
            self.managers.hand_back(&nic.name).await?;
        }
        self.change(|view| plan::delete_root_external_ids(view, &[RECORD])).await
    }
}
