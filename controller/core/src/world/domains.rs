//! Finds the routing domains that share addresses.
//!
//! Policies match peers by address. In one address set for the whole cluster, a restricted pod could stand for
//! any pod of another VPC by taking its address.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::net;
use ipnet::IpNet;

use super::World;
use crate::stores::Domain;

impl World {
    pub(super) fn index_domains(&mut self) {
        if !self.stores().any_restricted() {
            return self.stores.tenancy.set_domains(Vec::new(), Vec::new());
        }
        let of_vpc = self.peered();
        let subnets = self.subnet_views.iter().filter(|(_, view)| view.is_ovn() && !view.never_accepted);
        let subnets = subnets.filter_map(|(name, view)| {
            Some((
                name,
                &view.spec,
                *of_vpc.get(&*view.spec.vpc)?,
                net::parse_dual_cidrs(&view.spec.cidr_block).ok()?,
            ))
        });
        let mut users: BTreeMap<IpNet, BTreeSet<&Arc<str>>> = BTreeMap::new();
        for (_, _, domain, nets) in subnets.clone() {
            for net in nets.iter() {
                users.entry(net).or_default().insert(domain);
            }
        }
        let (mut overlapping, mut domains) = (BTreeSet::new(), BTreeSet::new());
        for (net, own) in &users {
            for wider in std::iter::successors(Some(*net), IpNet::supernet) {
                if let Some(others) = users.get(&wider).filter(|others| own.union(others).nth(1).is_some()) {
                    overlapping.extend([*net, wider]);
                    domains.extend(own.union(others).copied());
                }
            }
        }
        let (mut by_subnet, mut listed) = (Vec::new(), Vec::new());
        for (name, spec, domain, nets) in subnets.filter(|(_, _, domain, _)| domains.contains(domain)) {
            let overlaps = nets.iter().any(|net| overlapping.contains(&net));
            by_subnet.push((name.clone(), Domain { name: domain.clone(), overlaps }));
            let namespaces =
                self.stores().vpc_namespaces(&spec.vpc).into_iter().flatten().chain(&spec.namespaces);
            listed.extend(namespaces.map(|namespace| (namespace.as_str().into(), domain.clone())));
        }
        self.stores.tenancy.set_domains(by_subnet, listed);
    }

    /// Each VPC with the first one that peerings connect it to.
    fn peered(&self) -> BTreeMap<&str, &Arc<str>> {
        let peers = |vpc: &str| {
            let peerings = self.vpcs.get(vpc).into_iter().flat_map(|vpc| &vpc.view.spec.vpc_peerings);
            peerings.map(|peering| &*peering.remote_vpc)
        };
        let mut domains = BTreeMap::new();
        for first in self.vpcs.keys() {
            let mut next = vec![&**first];
            while let Some(vpc) = next.pop() {
                if !domains.contains_key(vpc) {
                    domains.insert(vpc, first);
                    next.extend(peers(vpc).filter(|peer| peers(peer).any(|back| back == vpc)));
                }
            }
        }
        domains
    }
}
