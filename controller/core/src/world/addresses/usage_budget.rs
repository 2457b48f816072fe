//! The API server sends each change of a Subnet to every node, so small changes of usage share one budget and take turns.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::projected::Usage;

/// What the API server may send for them, to all nodes together.
const BYTES_PER_MS: u64 = 150;
/// An unused budget is kept for this long.
const SAVED_MS: u64 = 10_000;
/// A Subnet without its lists of addresses.
const OBJECT_BYTES: usize = 4000;
/// No change waits longer, whatever it costs.
const LONGEST_WAIT_MS: u64 = 600_000;

/// Whether a change must not wait: it moves the free addresses by a tenth, or concerns more than the status.
pub(super) fn is_urgent(published: &Usage, current: &Usage) -> bool {
    let is_large = |before: u128, after: u128| before.abs_diff(after) > before.min(after) / 10;

    is_large(published.v4_available, current.v4_available)
        || is_large(published.v6_available, current.v6_available)
        || published.contested_vips != current.contested_vips
        || published.contested_gateways != current.contested_gateways
}

struct Waiting {
    since_ms: u64,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Budget {
    waiting: BTreeMap<Arc<str>, Waiting>,
    /// The time at which the budget covers all updates so far.
    paid_at_ms: u64,
}

impl Budget {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn waits(&self, subnet: &str) -> bool {
        self.waiting.contains_key(subnet)
    }

    /// A subnet that is already waiting keeps its place.
    pub(super) fn queue(&mut self, subnet: Arc<str>, usage: &Usage, now_ms: u64) {
        let ranges = [
            &usage.v4_available_range,
            &usage.v4_using_range,
            &usage.v6_available_range,
            &usage.v6_using_range,
        ];
        let bytes = OBJECT_BYTES + ranges.into_iter().map(String::len).sum::<usize>();

        self.waiting.entry(subnet).or_insert(Waiting { since_ms: now_ms, bytes }).bytes = bytes;
    }

    pub(super) fn leave(&mut self, subnet: &str) {
        self.waiting.remove(subnet);
    }

    /// Removes the subnets whose turn has come, those that have waited longest first.
    pub(super) fn take_turns(&mut self, nodes: usize, now_ms: u64) -> Vec<Arc<str>> {
        let mut queue = Vec::from_iter(&self.waiting);
        queue.sort_by_key(|(_, waiting)| waiting.since_ms);
        self.paid_at_ms = self.paid_at_ms.max(now_ms.saturating_sub(SAVED_MS));

        let mut turns = Vec::new();
        for (subnet, waiting) in queue {
            if self.paid_at_ms <= now_ms {
                self.paid_at_ms += (nodes * waiting.bytes) as u64 / BYTES_PER_MS;
            } else if now_ms - waiting.since_ms < LONGEST_WAIT_MS {
                break;
            }
            turns.push(subnet.clone());
        }

        turns.iter().for_each(|subnet| self.leave(subnet));
        turns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How often each subnet is written in an hour in which all change every second.
    fn writes(subnets: usize, nodes: usize) -> Vec<usize> {
        let mut budget = Budget::default();
        let mut writes = vec![0; subnets];

        for now_ms in (0..3600).map(|second| second * 1000) {
            for subnet in 0..subnets {
                budget.queue(subnet.to_string().into(), &Usage::default(), now_ms);
            }
            for subnet in budget.take_turns(nodes, now_ms) {
                writes[subnet.parse::<usize>().unwrap()] += 1;
            }
        }
        writes
    }

    #[test]
    fn a_small_cluster_never_waits() {
        assert_eq!(writes(5, 3)[1..], [3599; 4]);
    }

    #[test]
    fn the_subnets_of_a_large_cluster_share_the_budget() {
        let writes = writes(10, 1000);

        assert!(writes.iter().all(|count| (13..=14).contains(count)), "{writes:?}");
    }

    #[test]
    fn no_subnet_waits_longer_than_ten_minutes() {
        assert!(writes(100, 1000).iter().all(|count| *count >= 5));
    }

    #[rstest::rstest]
    #[case(60_000, 59_000, false)]
    #[case(1000, 900, true)]
    #[case(1, 0, true)]
    #[case(0, 1, true)]
    #[case(0, 0, false)]
    fn a_subnet_that_runs_out_does_not_wait(#[case] before: u128, #[case] after: u128, #[case] urgent: bool) {
        let usage = |v4_available| Usage { v4_available, ..Usage::default() };

        assert_eq!(is_urgent(&usage(before), &usage(after)), urgent);
    }
}
