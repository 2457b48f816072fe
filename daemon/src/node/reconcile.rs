//! Scheduling shared by the node's reconcile loops.
//!
//! Every pass checks everything, so an event only has to say that something changed. Events that arrive during a
//! pass trigger another.

use std::time::Duration;

use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use crate::host::netlink::{Change, waiting};
use crate::kube::Subscriptions;
use crate::ovs::{Ovs, View};

/// The resync interval and retry backoff of a loop.
#[derive(Debug)]
pub(crate) struct Pace {
    verify: Duration,
    first: Duration,
    last: Duration,
    retry: Duration,
}

impl Pace {
    /// Resyncs every `verify`, and retries a failed pass after a delay that doubles from `first` to `last`.
    pub(crate) fn new(verify: Duration, first: Duration, last: Duration) -> Self {
        Self { verify, first, last, retry: first }
    }

    /// The delay after a pass that succeeded (`ok`) or failed.
    pub(crate) fn after(&mut self, ok: bool) -> Duration {
        if ok {
            self.retry = self.first;
            return self.verify;
        }
        let next = (self.retry * 2).min(self.last);
        std::mem::replace(&mut self.retry, next)
    }
}

/// Decides when a loop runs its next pass.
pub(crate) struct Scheduler {
    /// Kinds that it follows.
    pub(crate) objects: Subscriptions,
    views: watch::Receiver<View>,
    changes: broadcast::Receiver<Change>,
    pace: Pace,
    cancel: CancellationToken,
}

impl Scheduler {
    /// A scheduler triggered by `objects`, `ovs` and kernel `changes`, until `cancel`.
    pub(crate) fn new(
        objects: Subscriptions,
        ovs: &Ovs,
        changes: broadcast::Receiver<Change>,
        pace: Pace,
        cancel: CancellationToken,
    ) -> Self {
        Self { objects, views: ovs.subscribe(), changes, pace, cancel }
    }

    /// Runs a pass that covers all pending events. Returns whether it succeeded, or `None` if it was cancelled.
    pub(crate) async fn pass(&mut self, pass: impl Future<Output = bool>) -> Option<bool> {
        self.cancel.run_until_cancelled(super::pause::wait()).await?;
        self.objects.mark_unchanged();
        waiting(&mut self.changes).for_each(drop);
        self.cancel.run_until_cancelled(pass).await
    }

    /// The current OVS view.
    pub(crate) fn view(&self) -> View {
        self.views.borrow().clone()
    }

    /// Waits for the next trigger: an object change, a view that `has_changed`, a host change that `concerns` the loop,
    /// `other`, or the timer. Returns `false` on shutdown.
    pub(crate) async fn wait(
        &mut self,
        ok: bool,
        has_changed: impl Fn(&View) -> bool,
        concerns: impl Fn(&Change) -> bool,
        other: impl Future<Output = ()>,
    ) -> bool {
        // The database may have changed during the pass.
        if has_changed(&self.views.borrow_and_update()) {
            return true;
        }
        let pause = tokio::time::sleep(self.pace.after(ok));
        tokio::pin!(pause, other);
        loop {
            tokio::select! {
                () = self.cancel.cancelled() => return false,
                () = &mut pause => return true,
                () = &mut other => return true,
                watched = self.objects.changed() => return watched,
                changed = self.views.changed() => {
                    if changed.is_err() { return false }
                    if has_changed(&self.views.borrow_and_update()) { return true }
                }
                change = self.changes.recv() => match change {
                    Ok(change) if concerns(&change) => return true,
                    Ok(_) => {}
                    Err(broadcast::error::RecvError::Lagged(_)) => return true,
                    Err(broadcast::error::RecvError::Closed) => return false,
                },
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::kube::{Cluster, VlanView};

    #[test]
    fn failures_back_off_and_success_resets_the_delay() {
        let seconds = Duration::from_secs;
        let mut pace = Pace::new(seconds(60), seconds(1), seconds(5));
        let pauses = [false, false, false, false, true, false].map(|ok| pace.after(ok).as_secs());
        assert_eq!(pauses, [1, 2, 4, 5, 60, 1]);
    }

    /// As many as an IPVS proxy makes at once, more than the channel holds.
    #[tokio::test]
    async fn a_burst_of_events_causes_one_pass() {
        let ovs = Ovs::connect(Vec::new());
        let (feed, changes) = broadcast::channel(512);
        let pace = Pace::new(Duration::from_secs(3600), Duration::from_secs(3600), Duration::from_secs(3600));
        let cancel = CancellationToken::new();
        let mut scheduler = Scheduler::new(Subscriptions::default(), &ovs, changes, pace, cancel.clone());
        let mut passes = 0;
        for burst in [100, 1000] {
            for _ in 0..burst {
                feed.send(Change::Rule).unwrap();
            }
            assert!(scheduler.wait(true, |_| false, |_| true, std::future::pending()).await);
            assert_eq!(scheduler.pass(async { true }).await, Some(true));
            passes += 1;
        }
        // All are drained; an event during a pass triggers another.
        let quiet = scheduler.wait(true, |_| false, |_| true, std::future::ready(()));
        assert!(quiet.await && passes == 2);
        assert_eq!(scheduler.changes.len(), 0);
        scheduler.pass(async { feed.send(Change::Rule).is_ok() }).await;
        assert!(scheduler.wait(true, |_| false, |_| true, std::future::pending()).await);
        cancel.cancel();
    }

    #[tokio::test]
    async fn any_kind_of_object_ends_the_wait() {
        let cluster = Arc::new(Cluster::default());
        let mut objects =
            Subscriptions::default().and(cluster.subnets.subscribe()).and(cluster.vlans.subscribe());
        let vlan = |id| Some(VlanView { id, ..VlanView::default() });
        cluster.vlans.put("v".into(), vlan(1));
        assert!(objects.changed().await);
        cluster.vlans.put("v".into(), vlan(2));
        objects.mark_unchanged();
        let waiting = tokio::time::timeout(Duration::from_millis(20), objects.changed());
        assert!(waiting.await.is_err(), "it is known");
        drop(cluster);
        assert!(!objects.changed().await);
    }
}
