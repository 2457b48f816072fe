//! Rate-limited updates of subnet usage.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::World;
use crate::model::dependencies::{ReadKey, StoreKey};

/// The most ports that a terminating subnet names.
const HOLDERS: usize = 5;

/// Usage of a subnet is projected at most this often: a burst of pods costs the
/// subnet's status one patch a second, not one per pod.
const USAGE_EVERY_MS: u64 = 1000;
/// Extra delay per stale subnet, which keeps status updates to a few percent of the CPU time.
const USAGE_EACH_MS: u64 = 20;
/// But not longer than this.
const USAGE_LONGEST_MS: u64 = 10_000;

impl World {
    /// Updates subnet usage when it is due. Called with every input.
    pub fn project_usage(&mut self, now_ms: u64) {
        let changed = self.ipam.take_changed();
        changed.iter().for_each(|subnet| self.project_gateway(subnet));
        self.changed.extend(changed.iter().map(|subnet| ReadKey::Store(StoreKey::Holders(subnet.clone()))));
        self.usage_stale.extend(changed);
        self.usage_stale.extend(self.ipam.take_changed());
        let reconfigured = std::mem::take(&mut self.reconfigured);
        if self.usage_stale.is_empty() {
            return;
        }
        let now = if self.usage_due(now_ms) <= now_ms {
            self.usage_at_ms = Some(now_ms);
            std::mem::take(&mut self.usage_stale)
        } else {
            // Do not delay what blocks a deletion, or who holds a new gateway address.
            let stale = &mut self.usage_stale;
            let at_once =
                self.terminating_subnets.iter().chain(&self.pools.terminating_subnets).chain(&reconfigured);
            at_once.filter(|subnet| stale.remove(*subnet)).cloned().collect()
        };
        for subnet in now {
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
            self.usage.set(&subnet, Some(Arc::new(usage)));
            if self.pools.lacking.contains(&subnet) {
                // A pool's preallocation may succeed now.
                self.project_pools(&subnet);
            }
            self.project_pool_usage(&subnet);
        }
    }

    /// The usage that units see is the current one.
    pub fn usage_settled(&self) -> bool {
        self.usage_stale.is_empty()
    }

    pub(super) fn usage_due(&self, now_ms: u64) -> u64 {
        let many = USAGE_EACH_MS * self.usage_stale.len() as u64;
        self.usage_at_ms.map_or(now_ms, |at| at + many.clamp(USAGE_EVERY_MS, USAGE_LONGEST_MS))
    }
}
