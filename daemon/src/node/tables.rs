//! The loop that keeps a feature's nftables tables: when it writes them, and how it reports a failure.

use std::time::Duration;

use tokio::time::sleep;

use super::context::NodeContext;
use super::pause;
use crate::base::log_dedup::LogDedup;
use crate::host::nft::{KeptTable, Table, Wanted};
use crate::kube::Subscriptions;

/// How a feature's tables are kept.
pub(super) struct Upkeep {
    /// How often a table is restored if it differs, and a failure is retried.
    pub(super) check: Duration,
    /// Changes gather for this long.
    pub(super) gather: Duration,
    /// A table that protects tunnels is kept even while repairs are [paused](pause).
    pub(super) obeys_pause: bool,
    pub(super) report: Report,
    /// The start of a failure's message.
    pub(super) failure: &'static str,
}

/// Where a failure goes.
pub(super) enum Report {
    /// A Node event with this reason, after every failed pass.
    Event(&'static str),
    /// The same, but only when the error changes.
    NewEvent(&'static str),
    /// The log, when the error changes.
    NewLine,
}

/// Paces the passes of a feature that does more than [`keep`] one table.
pub(super) struct Driver<'a> {
    context: &'a NodeContext,
    upkeep: Upkeep,
    changes: Subscriptions,
    lines: LogDedup,
}

impl<'a> Driver<'a> {
    /// Returns when the first pass is due.
    pub(super) async fn start(context: &'a NodeContext, upkeep: Upkeep, changes: Subscriptions) -> Self {
        let mut driver = Self { context, upkeep, changes, lines: LogDedup::default() };
        driver.begin_pass().await;
        driver
    }

    /// Takes a pass's outcome, which says whether a table needs checks, and waits until the next pass is due.
    /// Returns whether that is a check, as opposed to a change.
    pub(super) async fn next(&mut self, outcome: anyhow::Result<bool>) -> bool {
        let needs_checks = !matches!(outcome, Ok(false));
        self.report(outcome.err().map(|error| format!("{error:#}")));

        let is_check = tokio::select! {
            true = self.changes.changed() => false,
            () = sleep(self.upkeep.check), if needs_checks => true,
            // The process is exiting.
            else => std::future::pending().await,
        };
        if !is_check {
            sleep(self.upkeep.gather).await;
        }
        self.begin_pass().await;
        is_check
    }

    async fn begin_pass(&mut self) {
        if self.upkeep.obeys_pause {
            pause::wait().await;
        }
        self.changes.mark_unchanged();
    }

    fn report(&self, error: Option<String>) {
        let is_new = !self.lines.news("table", error.clone()).is_empty();
        let (Some(error), failure) = (error, self.upkeep.failure) else { return };

        match self.upkeep.report {
            Report::NewEvent(_) | Report::NewLine if !is_new => {}
            Report::Event(reason) | Report::NewEvent(reason) => {
                self.context.warn(reason, format!("{failure}: {error}"))
            }
            Report::NewLine => tracing::warn!(error, "{failure}; retrying"),
        }
    }
}

/// Keeps one table as `wanted` says, forever.
pub(super) async fn keep(
    context: &NodeContext,
    table: Table,
    upkeep: Upkeep,
    changes: Subscriptions,
    wanted: impl Fn() -> Wanted,
) {
    let mut table = KeptTable::new(table);
    let mut driver = Driver::start(context, upkeep, changes).await;
    loop {
        driver.next(table.keep(wanted()).await).await;
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;
    use tokio::time::{Instant, timeout};

    use super::*;
    use crate::host::hostnet::HostNet;
    use crate::ovs::Ovs;

    const CHECK: Duration = Duration::from_secs(10);
    const GATHER: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    #[ignore = "needs root"]
    async fn a_table_is_checked_until_it_is_gone_and_then_only_a_change_wakes_the_loop() {
        let (ovs, host) = (Ovs::connect(Vec::new()), HostNet::own().await.unwrap());
        let context = NodeContext::alone("n1".into(), ovs, host, watch::channel(Default::default()).1);
        let upkeep = Upkeep {
            check: CHECK,
            gather: GATHER,
            obeys_pause: false,
            report: Report::NewLine,
            failure: "failed",
        };
        let input = watch::Sender::new(());
        let mut driver =
            Driver::start(&context, upkeep, Subscriptions::default().and(input.subscribe())).await;

        for outcome in [Ok(true), Err(anyhow::anyhow!("nft hangs"))] {
            let begun = Instant::now();
            assert!(driver.next(outcome).await);
            assert_eq!(begun.elapsed().as_secs(), CHECK.as_secs());
        }

        input.send_replace(());
        let begun = Instant::now();
        assert!(!driver.next(Ok(false)).await);
        assert_eq!(begun.elapsed().as_secs(), GATHER.as_secs());
        assert!(timeout(CHECK * 3, driver.next(Ok(false))).await.is_err());
    }
}
