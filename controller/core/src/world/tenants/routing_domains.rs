//! Finds the routing domains that share addresses.
//!
//! Policies match peers by address. In one address set for the whole cluster, a pod could stand for
//! any pod of another VPC by taking its address. Each TenantNetwork is a domain, whatever its addresses are.
//!
//! Selectors match a pod with such an address only in its VPC and that VPC's peers. A cluster-wide policy with pod peers
//! has one port group for each such set of VPCs, and for each `TenantNetwork`.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use crds::net::{self, DualNets};
use ipnet::IpNet;

use crate::model::owner::GeneratedFor;
use crate::model::projected::SubnetView;
use crate::stores::{Domain, Relation};
use crate::world::World;

/// A CIDR's first address and prefix length. It sorts right before the CIDRs inside it.
type Block = (IpAddr, u8);

/// A domain has the name of its first VPC.
#[derive(Default)]
pub(in crate::world) struct Domains {
    /// VPCs whose spec or subnets have changed.
    pub(in crate::world) stale: BTreeSet<Arc<str>>,
    vpcs: Relation<Arc<str>, Arc<str>>,
    blocks: Relation<Arc<str>, Block>,
    /// The blocks with addresses that occur in two domains.
    overlapping: BTreeSet<Block>,
    /// What the stores have of each domain.
    subnets: Relation<Arc<str>, Arc<str>>,
    namespaces: Relation<Arc<str>, Arc<str>>,
}

fn block(net: IpNet) -> Block {
    (net.network(), net.prefix_len())
}

/// For a TenantNetwork's Vpc, its name and those of its peers. Empty for any other.
fn connected_networks(world: &World, vpc: &str) -> Vec<Arc<str>> {
    let Some(stored) = world.vpcs.get(vpc).filter(|it| GeneratedFor::of(&it.object.meta).is_some()) else {
        return Vec::new();
    };
    // Nothing updates the spec of a deleted network's Vpc.
    let peerings = if stored.view.deleting { &[][..] } else { &stored.view.spec.vpc_peerings };
    peerings.iter().map(|peering| &*peering.remote_vpc).chain([vpc]).map(Arc::from).collect()
}

impl Domains {
    /// The blocks that share an address with this one, which comes first if it is in use.
    fn related(&self, own: Block) -> impl Iterator<Item = Block> {
        let net = IpNet::new_assert(own.0, own.1);
        let inside = self.blocks.keys_from(own).take_while(move |(first, _)| net.contains(first));
        let wider = std::iter::successors(net.supernet(), IpNet::supernet).map(block);
        inside.copied().chain(wider.filter(|wider| self.blocks.key(wider).is_some()))
    }

    /// Judges the blocks around changed ones again, and returns the domains of those whose result changed.
    fn compare(&mut self, changed: BTreeSet<Block>) -> BTreeSet<Arc<str>> {
        let near: BTreeSet<_> =
            changed.iter().flat_map(|block| self.related(*block)).chain(changed.clone()).collect();
        let mut domains = BTreeSet::new();
        for block in near {
            let own = self.blocks.owners(&block).next();
            let overlaps = own.is_some()
                && self
                    .related(block)
                    .any(|other| self.blocks.owners(&other).any(|domain| Some(domain) != own));
            if if overlaps { self.overlapping.insert(block) } else { self.overlapping.remove(&block) } {
                domains.extend(self.blocks.owners(&block).cloned());
            }
        }
        domains
    }
}

impl World {
    /// Updates the domains of stale VPCs, and those that start or stop sharing addresses with them.
    pub(in crate::world) fn index_domains(&mut self) {
        if self.domains.stale.is_empty() {
            return;
        }
        let mut domains = self.regroup();
        let mut blocks = BTreeSet::new();
        for domain in &domains {
            let mut own = Vec::new();
            if connected_networks(self, domain).is_empty() {
                self.networks(domain).for_each(|(.., nets)| own.extend(nets.iter().map(block)));
            }
            blocks.extend(self.domains.blocks.set(domain, own));
        }
        domains.extend(self.domains.compare(blocks));
        domains.iter().for_each(|domain| self.record_domain(domain));
    }

    /// Finds the domains of the stale VPCs, and returns them with their former ones.
    fn regroup(&mut self) -> BTreeSet<Arc<str>> {
        let (mut todo, mut done) = (Vec::from_iter(std::mem::take(&mut self.domains.stale)), BTreeSet::new());
        let mut domains = BTreeSet::new();
        while let Some(vpc) = todo.pop() {
            if done.contains(&vpc) {
                continue;
            }
            let members = self.peered(&vpc);
            for member in members.iter().chain([&vpc]) {
                let former = self.domains.vpcs.owners(member).next().cloned();
                if let Some(former) = former {
                    todo.extend(self.domains.vpcs.set(&former, []));
                    domains.insert(former);
                }
                done.insert(member.clone());
            }
            if let Some(first) = members.first().cloned() {
                self.domains.vpcs.set(&first, members);
                domains.insert(first);
            }
        }
        domains
    }

    /// The VPC and all that mutual peerings connect it to; none if it does not exist.
    pub(in crate::world) fn peered(&self, vpc: &str) -> BTreeSet<Arc<str>> {
        let peers = |vpc: &str| {
            let stored = self.vpcs.get(vpc).filter(|it| GeneratedFor::of(&it.object.meta).is_none());
            let peerings = stored.into_iter().flat_map(|vpc| &vpc.view.spec.vpc_peerings);
            peerings.map(|peering| &*peering.remote_vpc)
        };
        let (mut members, mut next) = (BTreeSet::new(), vec![vpc]);
        while let Some(vpc) = next.pop() {
            if self.vpcs.get_key_value(vpc).is_some_and(|(name, _)| members.insert(name.clone())) {
                next.extend(peers(vpc).filter(|peer| peers(peer).any(|back| back == vpc)));
            }
        }
        members
    }

    fn networks(&self, domain: &str) -> impl Iterator<Item = (&Arc<str>, &SubnetView, DualNets)> {
        let subnets = self.domains.vpcs.keys(domain).flat_map(|vpc| self.subnets_of(vpc));
        let subnets = subnets.filter(|(_, view)| !view.never_accepted);
        subnets.filter_map(|(name, view)| {
            Some((name, &**view, net::parse_dual_cidrs(&view.spec.cidr_block).ok()?))
        })
    }

    /// Writes a domain to the stores if it is a TenantNetwork or shares addresses, and otherwise removes it.
    fn record_domain(&mut self, domain: &Arc<str>) {
        let overlapping = &self.domains.overlapping;
        let networks = connected_networks(self, domain);
        let is_tenant = !networks.is_empty() && self.domains.vpcs.keys(domain).next().is_some();
        let shares = is_tenant || self.domains.blocks.keys(domain).any(|block| overlapping.contains(block));
        // The empty name stands for all namespaces.
        let (mut subnets, mut namespaces) = (Vec::new(), BTreeSet::from_iter(shares.then(Arc::default)));
        for (name, view, nets) in self.networks(domain).filter(|_| shares) {
            subnets.push((name.clone(), nets.iter().any(|net| overlapping.contains(&block(net)))));
            let listed = self.stores().vpc_namespaces(&view.spec.vpc).into_iter().flatten();
            namespaces
                .extend(listed.chain(&view.spec.namespaces).map(|name| Arc::<str>::from(name.as_str())));
        }
        for subnet in self.domains.subnets.set(domain, subnets.iter().map(|(name, _)| name.clone())) {
            // It may have moved to a domain that was recorded before this one.
            if self.domains.subnets.owners(&subnet).next().is_none() {
                self.stores.tenancy.set_domain(&subnet, None);
            }
        }
        for (subnet, overlaps) in subnets {
            self.stores.tenancy.set_domain(
                &subnet,
                Some(Domain { name: domain.clone(), overlaps, networks: networks.clone() }),
            );
        }
        for namespace in self.domains.namespaces.set(domain, namespaces.iter().cloned()) {
            let listed = namespaces.contains(&namespace);
            self.stores.review_namespace(&namespace);
            self.stores.tenancy.set_listed(namespace, domain, listed);
        }
    }
}
