//! Rate-limited updates of subnet usage.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::usage_budget::{Budget, is_urgent};
use crate::ipam::Ipam;
use crate::model::dependencies::{ReadKey, StoreKey};
use crate::model::projected::Usage;
use crate::model::verify::Differences;
use crate::world::{Views, World};

/// The most ports that a terminating subnet names.
const HOLDERS: usize = 5;

/// Usage of a subnet is projected at most this often: a burst of pods costs the
/// subnet's status one patch a second, not one per pod.
const USAGE_EVERY_MS: u64 = 1000;
/// Extra delay per stale subnet, which keeps status updates to a few percent of the CPU time.
const USAGE_EACH_MS: u64 = 20;
/// But not longer than this.
const USAGE_LONGEST_MS: u64 = 10_000;

#[derive(Default)]
pub(in crate::world) struct UsageState {
    /// The usage that units see.
    published: Views<Usage>,
    /// Subnets whose usage may have changed since it was published.
    stale: BTreeSet<Arc<str>>,
    /// Subnets whose changes wait for their turn.
    budget: Budget,
    /// Subnets that were reconfigured since the last update. They do not wait for their turn.
    reconfigured: BTreeSet<Arc<str>>,
    updated_at_ms: Option<u64>,
}

impl UsageState {
    pub(in crate::world) fn get(&self, subnet: &str) -> Arc<Usage> {
        self.published.get(subnet).cloned().unwrap_or_default()
    }

    pub(in crate::world) fn mark_stale(&mut self, subnet: Arc<str>) {
        self.stale.insert(subnet);
    }

    pub(in crate::world) fn mark_reconfigured(&mut self, subnet: Arc<str>) {
        self.reconfigured.insert(subnet);
    }

    pub(in crate::world) fn forget(&mut self, subnet: &Arc<str>) {
        self.published.set(subnet, None);
        self.budget.leave(subnet);
    }

    pub(in crate::world) fn take_changed(&mut self) -> impl Iterator<Item = ReadKey> {
        self.published.take_changed().map(ReadKey::Usage)
    }

    pub(in crate::world) fn wake_at(&self, now_ms: u64) -> Option<u64> {
        (!self.is_settled()).then(|| self.due(now_ms))
    }

    fn is_settled(&self) -> bool {
        self.stale.is_empty() && self.budget.is_idle()
    }

    fn due(&self, now_ms: u64) -> u64 {
        let many = USAGE_EACH_MS * self.stale.len() as u64;
        self.updated_at_ms.map_or(now_ms, |at| at + many.clamp(USAGE_EVERY_MS, USAGE_LONGEST_MS))
    }

    /// Compares with the allocations, unless an update is still due.
    pub(in crate::world) fn verify(&self, ipam: &Ipam, found: &mut Differences) {
        if !self.is_settled() {
            return;
        }

        for (subnet, published) in &*self.published {
            // Holders are only listed for a terminating subnet.
            let published = Usage { holders: Vec::new(), ..(**published).clone() };
            found.same(|| format!("usage of {subnet}"), &published, &ipam.usage(subnet));
        }
    }
}

impl World {
    /// Updates subnet usage when it is due. Called with every input.
    pub(crate) fn project_usage(&mut self, now_ms: u64) {
        let changed = self.ipam.take_changed();
        changed.iter().for_each(|subnet| self.project_gateway(subnet));
        self.changed.extend(changed.iter().map(|subnet| ReadKey::Store(StoreKey::Holders(subnet.clone()))));
        self.usage.stale.extend(changed);
        self.usage.stale.extend(self.ipam.take_changed());
        let reconfigured = std::mem::take(&mut self.usage.reconfigured);
        if self.usage.is_settled() {
            return;
        }

        // Do not delay what blocks a deletion, or who holds a new gateway address.
        let at_once =
            self.terminating_subnets.iter().chain(&self.pools.terminating_subnets).chain(&reconfigured);
        let is_behind =
            |subnet: &&Arc<str>| self.usage.stale.contains(*subnet) || self.usage.budget.waits(subnet);
        let mut now = BTreeSet::from_iter(at_once.filter(is_behind).cloned());
        if self.usage.due(now_ms) <= now_ms {
            self.usage.updated_at_ms = Some(now_ms);
            now.extend(self.due_subnets(now_ms));
        }

        for subnet in now {
            self.usage.stale.remove(&subnet);
            self.usage.budget.leave(&subnet);
            let mut usage = self.ipam.usage(&subnet);
            if self.subnet_views.get(&subnet).is_some_and(|view| view.deleting) {
                let mut first: BTreeSet<Arc<str>> = self.ipam.holders(&subnet, HOLDERS).into_iter().collect();
                // An invalid subnet has no allocations, but may have IP objects. Scan those only when few
                // allocations are left.
                if first.len() < HOLDERS {
                    let recorded = self.ips.values().filter(|ip| *ip.spec.subnet == *subnet);
                    first.extend(recorded.map(|ip| ip.meta.name.clone()));
                }
                usage.holders = first.into_iter().take(HOLDERS).collect();
            }
            self.usage.published.set(&subnet, Some(Arc::new(usage)));
            if self.pools.lacking.contains(&subnet) {
                // A pool's preallocation may succeed now.
                self.project_pools(&subnet);
            }
            self.project_pool_usage(&subnet);
        }
    }

    /// The stale subnets that cannot wait, and those whose turn has come.
    fn due_subnets(&mut self, now_ms: u64) -> Vec<Arc<str>> {
        let mut due = Vec::new();
        for subnet in std::mem::take(&mut self.usage.stale) {
            let current = self.ipam.usage(&subnet);
            let published = self.usage.published.get(&subnet);
            if published.is_none_or(|it| **it == current || is_urgent(it, &current))
                || self.pools.lacking.contains(&subnet)
            {
                due.push(subnet);
            } else {
                // Nodes do not watch IPPools.
                self.project_pool_usage(&subnet);
                self.usage.budget.queue(subnet, &current, now_ms);
            }
        }

        due.extend(self.usage.budget.take_turns(self.nodes.len(), now_ms));
        due
    }

    /// The usage that units see is the current one.
    pub(crate) fn usage_settled(&self) -> bool {
        self.usage.is_settled()
    }
}
