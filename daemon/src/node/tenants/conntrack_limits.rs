//! Enforces large limits on conntrack zones in place of the kernel.
//!
//! For a new connection in a zone with a limit, the kernel looks up every entry of that zone, as often as once per timer
//! tick. With 16,000 entries that takes over 2 ms, so a few hundred connections a second occupy a whole CPU.
//!
//! The daemon therefore takes such limits out of the kernel, counts the zones' entries itself, and closes a zone for as
//! long as it is full. The OVS database keeps the limits that ovn-controller wrote.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio_util::sync::CancellationToken;

use crate::base::log_dedup::LogDedup;
use crate::host::netlink::{Netfilter, ZoneLimits};
use crate::host::sys::read_sysctl;
use crate::ovs::Ovs;

/// The kernel enforces limits up to this one cheaply.
const SMALL: u32 = 1024;
/// The kernel's limits for a zone with room, and for a full one. It counts only connections that it has checked.
const UNLIMITED: u32 = 0;
const CLOSED: u32 = 1;

const TICK: Duration = Duration::from_millis(200);
/// A count reads the whole table, so the next one waits this many times as long as it took.
const PAUSE_FACTOR: u32 = 50;
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);

type ByZone = BTreeMap<u16, u32>;

pub(crate) async fn run(ovs: Ovs, cancel: CancellationToken) {
    let lines = LogDedup::default();
    let mut views = ovs.subscribe();
    let mut zones = Zones::default();

    loop {
        let is_ending = cancel.is_cancelled();
        let view = views.borrow_and_update().clone();
        if view.is_connected() {
            zones.follow(if view.is_userspace() { ByZone::new() } else { view.kernel_zone_limits() });
        }

        if zones.has_work() {
            let step = tokio::task::spawn_blocking(move || {
                let outcome = if is_ending { zones.write(zones.limits.clone()) } else { zones.enforce() };
                (zones, outcome)
            });
            let Ok((returned, outcome)) = step.await else { return };
            zones = returned;

            for error in lines.news("limits", outcome.err().map(|error| format!("{error:#}"))) {
                tracing::warn!(error, "failed to enforce the limits on tracked connections; retrying");
            }
        }
        if is_ending {
            return;
        }

        let pause = async {
            tokio::time::sleep(TICK).await;
            if !zones.has_work() {
                let _ = views.changed().await;
            }
        };
        cancel.run_until_cancelled(pause).await;
    }
}

/// The node's whole conntrack table.
#[derive(Clone, Copy)]
struct Table {
    entries: u32,
    size: u32,
}

impl Table {
    fn read() -> Result<Self> {
        let number = |name: &str| {
            let text = read_sysctl(&format!("net/netfilter/{name}"));
            text.and_then(|text| text.parse().ok()).with_context(|| format!("failed to read {name}"))
        };
        Ok(Self { entries: number("nf_conntrack_count")?, size: number("nf_conntrack_max")? })
    }

    /// A size of 0 is unlimited.
    fn is_nearly_full(self) -> bool {
        self.size > 0 && self.entries >= self.size / 10 * 9
    }
}

#[derive(Default)]
struct Zones {
    /// What the OVS database says.
    limits: ByZone,
    /// What this loop last gave the kernel.
    written: ByZone,
    counts: ByZone,
    /// Without one, a count is due now.
    next_count: Option<Instant>,
    /// The fewest entries that the table has had since the last count.
    fewest_entries: u32,
}

impl Zones {
    fn follow(&mut self, limits: ByZone) {
        if limits == self.limits {
            return;
        }

        self.limits = limits;
        // A zone that seems full may have another owner now.
        if self.excess().next().is_some() {
            self.next_count = None;
        }
    }

    fn large(&self) -> impl Iterator<Item = (u16, u32)> {
        self.limits.iter().map(|(zone, limit)| (*zone, *limit)).filter(|(_, limit)| *limit > SMALL)
    }

    fn has_work(&self) -> bool {
        self.large().next().is_some() || self.written != self.limits
    }

    /// The full zones, and by how many entries each exceeds its limit.
    fn excess(&self) -> impl Iterator<Item = (u16, u32)> {
        self.large().filter_map(|(zone, limit)| Some((zone, self.counts.get(&zone)?.checked_sub(limit)?)))
    }

    /// Takes note of the table's fill, and says whether to count now.
    fn observe(&mut self, table: Table, now: Instant) -> bool {
        self.fewest_entries = self.fewest_entries.min(table.entries);
        if self.large().all(|(_, limit)| table.entries < limit) {
            self.counts.clear();
            return false;
        }

        let is_flooded = table.entries - self.fewest_entries > (table.size / 16).max(SMALL);
        is_flooded || self.next_count.is_none_or(|next| now >= next)
    }

    fn for_kernel(&self) -> ByZone {
        let mut limits = self.limits.clone();
        limits.extend(self.large().map(|(zone, _)| (zone, UNLIMITED)));
        limits.extend(self.excess().map(|(zone, _)| (zone, CLOSED)));
        limits
    }

    fn enforce(&mut self) -> Result<()> {
        match self.count_if_due() {
            Ok(is_crowded) => {
                self.write(self.for_kernel())?;
                if is_crowded { self.delete_excess() } else { Ok(()) }
            }
            // Slow limits are better than none.
            Err(error) => self.write(self.limits.clone()).and(Err(error)),
        }
    }

    /// Returns whether it has counted, in a table that is nearly full.
    fn count_if_due(&mut self) -> Result<bool> {
        let (table, begun) = (Table::read()?, Instant::now());
        if !self.observe(table, begun) {
            return Ok(false);
        }

        self.counts = Netfilter::open()?.count_by_zone()?;
        self.fewest_entries = table.entries;
        self.next_count = Some(begun + (begun.elapsed() * PAUSE_FACTOR).max(SHORTEST_PAUSE));
        Ok(table.is_nearly_full())
    }

    /// It writes unchanged limits too, since ovs-vswitchd overwrites them when it starts or the database changes.
    fn write(&mut self, limits: ByZone) -> Result<()> {
        let kernel = ZoneLimits::open()?;
        kernel.delete(self.written.keys().copied().filter(|zone| !limits.contains_key(zone)))?;
        kernel.set(limits.clone())?;

        for (zone, limit) in self.large() {
            if limits.get(&zone) == Some(&CLOSED) && self.written.get(&zone) != Some(&CLOSED) {
                tracing::warn!(zone, limit, "a conntrack zone is full, so its new connections are dropped");
            }
        }
        self.written = limits;
        Ok(())
    }

    /// A flood gets beyond its limit before it is counted, and must not keep those entries from others.
    fn delete_excess(&self) -> Result<()> {
        let mut excess: ByZone = self.excess().filter(|(_, excess)| *excess > 0).collect();
        if excess.is_empty() {
            return Ok(());
        }

        let deleted = Netfilter::open()?.delete_flows(|flow| {
            excess.get_mut(&flow.zone).filter(|left| **left > 0).map(|left| *left -= 1).is_some()
        })?;
        tracing::warn!(
            deleted,
            "the conntrack table is nearly full, so zones lost their entries beyond their limits"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: u32 = 131_072;

    fn counted(limits: &[(u16, u32)], counts: &[(u16, u32)], next_count: Instant) -> Zones {
        Zones {
            limits: limits.iter().copied().collect(),
            counts: counts.iter().copied().collect(),
            fewest_entries: counts.iter().map(|(_, count)| count).sum(),
            next_count: Some(next_count),
            written: ByZone::new(),
        }
    }

    #[test]
    fn the_kernel_gets_small_limits_and_closes_only_full_zones() {
        let limits = [(1, 20), (2, SMALL), (3, 8000), (4, 8000), (5, 8000), (6, 8000), (7, 0)];
        let counts = [(0, 50_000), (1, 25), (3, 7999), (4, 8000), (5, 9000), (7, 9000)];
        let zones = counted(&limits, &counts, Instant::now());

        let expected =
            [(1, 20), (2, SMALL), (3, UNLIMITED), (4, CLOSED), (5, CLOSED), (6, UNLIMITED), (7, 0)];
        assert_eq!(zones.for_kernel(), expected.into());
        assert_eq!(Vec::from_iter(zones.excess()), [(4, 0), (5, 1000)]);
    }

    #[test]
    fn a_flood_is_counted_before_the_pause_ends() {
        let (now, later) = (Instant::now(), Instant::now() + SHORTEST_PAUSE);
        let mut zones = counted(&[(3, 8000)], &[(0, 50_000)], later);
        let mut is_due = |entries, at| zones.observe(Table { entries, size: SIZE }, at);

        assert!(!is_due(55_000, now));
        assert!(is_due(55_000, later));
        assert!(!is_due(20_000, now));
        assert!(is_due(30_000, now));
    }

    #[test]
    fn a_zone_opens_without_a_count_once_the_table_has_fewer_entries_than_its_limit() {
        let now = Instant::now();
        let mut zones = counted(&[(3, 8000)], &[(3, 9000)], now);

        assert!(!zones.observe(Table { entries: 7999, size: SIZE }, now));
        assert_eq!(zones.for_kernel(), [(3, UNLIMITED)].into());
    }

    #[test]
    fn a_changed_limit_closes_a_zone_only_after_a_new_count() {
        let now = Instant::now();
        let mut zones = counted(&[(3, 8000)], &[(3, 5000)], now + SHORTEST_PAUSE);

        zones.follow([(3, 4000)].into());
        assert!(zones.observe(Table { entries: 5000, size: SIZE }, now));
    }
}
