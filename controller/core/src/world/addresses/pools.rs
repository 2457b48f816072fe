//! IPPools: validation, their ranges in IPAM, and their namespaces.
//!
//! Pods of an invalid pool's namespaces wait instead of getting addresses outside the pool.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crds::{IpPoolSpec, names, net};
use ipnet::IpNet;

use crate::ipam::{PoolSpec, Ranges};
use crate::model::projected::{IpPoolView, PoolUsage};
use crate::model::validate::accepted;
use crate::model::watched::IpPool;
use crate::stores::Relation;
use crate::world::{ByName, Views, World};

/// Reason of conditions about a pool that can't be used.
const FAILED: &str = "UpdateIPAMFailed";
/// The most ports that a terminating pool names.
const NAMED_HOLDERS: usize = 5;
/// The most addresses to preallocate for one pool; each is written to its spec.
const MOST_CHOSEN: u64 = 4096;

/// All pools.
#[derive(Default)]
pub(in crate::world) struct Pools {
    pub(in crate::world) objects: ByName<Arc<IpPool>>,
    pub(in crate::world) views: Views<IpPoolView>,
    pub(in crate::world) usage: Views<PoolUsage>,
    pub(in crate::world) by_namespace: Views<Vec<Arc<str>>>,
    /// Each pool's subnet, the name of its address set, and the namespaces that it binds.
    subnets: Relation<Arc<str>, Arc<str>>,
    sets: Relation<Arc<str>, String>,
    namespaces: Relation<Arc<str>, Arc<str>>,
    /// The valid pools of each subnet, as IPAM has them.
    pub(in crate::world) in_ipam: ByName<BTreeMap<Arc<str>, PoolSpec>>,
    /// The invalid pools of each subnet.
    broken: ByName<BTreeSet<Arc<str>>>,
    /// Subnets with a terminating pool.
    pub(in crate::world) terminating_subnets: BTreeSet<Arc<str>>,
    /// Subnets with a pool whose preallocation is incomplete.
    pub(in crate::world) lacking: BTreeSet<Arc<str>>,
    /// Subnets with a new or edited pool. A list of many pools recomputes each subnet once.
    pub(in crate::world) stale: BTreeSet<Arc<str>>,
    /// Namespaces whose pools have changed. A block decides its namespace's subnet.
    pub(in crate::world) rebound: BTreeSet<Arc<str>>,
}

impl Pools {
    /// The other pools whose address set would have the same name.
    fn namesakes<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Arc<IpPool>> {
        let others = self.sets.owners(&names::dot_form(name)).filter(move |other| ***other != *name);
        others.filter_map(|other| self.objects.get(other))
    }

    /// Sets or removes a view, and the pool among those that its namespaces must use.
    fn set_view(&mut self, name: &Arc<str>, view: Option<IpPoolView>) -> bool {
        let binding = view.iter().filter(|view| !view.deleting);
        for namespace in self.namespaces.set(name, binding.flat_map(|view| view.namespaces.iter().cloned())) {
            let pools: Vec<_> = self.namespaces.owners(&namespace).cloned().collect();
            self.by_namespace.set(&namespace, (!pools.is_empty()).then(|| Arc::new(pools)));
            self.rebound.insert(namespace);
        }
        self.views.set(name, view.map(Arc::new))
    }

    /// The pool that owns this address set name, in which dashes become dots: a ready one first, then the
    /// first by name.
    fn colliding_pool(&self, pool: &IpPool) -> Option<Arc<str>> {
        let rank = |pool: &IpPool| (!is_ready(pool), pool.meta.name.clone());
        let others = self.namesakes(&pool.meta.name).filter(|other| other.spec.enable_address_set);
        others.filter(|other| rank(other) < rank(pool)).map(|other| other.meta.name.clone()).next()
    }

    /// The subnet of a pool.
    pub(in crate::world) fn subnet_of_pool(&self, pool: &str) -> Option<Arc<str>> {
        Some(self.views.get(pool)?.subnet.clone())
    }
}

/// `spec.ips` as it has to be.
type Texts = Vec<Arc<str>>;
/// An error message.
type Problem = String;

/// Whether its `Ready` condition is true.
fn is_ready(pool: &IpPool) -> bool {
    pool.status.conditions.iter().any(|c| c.r#type == "Ready" && c.status == "True")
}

fn accepted_spec(pool: &IpPool) -> Option<IpPoolSpec> {
    accepted::restore(pool.status.accepted_spec.as_ref()?, &pool.spec)
}

impl World {
    pub(in crate::world) fn set_pool(&mut self, pool: Arc<IpPool>) {
        let (name, subnet) = (pool.meta.name.clone(), Arc::<str>::from(&*pool.spec.subnet));
        let old = self.pools.objects.insert(name.clone(), pool.clone());
        let decides = |pool: &IpPool| {
            (pool.meta.uid.clone(), pool.meta.deleting_at.is_some(), is_ready(pool), accepted_spec(pool))
        };
        if old.as_ref().is_some_and(|old| decides(old) == decides(&pool) && old.spec == pool.spec) {
            return;
        }
        self.pools.subnets.set(&name, [subnet.clone()]);
        self.pools.sets.set(&name, [names::dot_form(&name)]);
        let moved = old.map(|old| Arc::<str>::from(&*old.spec.subnet)).filter(|old| *old != subnet);
        for subnet in moved.into_iter().chain([subnet]) {
            self.pools.stale.insert(subnet.clone());
            // The usage of an invalid pool follows from its spec.
            self.usage.mark_stale(subnet);
        }
        self.project_colliding_pools(&name);
    }

    /// Pools of other subnets whose address set would have the same name.
    fn project_colliding_pools(&mut self, name: &str) {
        let others = self.pools.namesakes(name);
        let subnets: BTreeSet<Arc<str>> = others.map(|pool| Arc::from(&*pool.spec.subnet)).collect();
        for subnet in subnets {
            self.project_pools(&subnet);
        }
    }

    pub(in crate::world) fn remove_pool(&mut self, name: &Arc<str>) {
        let Some(pool) = self.pools.objects.remove(name) else { return };
        self.pools.subnets.set(name, []);
        self.pools.sets.set(name, []);
        self.pools.set_view(name, None);
        self.pools.usage.set(name, None);
        self.project_pools(&Arc::from(&*pool.spec.subnet));
        self.project_colliding_pools(name);
    }

    /// Recomputes all pools of a subnet; their validity depends on each other and on the subnet.
    pub(in crate::world) fn project_pools(&mut self, subnet: &Arc<str>) {
        let mut order: Vec<Arc<IpPool>> = self
            .pools
            .subnets
            .owners(subnet)
            .filter_map(|name| self.pools.objects.get(name))
            .cloned()
            .collect();
        let before = self.pools.in_ipam.remove(subnet).unwrap_or_default();
        let broken_before = self.pools.broken.remove(subnet).unwrap_or_default();
        self.pools.terminating_subnets.remove(subnet);
        self.pools.lacking.remove(subnet);
        if order.is_empty() && before.is_empty() && broken_before.is_empty() {
            return;
        }
        let mut broken = BTreeSet::new();
        let mut changed = false;
        // Of two that overlap, an accepted spec beats an edit, and that a new pool.
        order.sort_by_cached_key(|pool| {
            let accepted = accepted_spec(pool);
            (
                accepted.is_none(),
                accepted.as_ref() != Some(&pool.spec),
                !is_ready(pool),
                pool.meta.name.clone(),
            )
        });
        let mut in_ipam: BTreeMap<Arc<str>, PoolSpec> = BTreeMap::new();
        for pool in order {
            let name = pool.meta.name.clone();
            let mut checked = self.check_pool(subnet, &pool, &in_ipam);
            let (mut pool, mut rejected) = (pool, None);
            if let (Err(problem), Some(mut spec)) = (&checked, accepted_spec(&pool)) {
                spec.pre_allocate = false;
                let last = IpPool { spec, ..(*pool).clone() };
                if let Ok(usable) = self.check_pool(subnet, &last, &in_ipam) {
                    rejected =
                        Some(format!("IPPool {name}: {problem}. {}", accepted::STAYS_IN_EFFECT).into());
                    (pool, checked) = (Arc::new(last), Ok(usable));
                }
            }
            let (spec, fill, problem) = match checked {
                Ok((spec, fill)) => (Some(spec), fill, None),
                Err(problem) => (None, None, Some(problem)),
            };
            if pool.meta.deleting_at.is_some() {
                self.pools.terminating_subnets.insert(subnet.clone());
            }
            if fill.is_some() || (spec.is_none() && pool.spec.pre_allocate) {
                self.pools.lacking.insert(subnet.clone());
            }
            if spec.is_none() {
                broken.insert(name.clone());
            }
            let set = spec.as_ref().filter(|_| pool.spec.enable_address_set);
            let view = IpPoolView {
                uid: pool.meta.uid.clone(),
                deleting: pool.meta.deleting_at.is_some(),
                subnet: subnet.clone(),
                namespaces: pool.spec.namespaces.iter().map(|n| n.as_str().into()).collect(),
                fill,
                record: (spec.is_some() && rejected.is_none()).then(|| accepted::record(&pool.spec)),
                rejected,
                outside: spec.as_ref().and_then(|spec| spec.ranges.outside(&self.blocks(subnet))),
                address_set: set.map(|spec| spec.ranges.cidrs().into_iter().map(Into::into).collect()),
                invalid: problem.map(|problem| (FAILED.into(), format!("IPPool {name}: {problem}").into())),
            };
            in_ipam.extend(spec.map(|spec| (name.clone(), spec)));
            changed |= self.pools.set_view(&name, Some(view));
        }
        // Also when nothing has changed: the subnet itself may be new to IPAM.
        self.ipam.set_pools(subnet, in_ipam.clone());
        changed |= in_ipam != before || broken != broken_before;
        if !in_ipam.is_empty() {
            self.pools.in_ipam.insert(subnet.clone(), in_ipam);
        }
        if !broken.is_empty() {
            self.pools.broken.insert(subnet.clone(), broken);
        }
        if !changed {
            return;
        }
        self.usage.mark_stale(subnet.clone());
        self.allocations.retry_refused();
    }

    fn blocks(&self, subnet: &str) -> Vec<IpNet> {
        let nets =
            self.subnet_views.get(subnet).and_then(|view| net::parse_dual_cidrs(&view.spec.cidr_block).ok());
        nets.unwrap_or_default().iter().collect()
    }

    /// Validates a pool. Returns its IPAM spec, and the new `spec.ips` if addresses were preallocated.
    pub(in crate::world) fn check_pool(
        &self,
        subnet: &Arc<str>,
        pool: &IpPool,
        others: &BTreeMap<Arc<str>, PoolSpec>,
    ) -> Result<(PoolSpec, Option<Texts>), Problem> {
        let spec = &pool.spec;
        let Some(view) = self.subnet_views.get(subnet) else {
            return Err(format!("subnet {subnet} does not exist; create it or use another"));
        };
        if let Some((_, message)) = &view.invalid {
            return Err(format!("its subnet cannot be used: {message}"));
        }
        if let Some(other) = self.pools.colliding_pool(pool).filter(|_| spec.enable_address_set) {
            return Err(format!(
                "enableAddressSet: the address set name collides with that of IPPool {other} ({}); rename \
                 the pool or disable enableAddressSet",
                names::dot_form(&pool.meta.name)
            ));
        }
        let mut ranges =
            Ranges::parse(spec.ips.iter().map(String::as_str)).map_err(|error| format!("ips: {error}"))?;
        let blocks = self.blocks(subnet);
        let inside = Ranges::parse(
            blocks.iter().map(ToString::to_string).collect::<Vec<_>>().iter().map(String::as_str),
        )?;
        if let Some(ip) = ranges.outside(&blocks).filter(|_| ranges.meets(&inside).is_none()) {
            return Err(format!(
                "ips: {ip} is outside cidrBlock {} of subnet {subnet}; use addresses inside it",
                view.spec.cidr_block
            ));
        }
        for (name, other) in others {
            if let Some(ip) = ranges.meets(&other.ranges) {
                return Err(format!(
                    "ips: {ip} is also in IPPool {name}; pools cannot overlap, so remove it from one of \
                     them"
                ));
            }
        }
        let size = u64::from(spec.size);
        let fill = if spec.pre_allocate {
            if size == 0 || size > MOST_CHOSEN {
                return Err(format!("preAllocate requires a size from 1 to {MOST_CHOSEN}"));
            }
            self.fill(subnet, &pool.meta.name, &mut ranges, size, others)?
        } else {
            None
        };
        if ranges.is_empty() {
            return Err("ips is empty; list addresses, ranges or CIDRs, or set size and preAllocate".into());
        }
        let size = (size > 0).then_some(size);
        Ok((PoolSpec { ranges, size }, fill))
    }

    /// Preallocates free addresses up to the pool's size, and returns the new `spec.ips`.
    fn fill(
        &self,
        subnet: &Arc<str>,
        name: &str,
        ranges: &mut Ranges,
        size: u64,
        others: &BTreeMap<Arc<str>, PoolSpec>,
    ) -> Result<Option<Texts>, Problem> {
        let taken: Vec<&Ranges> = others.values().map(|other| &other.ranges).collect();
        let before = self.pools.objects.get(name).map(|pool| pool.spec.ips.clone()).unwrap_or_default();
        // Keep an earlier choice that is not in the object yet.
        if let Some(fill) = self.pools.views.get(name).and_then(|view| view.fill.clone())
            && fill.len() > before.len()
            && fill.iter().zip(&before).all(|(a, b)| **a == **b)
        {
            *ranges = Ranges::parse(fill.iter().map(|text| &**text))?;
            return Ok(Some(fill));
        }
        let chosen = self.ipam.choose_free(subnet, ranges, size, &taken, self.node_index.ips());
        if chosen.as_ref().is_some_and(Vec::is_empty) {
            return Ok(None);
        }
        if !self.allocations.started {
            // Allocations are restored only after everything is listed.
            return Err(format!(
                "preAllocate: waiting for the allocations of subnet {subnet} to be restored"
            ));
        }
        let Some(chosen) = chosen else {
            return Err(format!(
                "preAllocate: subnet {subnet} does not have enough free addresses for size {size}; lower \
                 it or release addresses"
            ));
        };
        let mut texts: Vec<Arc<str>> = before.iter().map(|text| text.as_str().into()).collect();
        texts.extend(chosen.iter().map(|ip| Arc::from(ip.to_string())));
        *ranges = Ranges::parse(texts.iter().map(|text| &**text))?;
        Ok(Some(texts))
    }

    /// Repeats the preallocation after a restore, which may have taken the chosen addresses.
    pub(super) fn choose_again(&mut self) {
        for subnet in self.pools.lacking.clone() {
            let chosen =
                self.pools.views.iter().filter(|(_, view)| view.subnet == subnet && view.fill.is_some());
            for (name, view) in chosen.map(|(name, view)| (name.clone(), view.clone())).collect::<Vec<_>>() {
                self.pools.views.set(&name, Some(Arc::new(IpPoolView { fill: None, ..(*view).clone() })));
            }
            self.project_pools(&subnet);
        }
    }

    /// Updates the usage of a subnet's pools. For an invalid pool, that covers its addresses outside other
    /// pools.
    pub(super) fn project_pool_usage(&mut self, subnet: &Arc<str>) {
        for name in self.pools.broken.get(subnet).into_iter().flatten() {
            let ips = self.pools.objects.get(name).map(|pool| pool.spec.ips.iter().map(String::as_str));
            let ranges = ips.and_then(|ips| Ranges::parse(ips).ok()).unwrap_or_default();
            let (usage, holders) = self.ipam.usage_of(subnet, &ranges, NAMED_HOLDERS);
            let usage = PoolUsage { usage, holders };
            self.pools.usage.set(name, Some(Arc::new(usage)));
        }
        for name in self.pools.in_ipam.get(subnet).into_iter().flat_map(BTreeMap::keys) {
            let usage = self.ipam.pool_usage(subnet, name);
            let holders = self.ipam.pool_holders(subnet, name, NAMED_HOLDERS);
            let usage = PoolUsage { usage, holders };
            self.pools.usage.set(name, Some(Arc::new(usage)));
        }
    }
}
