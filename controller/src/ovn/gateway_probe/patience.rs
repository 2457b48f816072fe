//! Tells a slow network or controller from a failed node.
//!
//! A failed node goes from prompt replies to none. Under overload, replies and the controller's own timers are late
//! before any probe times out, and then a node gets more time.
//!
//! Overload is not taken for a failure. For ten probes after the controller has stalled, or after the node or the join
//! subnet's router took 450 ms to reply, a node is taken out only by ten misses. Probes during which the controller
//! stalled are no misses at all. Two replies bring a node back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout};

/// A reply or a timer that takes this long is slow. It is half of a probe's timeout.
pub(super) const SLOW: Duration = Duration::from_millis(450);
/// Consecutive failures after which a node is unreachable, if something was slow during or just before them.
pub(super) const PATIENT_MISSES: u32 = 10;
/// For how many further rounds a delay counts.
const MEMORY: u32 = PATIENT_MISSES;
/// How often the controller checks that it is running.
const PULSE: Duration = Duration::from_millis(100);

/// What was slow in one round.
#[derive(Debug, Default)]
pub(super) struct Delays {
    /// The controller did not run for a while, so a missing reply says nothing.
    pub(super) stalled: bool,
    /// The join subnet's router, and so the local OVS, replied slowly.
    pub(super) router: bool,
    /// The nodes that replied slowly.
    pub(super) nodes: BTreeSet<Arc<str>>,
}

/// The rounds for which earlier delays still count.
#[derive(Debug, Default)]
pub(super) struct Patience {
    stalled: bool,
    local: u32,
    nodes: BTreeMap<Arc<str>, u32>,
}

impl Patience {
    /// Starts a round.
    pub(super) fn note(&mut self, delays: Delays) {
        self.stalled = delays.stalled;
        self.local = if delays.stalled || delays.router { MEMORY } else { self.local.saturating_sub(1) };

        self.nodes.retain(|_, rounds| {
            *rounds -= 1;
            *rounds > 0
        });
        self.nodes.extend(delays.nodes.into_iter().map(|node| (node, MEMORY)));
    }

    pub(super) fn ignores_misses(&self) -> bool {
        self.stalled
    }

    pub(super) fn covers(&self, node: &str) -> bool {
        self.local > 0 || self.nodes.contains_key(node)
    }
}

/// Runs `work`, and also returns whether the controller stalled meanwhile.
pub(super) async fn watch_for_stalls<T>(work: impl Future<Output = T>) -> (T, bool) {
    let mut stalled = false;
    let mut last = Instant::now();
    let mut work = std::pin::pin!(work);
    loop {
        let outcome = timeout(PULSE, &mut work).await;
        stalled |= last.elapsed() >= PULSE + SLOW;
        last = Instant::now();
        if let Ok(result) = outcome {
            return (result, stalled);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stall_is_noticed_and_mere_waiting_is_not() {
        let second = Duration::from_secs(1);
        assert!(!watch_for_stalls(sleep(second)).await.1);
        assert!(watch_for_stalls(tokio::time::advance(second)).await.1);

        let recovering = async {
            tokio::time::advance(second).await;
            sleep(second).await;
        };
        assert!(watch_for_stalls(recovering).await.1);
    }
}
