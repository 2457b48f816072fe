//! Subnets whose object wants to be elsewhere while they are in use: in another VPC, or another
//! CNI's. They stay where their ports are, until nobody has an address there.

use std::sync::Arc;

use crds::{keys, names};

use super::World;
use crate::model::objects::{Ip, Subnet, Vpc};
use crate::model::view::is_ovn_provider;

/// The provider of the network that an address was recorded for: its object has the port's name.
fn provider_of(ip: &Ip) -> &str {
    let provider = names::provider_in(&ip.meta.name, &ip.spec.pod_name, &ip.spec.namespace);
    provider.unwrap_or(keys::DEFAULT_PROVIDER)
}

/// The object names a provider that is not OVN's.
fn names_another_cni(subnet: &Subnet) -> bool {
    let asked = subnet.spec.provider.trim();
    !asked.is_empty() && !is_ovn_provider(asked)
}

impl World {
    /// See [`super::subnet_acceptance::Context::stays_in`]. A subnet without conditions was never served:
    /// one of its name may have been.
    pub(super) fn stays_in(&self, subnet: &Subnet, asked: &str) -> Option<Arc<str>> {
        if asked.is_empty() || subnet.status.conditions.is_empty() {
            return None;
        }
        let name = &subnet.meta.name;
        let lists = |vpc: &Vpc| vpc.status.subnets.iter().any(|listed| **listed == **name);
        if self.vpcs.get(asked).is_some_and(|stored| lists(&stored.object)) {
            return None;
        }
        let (home, _) = self.vpcs.iter().find(|(_, stored)| lists(&stored.object))?;
        let used = self.ips.values().any(|ip| *ip.spec.subnet == **name && !super::records::is_u2o(ip));
        used.then(|| home.clone())
    }

    /// See [`super::subnet_acceptance::Context::stays_ours`]. That it was OVN's its switch says after a
    /// restart, and of which provider the names of its ports. (No status does: another CNI's subnet may name
    /// a VPC, and leaders before us listed it there.)
    pub(super) fn stays_ours(&self, subnet: &Subnet) -> Option<Arc<str>> {
        let name = &subnet.meta.name;
        if !names_another_cni(subnet) || subnet.status.conditions.is_empty() {
            return None;
        }
        let before = self.subnet_views.get(name).filter(|view| view.uid == subnet.meta.uid);
        let ours = before.filter(|view| view.is_ovn());
        // What was judged before the database was there knows nothing of switches.
        let seen = before.is_some() && self.leases.started;
        if ours.is_none() && (seen || !self.switches.contains(name)) {
            return None;
        }
        let used = self.ips.values().filter(|ip| *ip.spec.subnet == **name).map(|ip| provider_of(ip));
        // An attachment may be on a subnet of pods' own network, which is on none of an attachment's.
        let own = |provider: &&str| *provider != keys::DEFAULT_PROVIDER;
        let provider = used.filter(|provider| is_ovn_provider(provider)).min_by_key(own)?;
        Some(ours.map_or(provider, |view| &view.spec.provider).into())
    }

    /// A switch of that name came to the database or went.
    pub fn switch_row(&mut self, name: &Arc<str>, present: bool) {
        let changed = if present { self.switches.insert(name.clone()) } else { self.switches.remove(name) };
        self.subnets_stale |=
            changed && self.subnets.get(name).is_some_and(|subnet| names_another_cni(subnet));
    }
}
