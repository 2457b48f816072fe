//! Sets up one provider network: its bridge, with the NIC attached.
//!
//! Every step is idempotent. [`super`] explains the order.

use std::collections::BTreeMap;

use super::journal::{Journal, Load};
use super::mappings::{self, BRIDGES, MACS};
use super::member::DesiredNetwork;
use super::nic::hwaddr;
use super::run::Underlay;
use super::settings::Settings;
use super::{host_failed, not_yet};
use crate::host::netlink::{Link, Mac, Placed};
use crate::host::sys::boot_id;
use crate::node::init::StepError;
use crate::ovs::{BR_INT, BridgeSpec, PortSpec, View, plan};

/// External id of a bridge: whether NIC and bridge have swapped names.
pub(super) const EXCHANGED: &str = "exchange-link-name";
/// The link that all ports of the kernel's datapath are members of.
const KERNEL_DATAPATH: &str = "ovs-system";

/// A network that works on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ready {
    /// The NIC's own name.
    pub interface: String,
    /// Its MTU.
    pub mtu: u32,
    /// VLAN links on it are ports of the bridge.
    pub vlan_interfaces: bool,
}

pub(super) fn string(text: &str) -> String {
    text.to_owned()
}

/// A locally administered MAC.
fn random_mac() -> Mac {
    let mut bytes: [u8; 6] = rand::random();
    bytes[0] = (bytes[0] & 0xfc) | 2;
    Mac(bytes)
}

/// Whether Weir or Kube-OVN created this bridge for a provider network.
pub(crate) fn is_provider_bridge(view: &View, bridge: &str) -> bool {
    view.bridge(bridge).is_some_and(|row| {
        row.map_get("external_ids", "vendor") == Some(crds::keys::VENDOR)
            && row.map_get("external_ids", EXCHANGED).is_some()
    })
}

/// Whether a link is an OVS internal interface, which is a tap device with the userspace datapath.
pub(super) fn is_made_by_switch(view: &View, link: &Link) -> bool {
    match link.kind.as_deref() {
        Some("openvswitch") => true,
        Some("tun") => view.is_userspace(),
        _ => false,
    }
}

/// The bridge of a port.
fn bridge_of(view: &View, port: &str) -> Option<String> {
    let row = view.port(port)?;
    view.bridge_of_port(&row.uuid)?.str("name").map(str::to_owned)
}

impl Underlay {
    /// Creates the bridge, attaches the NIC and moves its addresses and routes to the bridge.
    ///
    /// # Errors
    /// If a step fails; the node then still has its addresses, on the NIC or the bridge.
    pub async fn ensure(&self, desired: &DesiredNetwork) -> Result<Ready, StepError> {
        let view = self.context.ovs.view();
        if view.bridge(BR_INT).is_none() && !view.is_userspace() {
            // br-int shows which datapath the node uses, and a bridge with the wrong one would cut the NIC off.
            return Err(not_yet(
                "OVS has no bridge br-int yet",
                "ovn-controller creates it; check that the ovs-ovn pod is running on this node",
            ));
        }
        let recorded = match Journal::read(&view, &desired.network)? {
            None => self.adopt(&view, &desired.network, Some(&desired.device())).await?,
            recorded => recorded,
        };
        let recorded = match recorded {
            Some(old) if self.is_renamed(&view, &old, desired).await? => {
                tracing::info!(
                    network = desired.network,
                    from = old.nic,
                    to = desired.nic,
                    "the NIC was renamed"
                );
                Some(Journal { nic: desired.nic.clone(), ..old })
            }
            // Restore the old NIC completely before attaching another.
            Some(old) if old.nic != desired.nic || old.exchange != desired.exchange => {
                self.restore_nic(&desired.network, old).await?;
                None
            }
            recorded => recorded,
        };
        self.drop_stale_bridge(desired).await?;
        let view = self.context.ovs.view();
        let Some(nic) = self.nic(&view, desired).await? else {
            return self.without_kernel(&view, desired).await;
        };
        self.check(&view, desired, &nic).await?;
        let mut journal = self.journal(recorded, desired, &nic, &desired.bridge()).await?;
        self.write(&desired.network, &journal).await?;
        if desired.exchange && nic.name == desired.nic {
            self.rename(&nic, &desired.device(), &journal.load).await?;
        }
        let nic = Link { name: desired.device(), ..nic };
        let bridge = self.bridge(desired, &nic, &journal).await?;
        let load = journal.load.clone();
        let attach = async {
            self.release(&Journal::key(&desired.network), &nic, &mut journal).await?;
            self.attach(desired, &nic, &journal).await
        };
        let refused = self.carry_over((&nic, &bridge), &load, attach).await?;
        self.clear(&Journal::key(&desired.network), (&nic, &bridge), refused, &mut journal).await?;
        self.settle(&Journal::key(&desired.network), &bridge, &mut journal).await?;
        self.vlans(desired, &nic, &mut journal).await?;
        self.drop_made(desired, &journal).await?;
        if self.context.ovs.view().is_userspace() {
            self.silence(&nic, &journal).await?;
        }
        self.map(desired).await?;
        if !journal.moved {
            journal.moved = true;
            self.write(&desired.network, &journal).await?;
        }
        Ok(Ready { interface: desired.nic.clone(), mtu: nic.mtu, vlan_interfaces: !journal.vlans.is_empty() })
    }

    /// After a boot, a NIC that had swapped names with its bridge has its own name again, so OVS cannot create the
    /// bridge's interface. Removes the bridge so that it is recreated.
    async fn drop_stale_bridge(&self, desired: &DesiredNetwork) -> Result<(), StepError> {
        let view = self.context.ovs.view();
        if !desired.exchange
            || !is_provider_bridge(&view, &desired.nic)
            || self.link(&desired.device()).await?.is_some()
        {
            return Ok(());
        }
        if self.link(&desired.nic).await?.is_none_or(|link| is_made_by_switch(&view, &link)) {
            return Ok(());
        }
        self.check_no_foreign_ports(&view, &desired.nic, &desired.device())?;
        tracing::info!(network = desired.network, nic = desired.nic, "the NIC has its own name again");
        self.change(|view| plan::remove_bridge(view, &desired.nic)).await
    }

    /// Handles a DPDK NIC, which the kernel does not see, so nothing moves.
    async fn without_kernel(&self, view: &View, desired: &DesiredNetwork) -> Result<Ready, StepError> {
        if bridge_of(view, &desired.nic).as_deref() != Some(desired.bridge().as_str()) {
            return Err(not_yet(
                format!("DPDK port {} is not on bridge {}", desired.nic, desired.bridge()),
                "create the bridge with its DPDK port when OVS starts",
            ));
        }
        self.map(desired).await?;
        let mtu = self.context.status.borrow().mtu;
        let mtu = mtu.ok_or_else(|| not_yet("the node's tunnel interface is not chosen yet", ""))?;
        Ok(Ready { interface: desired.nic.clone(), mtu, vlan_interfaces: false })
    }

    /// Rejects a NIC or bridge that is in use for something else.
    async fn check(&self, view: &View, desired: &DesiredNetwork, nic: &Link) -> Result<(), StepError> {
        if let Some(holder) = bridge_of(view, &nic.name)
            && holder != desired.bridge()
        {
            return Err(not_yet(
                format!("interface {} is a port of bridge {holder}", nic.name),
                "choose another interface, or remove it from that bridge",
            ));
        }
        // The datapath also holds a NIC that was renamed, or whose port has just left the database.
        if nic.controller.is_some()
            && view.port(&nic.name).is_none()
            && nic.controller != self.link(KERNEL_DATAPATH).await?.map(|link| link.index)
        {
            return Err(not_yet(
                format!("interface {} is a member of a bond or bridge", nic.name),
                "name the bond itself as the interface of the provider network",
            ));
        }
        if nic.name == "lo" || view.interface(&nic.name).is_some_and(|port| !port.kind().is_empty()) {
            return Err(not_yet(
                format!("interface {} is not a NIC", nic.name),
                "choose a physical interface",
            ));
        }
        match view.bridge(&desired.bridge()).is_some() && !is_provider_bridge(view, &desired.bridge()) {
            true => Err(not_yet(
                format!("bridge {} is not managed by Weir", desired.bridge()),
                "rename the provider network or that bridge",
            )),
            false => Ok(()),
        }
    }

    /// The journal entry for this pass, merged with the observed state.
    pub(super) async fn journal(
        &self,
        recorded: Option<Journal>,
        desired: &DesiredNetwork,
        nic: &Link,
        bridge: &str,
    ) -> Result<Journal, StepError> {
        let load = self.load(nic.index).await?;
        let view = self.context.ovs.view();
        let alive = |link: &Link| link.running && is_made_by_switch(&view, link);
        let on_bridge = match self.link(bridge).await?.filter(alive) {
            Some(link) => self.load(link.index).await?,
            None => Load::default(),
        };
        let mut journal = match recorded {
            Some(journal) => journal.without_given_up(&on_bridge).next(&load, boot_id()),
            None => {
                let settings = Settings::of(&self.context.host, &nic.name).await;
                Journal::first(desired, load, settings, boot_id())
            }
        };
        journal.make = Some(self.make_of(nic).await?);
        journal.filling = !journal.load.beyond(&on_bridge).addresses.is_empty();
        Ok(journal)
    }

    /// Removes stale addresses and routes from the bridge and finalises the entry.
    pub(super) async fn settle(
        &self,
        key: &str,
        bridge: &Link,
        journal: &mut Journal,
    ) -> Result<(), StepError> {
        if !journal.stale.is_empty() {
            self.take(bridge, &journal.stale).await?;
            // Deleting the primary address of a prefix deletes its secondaries too.
            self.place(bridge, &journal.load, Placed::Elsewhere).await?;
        }
        if journal.filling || !journal.stale.is_empty() {
            journal.filling = false;
            journal.stale = Load::default();
            self.record(key, journal).await?;
        }
        Ok(())
    }

    pub(super) async fn write(&self, network: &str, journal: &Journal) -> Result<(), StepError> {
        self.record(&Journal::key(network), journal).await
    }

    /// Writes a journal entry under `key`.
    pub(super) async fn record(&self, key: &str, journal: &Journal) -> Result<(), StepError> {
        let ids = BTreeMap::from([(key.to_owned(), journal.text()?)]);
        self.change(|view| plan::set_root_external_ids(view, &ids)).await
    }

    /// Renames the NIC. Kernels before 6.2 require setting it down briefly.
    pub(super) async fn rename(&self, nic: &Link, name: &str, load: &Load) -> Result<(), StepError> {
        let host = &self.context.host.netlink;
        match host.rename(nic.index, name).await {
            Ok(()) => {}
            Err(error) if error.errno() == Some(libc::EBUSY) => {
                host.set_down(nic.index).await.map_err(|error| host_failed(&error))?;
                host.rename(nic.index, name).await.map_err(|error| host_failed(&error))?;
            }
            Err(error) => return Err(host_failed(&error)),
        }
        host.set_up(nic.index).await.map_err(|error| host_failed(&error))?;
        let renamed = Link { name: name.to_owned(), ..nic.clone() };
        self.place(&renamed, load, Placed::AsItWas).await?;
        // Free the old name for the bridge.
        host.delete_altname(nic.index, &nic.name).await.map_err(|error| host_failed(&error))
    }

    /// Creates the bridge and sets its interface up with the NIC's MAC and MTU.
    async fn bridge(
        &self,
        desired: &DesiredNetwork,
        nic: &Link,
        journal: &Journal,
    ) -> Result<Link, StepError> {
        let name = desired.bridge();
        let view = self.context.ovs.view();
        let host = &self.context.host.netlink;
        let error = |error: crate::host::netlink::Error| host_failed(&error);
        // A balance-alb bond uses several MACs itself, so the bridge needs its own.
        let foreign = host.balances_by_mac(nic.index).await.map_err(error)?;
        let mac = match (foreign, nic.mac) {
            (false, Some(mac)) => mac,
            _ => hwaddr(&view, &name).unwrap_or_else(random_mac),
        };
        let spec = BridgeSpec {
            name: name.clone(),
            datapath_type: string(if view.is_userspace() { "netdev" } else { "" }),
            hwaddr: Some(mac.to_string()),
            external_ids: BTreeMap::from([
                (string("vendor"), string(crds::keys::VENDOR)),
                (string(EXCHANGED), desired.exchange.to_string()),
            ]),
            other_config: BTreeMap::from([(
                string("mac-learning-fallback"),
                self.flags.mac_learning_fallback.to_string(),
            )]),
        };
        let local = PortSpec {
            bridge: name.clone(),
            name: name.clone(),
            kind: string("internal"),
            mtu_request: Some(nic.mtu),
            ..PortSpec::default()
        };
        self.change(|view| plan::and_apply(view, |view| plan::ensure_bridge(view, &spec))).await?;
        let link = self.make_inner(&name, |view| plan::ensure_port(view, &local)).await?;
        self.prepare_inner(&link, Some(mac), nic.mtu, &journal.load).await?;
        Ok(Link { mac: Some(mac), mtu: nic.mtu, up: true, ..link })
    }

    /// Takes the NIC from NetworkManager, journalling that it must be handed back.
    pub(super) async fn release(
        &self,
        key: &str,
        nic: &Link,
        journal: &mut Journal,
    ) -> Result<(), StepError> {
        if !self.managers.manages(&nic.name).await {
            return Ok(());
        }
        if !journal.settings.managed {
            journal.settings.managed = true;
            self.record(key, journal).await?;
        }
        self.managers.release(&nic.name).await
    }

    /// Attaches the NIC as a trunk of the network's VLANs and the journalled VLAN links, and removes any other
    /// managed NIC.
    pub(super) async fn attach(
        &self,
        desired: &DesiredNetwork,
        nic: &Link,
        journal: &Journal,
    ) -> Result<(), StepError> {
        let view = self.context.ovs.view();
        let is_other_nic = |name: &String| {
            let vendor = view.port(name).and_then(|port| port.map_get("external_ids", "vendor"));
            *name != nic.name
                && vendor == Some(crds::keys::VENDOR)
                && view.interface(name).is_some_and(|interface| interface.kind().is_empty())
        };
        for other in view.port_names(&desired.bridge()).into_iter().filter(is_other_nic) {
            tracing::info!(network = desired.network, port = other, "removing another NIC from the bridge");
            self.change(|view| Ok(plan::remove_port(view, &other))).await?;
        }
        let port = PortSpec {
            bridge: desired.bridge(),
            name: nic.name.clone(),
            trunks: Some(desired.trunks.iter().chain(journal.vlans.keys()).copied().collect()),
            port_external_ids: BTreeMap::from([(string("vendor"), string(crds::keys::VENDOR))]),
            ..PortSpec::default()
        };
        self.open(nic, &port, self.context.ovs.view().is_userspace()).await
    }

    /// Adds a NIC as a port, disabling checksum offload for the userspace datapath.
    pub(super) async fn open(&self, nic: &Link, port: &PortSpec, userspace: bool) -> Result<(), StepError> {
        if userspace {
            let off = self.context.host.ethtool.tx_checksum_off(&nic.name);
            off.map_err(|error| not_yet(format!("checksum offload of {}: {error}", nic.name), ""))?;
        }
        if !nic.up {
            self.context.host.netlink.set_up(nic.index).await.map_err(|error| host_failed(&error))?;
        }
        // By itself ovs-vswitchd does not act on a change of nothing but `trunks`.
        self.change(|view| plan::and_apply(view, |view| plan::ensure_port(view, port))).await?;
        self.wait_opened(&nic.name).await
    }

    /// Writes the network's bridge and chassis MAC mappings.
    async fn map(&self, desired: &DesiredNetwork) -> Result<(), StepError> {
        let mac = random_mac().to_string();
        let edit = |now: &dyn Fn(&str) -> Option<String>| {
            let (bridges, macs) = (now(BRIDGES).unwrap_or_default(), now(MACS).unwrap_or_default());
            let mac = mappings::get(&macs, &desired.network).unwrap_or(&mac);
            vec![
                (string(BRIDGES), Some(mappings::with(&bridges, &desired.network, &desired.bridge()))),
                (string(MACS), Some(mappings::with(&macs, &desired.network, mac))),
            ]
        };
        self.change(|view| plan::edit_root_external_ids(view, edit)).await
    }
}
