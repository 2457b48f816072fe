//! IP address management.
//!
//! IPAM is in memory only. IP objects and annotations are the durable record, and [`Ipam::restore`] loads
//! them after a restart.
//!
//! A failed request changes nothing. A running port keeps its address even if the CIDR or the excluded IPs
//! change.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

mod interval;
mod layout;
pub mod mac;
#[cfg(test)]
mod model;
mod pool;
mod prefixes;
mod ranges;
mod request;
mod subnet;
#[cfg(test)]
mod tests;

use crds::net::DualIps;
use layout::SubnetLayout;
pub(crate) use prefixes::Prefix;
use prefixes::Prefixes;
pub use ranges::Ranges;
pub(crate) use request::{Choice, PoolRequest, entry_of, pool_request};
pub use request::{Error, Family, Request};
pub(crate) use subnet::PoolSpec;
use subnet::{Plan, SubnetPool};

pub(crate) use crate::model::projected::{Allocation, Usage};

/// The pools and allocations of all subnets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ipam {
    seed: u64,
    subnets: HashMap<Arc<str>, SubnetPool>,
    /// One allocation per port name.
    allocations: HashMap<Arc<str>, Arc<Allocation>>,
    prefixes: Prefixes,
    /// Subnets whose usage changed since the last [`Ipam::take_changed`].
    changed: BTreeSet<Arc<str>>,
}

impl Ipam {
    /// An empty IPAM. `seed` determines the generated MACs.
    pub fn new(seed: u64) -> Self {
        Self { seed, ..Self::default() }
    }

    /// Adds a subnet, or applies a change of its `cidrBlock`, `gateway`, `excludeIps` or `vips`. A change
    /// resets the reuse order of released addresses; every port keeps its allocation.
    ///
    /// # Errors
    /// [`Error::InvalidSubnet`] if a field does not parse. The previous configuration then stays.
    pub fn set_subnet(&mut self, name: &str, spec: &crds::SubnetSpec) -> Result<(), Error> {
        if spec.cidr_block.is_empty() && !spec.vlan.is_empty() {
            // Only MACs are allocated.
            self.set_layout(name, SubnetLayout { name: name.into(), cidr: "".into(), v4: None, v6: None });
            return Ok(());
        }
        let layout = SubnetLayout::parse(
            name,
            &spec.cidr_block,
            &spec.gateway,
            spec.exclude_ips.iter().map(|text| &**text),
            spec.vips.iter().map(|text| &**text),
        )?;
        self.set_layout(name, layout);
        Ok(())
    }

    fn set_layout(&mut self, name: &str, layout: SubnetLayout) {
        match self.subnets.get_mut(name) {
            Some(pool) if !pool.differs(&layout) => return,
            Some(pool) => pool.reconfigure(layout, self.allocations.values().filter(|l| &*l.subnet == name)),
            None => {
                self.subnets.insert(name.into(), SubnetPool::new(layout));
            }
        }
        self.changed.insert(name.into());
    }

    /// Removes a subnet and its allocations, and returns the affected ports.
    pub(crate) fn remove_subnet(&mut self, name: &str) -> Vec<Arc<str>> {
        if self.subnets.remove(name).is_none() {
            return Vec::new();
        }
        self.changed.insert(name.into());
        let mut ports: Vec<_> =
            self.allocations.values().filter(|l| &*l.subnet == name).map(|l| l.port.clone()).collect();
        ports.sort();
        for port in &ports {
            self.allocations.remove(port);
        }
        ports
    }

    /// Sets the named pools of a subnet, which must be disjoint. A change resets the reuse order of released
    /// addresses; every port keeps its allocation.
    pub(crate) fn set_pools(&mut self, subnet: &str, pools: BTreeMap<Arc<str>, PoolSpec>) {
        if let Some(pool) = self.subnets.get_mut(subnet)
            && *pool.pools() != pools
        {
            pool.set_pools(pools);
            self.changed.insert(subnet.into());
        }
    }

    /// Counts and ranges of a named pool; zero for one that is not known.
    pub(crate) fn pool_usage(&self, subnet: &str, pool: &str) -> Usage {
        self.subnets.get(subnet).map(|s| s.pool_usage(pool)).unwrap_or_default()
    }

    /// The lowest free addresses that bring a pool up to `size` in each family, skipping other pools, `taken`
    /// and `avoid`. `None` if there are not enough.
    pub(crate) fn choose_free(
        &self,
        subnet: &str,
        has: &Ranges,
        size: u64,
        taken: &[&Ranges],
        avoid: &BTreeSet<IpAddr>,
    ) -> Option<Vec<IpAddr>> {
        self.subnets.get(subnet)?.choose_free(has, size, taken, avoid)
    }

    /// Some ports with addresses of a named pool.
    pub(crate) fn pool_holders(&self, subnet: &str, pool: &str, most: usize) -> Vec<Arc<str>> {
        self.subnets.get(subnet).map(|s| s.holders_in(pool, most)).unwrap_or_default()
    }

    /// Usage and some holders of those `ranges` that belong to no named pool.
    pub(crate) fn usage_of(&self, subnet: &str, ranges: &Ranges, most: usize) -> (Usage, Vec<Arc<str>>) {
        self.subnets.get(subnet).map(|s| s.usage_of(ranges, most)).unwrap_or_default()
    }

    /// The named pool that contains an address.
    pub(crate) fn pool_of(&self, subnet: &str, ip: IpAddr) -> Option<&Arc<str>> {
        self.subnets.get(subnet)?.pool_of(ip)
    }

    /// The port that has an address of a subnet.
    pub fn holder(&self, subnet: &str, ip: IpAddr) -> Option<&Arc<str>> {
        self.subnets.get(subnet)?.holder(ip)
    }

    /// The allocation's addresses that are gateways of its subnet.
    pub(crate) fn gateways_of(&self, allocation: &Allocation) -> Vec<IpAddr> {
        let pool = self.subnets.get(&allocation.subnet);
        pool.map(|pool| allocation.ips().filter(|ip| pool.is_gateway(*ip)).collect()).unwrap_or_default()
    }

    /// Whether a port holds the subnet's configured gateway address.
    pub(crate) fn gateway_contested(&self, subnet: &str) -> bool {
        self.subnets.get(subnet).is_some_and(SubnetPool::has_gateway_conflict)
    }

    /// Reserves the interim gateways that serve while a port holds the configured one, until the next change
    /// by [`Ipam::set_subnet`].
    pub(crate) fn serve_gateways(&mut self, subnet: &str, gateways: &DualIps) {
        if let Some(pool) = self.subnets.get_mut(subnet)
            && pool.serve(gateways)
        {
            self.changed.insert(subnet.into());
        }
    }

    /// The MAC of the subnet's router port, which no port may have.
    pub(crate) fn set_router_mac(&mut self, subnet: &str, mac: Option<mac::Mac>) {
        if let Some(pool) = self.subnets.get_mut(subnet) {
            pool.set_router_mac(mac);
        }
    }

    /// Restores an existing allocation. An address outside the subnet's current CIDR is kept but not counted.
    ///
    /// # Errors
    /// [`Error::NoSubnet`], [`Error::Conflict`] if another port has the address, [`Error::InvalidRequest`]
    /// for an invalid MAC.
    pub(crate) fn restore(&mut self, allocation: &Allocation) -> Result<(), Error> {
        let pool = self
            .subnets
            .get(&allocation.subnet)
            .ok_or_else(|| Error::NoSubnet(allocation.subnet.to_string()))?;
        pool.restorable(allocation)?;
        if self.allocations.get(&allocation.port).is_some_and(|held| **held == *allocation) {
            return Ok(());
        }
        self.release(&allocation.port);
        if let Some(pool) = self.subnets.get_mut(&allocation.subnet) {
            // Share the subnet's name to save one string per allocation.
            let mut allocation = Allocation { subnet: pool.name().clone(), ..allocation.clone() };
            if let Some(mac) = mac::parse(&allocation.mac) {
                allocation.mac = mac::format(mac).into();
            }
            pool.put_back(&allocation);
            self.changed.insert(allocation.subnet.clone());
            self.allocations.insert(allocation.port.clone(), Arc::new(allocation));
        }
        Ok(())
    }

    /// Allocates an address. A port keeps the one it has, also across pods of the same name, unless the
    /// request names another address, MAC, family or subnet.
    ///
    /// # Errors
    /// See [`Error`]. Nothing changes on error.
    pub fn allocate(&mut self, request: &Request) -> Result<Arc<Allocation>, Error> {
        if request.choices.is_empty() { self.allocate_one(request) } else { self.choose(request) }
    }

    /// Why [`Ipam::allocate`] would fail for a new port. The request's list of choices is not looked at.
    pub(crate) fn check(&self, request: &Request) -> Result<(), Error> {
        let mut error = Error::NoSubnet(request.subnets.join(", "));
        for pool in request.subnets.iter().filter_map(|name| self.subnets.get(name)) {
            match self.plan(pool, request, None) {
                Ok(_) => return Ok(()),
                Err(e) if e.weight() > error.weight() => error = e,
                Err(_) => {}
            }
        }
        Err(error)
    }

    /// Records the prefixes that one pod has given up, and those that it has now.
    pub(crate) fn replace_prefixes(&mut self, old: &[Prefix], new: Vec<Prefix>) {
        old.iter().for_each(|prefix| self.prefixes.remove(prefix));
        new.into_iter().for_each(|prefix| self.prefixes.add(prefix));
    }

    /// Plans an allocation that every pod of the subnet can reach.
    fn plan(
        &self,
        pool: &SubnetPool,
        request: &Request,
        current: Option<&Allocation>,
    ) -> Result<Plan, Error> {
        let is_inside = |port: &str, net: ipnet::IpNet| {
            self.lease(port)
                .is_some_and(|it| it.subnet == *pool.name() && it.ips().any(|ip| net.contains(&ip)))
        };
        let mut ends: BTreeMap<_, _> =
            pool.cidrs().flat_map(|cidr| self.prefixes.former_ends(cidr, is_inside)).collect();
        ends.retain(|ip, _| pool.holder(*ip).is_none());
        if ends.is_empty() {
            return pool.plan(request, current, self.seed);
        }

        let mut asked = request.v4.map(IpAddr::from).into_iter().chain(request.v6.map(IpAddr::from));
        if let Some((address, prefix)) = asked.find_map(|ip| ends.get_key_value(&ip)) {
            return Err(Error::Blocked(format!(
                "pods of subnet {} that still have the prefix {prefix} cannot reach the requested address {address}; \
                 recreate them, or request another address",
                pool.name()
            )));
        }
        let avoid = Arc::new(request.avoid.iter().chain(ends.keys()).copied().collect());
        pool.plan(&Request { avoid, ..request.clone() }, current, self.seed)
    }

    /// The number of allocations in a subnet.
    pub(crate) fn count(&self, subnet: &str) -> u128 {
        self.subnets.get(subnet).map_or(0, SubnetPool::allocations)
    }

    /// The list entry that the port already has, or else the first free one.
    fn choose(&mut self, request: &Request) -> Result<Arc<Allocation>, Error> {
        let has = |choice: &&Choice| {
            self.allocations.get(&request.port).is_some_and(|held| choice.is_held_by(held))
        };
        let first = request.choices.iter().find(has).copied();
        let mut error = None;
        for choice in first.into_iter().chain(request.choices.iter().copied()) {
            let one = Request { v4: choice.v4, v6: choice.v6, choices: Vec::new(), ..request.clone() };
            match (self.allocate_one(&one), &error) {
                (Ok(allocation), _) => return Ok(allocation),
                // An invalid entry is the more useful error than one that is in use.
                (Err(e), None | Some(Error::Conflict { .. })) if !matches!(e, Error::Conflict { .. }) => {
                    error = Some(e);
                }
                (Err(e), None) => error = Some(e),
                (Err(_), Some(_)) => {}
            }
        }
        Err(match error {
            Some(Error::Conflict { holder, .. }) => {
                Error::ListExhausted { entries: request.choices.len(), holder }
            }
            Some(error) => error,
            None => Error::NoSubnet(request.subnets.join(", ")),
        })
    }

    /// Transfers addresses and MAC to another port. Does nothing if `from` has no allocation or `port` has
    /// one.
    pub(crate) fn hand_to(
        &mut self,
        from: &str,
        port: &Arc<str>,
        owner: &Arc<str>,
    ) -> Option<Arc<Allocation>> {
        if self.allocations.contains_key(port) {
            return None;
        }
        let old = self.allocations.remove(from)?;
        let allocation = Allocation { port: port.clone(), owner: owner.clone(), ..(*old).clone() };
        if let Some(pool) = self.subnets.get_mut(&allocation.subnet) {
            pool.release(&old);
            pool.put_back(&allocation);
        }
        self.changed.insert(allocation.subnet.clone());
        let allocation = Arc::new(allocation);
        self.allocations.insert(port.clone(), allocation.clone());
        Some(allocation)
    }

    fn allocate_one(&mut self, request: &Request) -> Result<Arc<Allocation>, Error> {
        let held = self.allocations.get(&request.port).cloned();
        let asks = request.v4.is_some() || request.v6.is_some() || request.mac.is_some();
        if let Some(allocation) = &held
            && !asks
        {
            // A running port keeps its address whatever else changed.
            if allocation.owner == request.owner {
                return Ok(allocation.clone());
            }
            // An allocation restored from an IP object has no owner yet.
            if allocation.owner.is_empty() {
                return Ok(self.hand_over(allocation, &request.owner));
            }
        }
        let held_subnet = held.as_ref().map(|l| l.subnet.clone());
        // Prefer the port's current subnet, so that it keeps its address.
        let mut order: Vec<&Arc<str>> = request.subnets.iter().collect();
        order.sort_by_key(|name| Some(*name) != held_subnet.as_ref());
        let mut error = Error::NoSubnet(request.subnets.join(", "));
        for name in order {
            let Some(pool) = self.subnets.get(name) else { continue };
            let current = held.as_deref().filter(|l| l.subnet == *name);
            match self.plan(pool, request, current) {
                Ok(plan) => {
                    self.release(&request.port);
                    let Some(pool) = self.subnets.get_mut(name) else { continue };
                    let allocation = Arc::new(pool.carry_out(&plan, request));
                    self.changed.insert(name.clone());
                    self.allocations.insert(request.port.clone(), allocation.clone());
                    return Ok(allocation);
                }
                Err(e) if e.weight() > error.weight() => error = e,
                Err(_) => {}
            }
        }
        Err(error)
    }

    fn hand_over(&mut self, allocation: &Allocation, owner: &Arc<str>) -> Arc<Allocation> {
        let allocation = Arc::new(Allocation { owner: owner.clone(), ..allocation.clone() });
        self.allocations.insert(allocation.port.clone(), allocation.clone());
        allocation
    }

    /// Releases the port's address, which is reused as late as possible.
    pub fn release(&mut self, port: &str) {
        if let Some(allocation) = self.allocations.remove(port) {
            if let Some(pool) = self.subnets.get_mut(&allocation.subnet) {
                pool.release(&allocation);
            }
            self.changed.insert(allocation.subnet.clone());
        }
    }

    /// The port's allocation.
    pub fn lease(&self, port: &str) -> Option<&Arc<Allocation>> {
        self.allocations.get(port)
    }

    /// The ports with the lowest addresses of a subnet, in time independent of its size.
    pub fn holders(&self, subnet: &str, most: usize) -> Vec<Arc<str>> {
        self.subnets.get(subnet).map(|s| s.holders(most)).unwrap_or_default()
    }

    /// Number of allocations.
    pub fn len(&self) -> usize {
        self.allocations.len()
    }

    /// Whether there are no allocations.
    pub fn is_empty(&self) -> bool {
        self.allocations.is_empty()
    }

    /// All allocations, in no order.
    pub fn leases(&self) -> impl Iterator<Item = &Arc<Allocation>> {
        self.allocations.values()
    }

    /// Counts and ranges of a subnet; zero if it is unknown. Linear in the number of ranges, so call it per
    /// status update, not per port.
    pub fn usage(&self, subnet: &str) -> Usage {
        self.subnets.get(subnet).map(SubnetPool::usage).unwrap_or_default()
    }

    /// Subnets whose usage changed since the last call. Their failed requests may succeed now.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.changed)
    }
}
