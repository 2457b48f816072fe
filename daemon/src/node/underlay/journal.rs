//! The write-ahead journal of a NIC's addresses and routes, stored in the OVS database before any of them moves.

use std::collections::BTreeMap;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::member::DesiredNetwork;
use super::nic::Make;
use super::not_yet;
use super::settings::Settings;
use super::vlans::{self, SubInterface};
use crate::host::netlink::{Carried, ExactAddress, ExactRoute, protocol};
use crate::node::init::StepError;
use crate::ovs::View;

/// The prefix of journal keys in `Open_vSwitch:external_ids`.
const KEY: &str = "weir-nic-";

/// Addresses and routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Load {
    /// Addresses, in their order.
    pub addresses: Vec<ExactAddress>,
    /// Routes, in the order in which they can be made.
    pub routes: Vec<ExactRoute>,
}

/// The journal entry of one network's NIC.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Journal {
    /// The NIC's own name.
    pub nic: String,
    /// NIC and bridge swap names.
    pub exchange: bool,
    /// The move is complete, so anything found on the NIC later is new configuration.
    pub moved: bool,
    /// The addresses and routes that belong to the NIC, wherever they are now.
    pub(crate) load: Load,
    /// What must still be removed from the bridge because the host reconfigured the NIC.
    #[serde(default, skip_serializing_if = "Load::is_empty")]
    pub(crate) stale: Load,
    /// This process saw the host reconfigure the NIC and has removed nothing from it yet, so further additions are
    /// new configuration too. Not persisted: a restarted daemon cannot assume that.
    #[serde(skip)]
    pub(crate) renewing: bool,
    /// Addresses are being added to the bridge, so missing ones were not removed externally.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) filling: bool,
    /// The NIC's link type; absent in older entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) make: Option<Make>,
    /// Settings of the NIC before the move.
    #[serde(default)]
    pub(crate) settings: Settings,
    /// VLAN links that are ports of the bridge now, by id.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub vlans: BTreeMap<u16, SubInterface>,
    /// The [boot ID](crate::host::sys::boot_id) when the host last configured the NIC; empty in older entries.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) boot: String,
}

/// Whether an address is a /32 or /128.
fn is_single(net: IpNet) -> bool {
    net.prefix_len() == net.max_prefix_len()
}

impl Load {
    /// What a link carries.
    pub fn of(carried: &Carried, link: u32) -> Self {
        Self { addresses: carried.addresses(link), routes: carried.routes(link) }
    }

    fn has(&self, net: IpNet) -> bool {
        self.addresses.iter().any(|address| address.net() == net)
    }

    /// Adds what `other` has and this lacks.
    pub fn add(&mut self, other: &Self) {
        for address in &other.addresses {
            if !self.has(address.net()) {
                self.addresses.push(address.clone());
            }
        }
        for route in &other.routes {
            if !self.routes.contains(route) {
                self.routes.push(route.clone());
            }
        }
        self.routes.sort_by_key(ExactRoute::order);
    }

    /// What this has and `other` lacks.
    pub(crate) fn beyond(&self, other: &Self) -> Self {
        Self {
            addresses: self.addresses.iter().filter(|address| !other.has(address.net())).cloned().collect(),
            routes: self.routes.iter().filter(|route| !other.routes.contains(route)).cloned().collect(),
        }
    }

    /// Drops /32 and /128 addresses that were removed from `link`, as keepalived and kube-vip do with their VIPs. If
    /// the link has no recorded address of the family left, it lost everything and nothing is dropped. Returns the
    /// dropped addresses' routes, which the link may still have.
    #[must_use]
    pub(super) fn give_up(&mut self, link: &Self) -> Self {
        let mut left = Self::default();
        for ipv6 in [false, true] {
            let of_family = |address: &&ExactAddress| address.is_ipv6() == ipv6;
            let mut own = self.addresses.iter().filter(of_family);
            if !own.any(|address| link.has(address.net())) {
                continue;
            }
            let gone = |address: &ExactAddress| {
                address.is_ipv6() == ipv6 && is_single(address.net()) && !link.has(address.net())
            };
            let nets: Vec<_> = self.addresses.iter().filter(|a| gone(a)).map(ExactAddress::net).collect();
            self.addresses.retain(|address| !gone(address));
            let speaks_of = |route: &crate::host::netlink::Route| {
                nets.iter().any(|net| route.source == Some(net.addr()) || route.destination == *net)
            };
            let routes = self.routes.extract_if(.., |route| route.summary().is_some_and(|r| speaks_of(&r)));
            left.routes.extend(routes);
        }
        left
    }

    /// The part of one family.
    pub(crate) fn family(&self, ipv6: bool) -> Self {
        Self {
            addresses: self.addresses.iter().filter(|a| a.is_ipv6() == ipv6).cloned().collect(),
            routes: self.routes.iter().filter(|r| r.is_ipv6() == ipv6).cloned().collect(),
        }
    }

    /// Whether there are no addresses and no routes.
    pub fn is_empty(&self) -> bool {
        self.addresses.is_empty() && self.routes.is_empty()
    }

    /// The configuration after the host has reconfigured the NIC.
    ///
    /// New addresses replace the old ones of their family; routes that still fit are kept, as the host may not have
    /// added them yet. A subset of the old addresses is not a reconfiguration, since a crash during a move leaves
    /// that. Nor are /32 and /128 addresses (keepalived, kube-vip), which are added to the others.
    pub(super) fn renewed(&self, nic: &Self) -> Self {
        let mut load = Self::default();
        for ipv6 in [false, true] {
            let (old, new) = (self.family(ipv6), nic.family(ipv6));
            let beside = |net: IpNet| old.has(net) || is_single(net);
            if new.addresses.iter().all(|address| beside(address.net())) {
                load.add(&old);
                load.add(&new);
                continue;
            }
            let fits = |route: &&ExactRoute| {
                let made = route.summary().is_some_and(|route| route.protocol == protocol::KERNEL);
                let reached = |gateway: &std::net::IpAddr| {
                    new.addresses.iter().any(|address| address.net().trunc().contains(gateway))
                };
                !made && route.gateways().iter().all(reached)
            };
            let kept = old.routes.iter().filter(fits).cloned();
            let kept = kept.map(|route| route.from_one_of(&new.addresses)).collect();
            load.add(&new);
            load.add(&Self { addresses: Vec::new(), routes: kept });
        }
        load
    }
}

impl Journal {
    /// The key that it is kept under.
    pub fn key(network: &str) -> String {
        format!("{KEY}{network}")
    }

    /// Reads a network's entry.
    ///
    /// # Errors
    /// If the entry cannot be parsed.
    pub fn read(view: &View, network: &str) -> Result<Option<Self>, StepError> {
        Self::read_at(view, &Self::key(network))
    }

    /// Reads the entry under `key`.
    ///
    /// # Errors
    /// If the entry cannot be parsed.
    pub(crate) fn read_at(view: &View, key: &str) -> Result<Option<Self>, StepError> {
        let Some(text) = view.root_external_id(key) else { return Ok(None) };
        serde_json::from_str(text).map(Some).map_err(|error| {
            not_yet(
                format!("failed to parse Open_vSwitch external_ids:{key}: {error}"),
                "remove the key if the NIC has its addresses; otherwise correct it",
            )
        })
    }

    /// The networks that have an entry.
    pub(crate) fn networks(view: &View) -> Vec<String> {
        view.root_external_ids().filter_map(|(key, _)| key.strip_prefix(KEY)).map(str::to_owned).collect()
    }

    /// The names of NIC and bridge, as a desired state.
    pub(super) fn desired(&self, network: &str) -> DesiredNetwork {
        DesiredNetwork {
            network: network.to_owned(),
            nic: self.nic.clone(),
            exchange: self.exchange,
            ..DesiredNetwork::default()
        }
    }

    /// Names of the links that the network is made of: NIC, bridge, VLAN links and their ports.
    pub fn links(&self, network: &str) -> Vec<String> {
        let bridge = self.desired(network).bridge();
        let vlans =
            self.vlans.iter().flat_map(|(id, sub)| [sub.name.clone(), vlans::port_name(&bridge, *id)]);
        [self.nic.clone(), crds::names::provider_bridge(network)].into_iter().chain(vlans).collect()
    }

    /// As text.
    ///
    /// # Errors
    /// Never for what [`Journal::read`] gave.
    pub fn text(&self) -> Result<String, StepError> {
        serde_json::to_string(self)
            .map_err(|error| not_yet(format!("failed to serialize the NIC journal: {error}"), ""))
    }

    /// Whether the entry predates this boot and the host has configured the NIC since, so that the NIC's state
    /// replaces it. A NIC without addresses may still get them later.
    pub(crate) fn is_of_before(&self, nic: &Load, boot: &str) -> bool {
        !nic.addresses.is_empty() && !self.boot.is_empty() && !boot.is_empty() && self.boot != boot
    }

    /// The first entry for a NIC. `boot` is the current boot ID.
    pub fn first(desired: &DesiredNetwork, nic: Load, settings: Settings, boot: &str) -> Self {
        Self {
            nic: desired.nic.clone(),
            exchange: desired.exchange,
            load: nic,
            settings,
            boot: boot.to_owned(),
            ..Self::default()
        }
    }

    /// Drops the VIPs that were removed from the running bridge interface.
    #[must_use]
    pub(crate) fn without_given_up(mut self, bridge: &Load) -> Self {
        // During a move or a refill, missing addresses may be due to a crash instead.
        if self.moved && !self.filling {
            self.stale.add(&self.load.give_up(bridge));
        }
        self
    }

    /// The entry for restoring the NIC: it includes manual additions to the bridge and omits what the host has
    /// dropped. `bridge` is the bridge interface's state, if it exists, and whether it is running.
    #[must_use]
    pub(crate) fn going_home(mut self, nic: &Load, bridge: Option<(&Load, bool)>, boot: &str) -> Self {
        if let Some((bridge, true)) = bridge {
            self = self.without_given_up(bridge);
        }
        self = self.next(nic, boot);
        if let Some((bridge, _)) = bridge {
            self.load.add(&bridge.beyond(&self.stale));
        }
        self.moved = false;
        self
    }

    /// Merges the NIC's current state into the entry. `boot` is the current boot ID.
    #[must_use]
    pub fn next(mut self, nic: &Load, boot: &str) -> Self {
        let of_before = self.is_of_before(nic, boot);
        if self.boot.is_empty() || !nic.addresses.is_empty() {
            boot.clone_into(&mut self.boot);
        }
        if !of_before && !self.moved && !self.renewing {
            // A move is in progress and the state is split between both links, so keep everything.
            self.load.add(nic);
            self.stale = self.stale.beyond(&self.load);
            return self;
        }
        let load = if of_before { nic.clone() } else { self.load.renewed(nic) };
        self.stale.add(&self.load);
        self.stale = self.stale.beyond(&load);
        self.load = load;
        if !nic.is_empty() {
            // From now on, what the NIC lacks may have been removed by an interrupted move.
            self.moved = false;
            self.renewing = true;
        }
        self
    }
}

#[cfg(test)]
#[path = "journal_tests.rs"]
mod tests;
