//! A subnet in use stays in its VPC and in OVN, even if its spec names another VPC or CNI, until its
//! addresses are released.

use std::sync::Arc;

use crds::{keys, names};

use crate::model::projected::is_ovn_provider;
use crate::model::watched::{Ip, Subnet};
use crate::world::World;
use crate::world::addresses::records;

/// The provider of an IP object, derived from its name.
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
    /// See [`super::acceptance::Context::pinned_vpc`]. A subnet without conditions is new, even if a
    /// VPC lists its name.
    pub(super) fn pinned_vpc(&self, subnet: &Subnet, asked: &str) -> Option<Arc<str>> {
        if asked.is_empty() || subnet.status.conditions.is_empty() {
            return None;
        }
        let name = &subnet.meta.name;
        if self.listed_subnets.owners(name).any(|vpc| **vpc == *asked) {
            return None;
        }
        let home = self.listed_subnets.owners(name).next()?;
        let used = self.ips.values().any(|ip| *ip.spec.subnet == **name && !records::is_u2o(ip));
        used.then(|| home.clone())
    }

    /// See [`super::acceptance::Context::pinned_provider`]. After a restart, the switch shows that it
    /// was in OVN, and the port names give the provider. Statuses cannot: earlier controllers also listed
    /// other CNIs' subnets in the VPC.
    pub(super) fn pinned_provider(&self, subnet: &Subnet) -> Option<Arc<str>> {
        let name = &subnet.meta.name;
        if !names_another_cni(subnet) || subnet.status.conditions.is_empty() {
            return None;
        }
        let before = self.subnet_views.get(name).filter(|view| view.uid == subnet.meta.uid);
        let managed = before.filter(|view| view.is_ovn());
        // Views from before the database was loaded know nothing of switches.
        let seen = before.is_some() && self.allocations.started;
        if managed.is_none() && (seen || !self.rows.has_switch(name)) {
            return None;
        }
        let used = self.ips.values().filter(|ip| *ip.spec.subnet == **name).map(|ip| provider_of(ip));
        // An attachment may use a subnet of the default provider but not the reverse, so prefer the default.
        let own = |provider: &&str| *provider != keys::DEFAULT_PROVIDER;
        let provider = used.filter(|provider| is_ovn_provider(provider)).min_by_key(own)?;
        Some(managed.map_or(provider, |view| &view.spec.provider).into())
    }

    /// Records the creation or deletion of a logical switch.
    pub(crate) fn switch_row(&mut self, name: &Arc<str>, present: bool) {
        let changed = self.rows.set_switch(name, present);
        if changed && self.subnets.get(name).is_some_and(|subnet| names_another_cni(subnet)) {
            self.acceptance.stale.insert(name.clone());
        }
    }
}
