//! Finds the interface on which a subnet's addresses are announced.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::host::netlink::{Change, Link, Netlink, Result};
use crate::kube::SubnetView;
use crate::kube::load_balancers::Layer2Address;
use crate::routing::prefixes;

#[derive(Default)]
pub(super) struct Links {
    /// The CIDRs and the configured interface of each subnet.
    wanted: BTreeMap<String, (String, String)>,
    /// Up or not.
    found: BTreeMap<String, Link>,
    stale: bool,
}

impl Links {
    /// Reads the host's links, if they or the subnets have changed.
    pub(super) async fn update<'a>(
        &mut self,
        netlink: &Netlink,
        addresses: impl Iterator<Item = &'a Arc<Layer2Address>>,
        subnets: &BTreeMap<Arc<str>, Arc<SubnetView>>,
    ) -> Result<()> {
        let mut wanted = BTreeMap::new();
        for address in addresses {
            let Some(subnet) = subnets.get(&*address.subnet) else { continue };
            let (_, interface) = wanted
                .entry(address.subnet.clone())
                .or_insert_with(|| (subnet.cidr_block.clone(), String::new()));
            if interface.is_empty() {
                interface.clone_from(&address.interface);
            }
        }
        self.stale |= std::mem::replace(&mut self.wanted, wanted) != self.wanted;
        if self.wanted.is_empty() {
            self.found.clear();
        } else if self.stale {
            let (links, mut own) = (netlink.links().await?, netlink.addresses(None).await?);
            // A proxy may bind a Service's address to a dummy link.
            own.retain(|address| {
                address.net.prefix_len() < address.net.max_prefix_len() && !address.link_scope
            });
            let find = |(cidrs, interface): &(String, String)| {
                let nets = prefixes(cidrs);
                let inside = own
                    .iter()
                    .find(|it| nets.iter().any(|net| net.contains(&it.net.addr()) || it.net.contains(net)));
                links.iter().find(|link| {
                    inside.map_or(link.name == *interface, |address| address.index == link.index)
                })
            };
            self.found =
                self.wanted.iter().filter_map(|(name, it)| Some((name.clone(), find(it)?.clone()))).collect();
            self.stale = false;
        }
        Ok(())
    }

    /// Records a change of the host, and says whether it calls for an update.
    pub(super) fn note(&mut self, change: &Change) -> bool {
        let concerns = match change {
            Change::LinkChanged(link) | Change::LinkGone(link) => {
                self.found.values().any(|found| found.index == link.index)
                    || self.wanted.values().any(|(_, interface)| *interface == link.name)
            }
            Change::Address(_) | Change::Lost => !self.wanted.is_empty(),
            _ => false,
        };
        self.stale |= concerns;
        concerns
    }

    /// The index and MAC address of a subnet's interface, if that works.
    pub(super) fn of(&self, subnet: &str) -> Option<(u32, [u8; 6])> {
        let link = self.found.get(subnet).filter(|link| link.up && link.running)?;
        Some((link.index, link.mac?.0))
    }

    /// The subnets, each after `!` if it has no interface that works.
    pub(super) fn subnets(&self) -> impl Iterator<Item = String> {
        self.wanted
            .keys()
            .map(|subnet| format!("{}{subnet}", if self.of(subnet).is_some() { "" } else { "!" }))
    }
}
