//! Drift detection: notices external changes to state that the daemon manages.
//!
//! | State | Detected through |
//! |---|---|
//! | links, addresses, routes, rules | rtnetlink ([`Monitor`](super::netlink::Monitor)) |
//! | `iptables-nft` chains and rules | nfnetlink ([`Hints`](super::netlink::Hints)) |
//! | `iptables-legacy` tables | a hash without counters every [`POLL_INTERVAL`]; only the size above 1 MiB |
//! | ipsets | a netlink dump every [`POLL_INTERVAL`] |
//! | link sysctls | rtnetlink netconf notifications |
//! | qdiscs, including those in pods | rtnetlink notifications from peer namespaces |
//! | OVS rows and pod ports | the OVS database (`pod::plug::replug`, `pod::portloop`) |
//! | `ovnext0` | the OVS database and rtnetlink (`node::external_port`) |
//! | the CNI socket and configuration | inotify (`api::file_guard`) |
//!
//! Each [`Change`] wakes the reconcile loops, which write only what differs. They also run once a minute regardless.

use std::time::Duration;

use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use crate::host::firewall::{Backend, Fingerprint, Probe};
use crate::host::hostnet::HostNet;
use crate::host::netlink::Change;

/// Polling interval for ipsets and legacy tables. One poll takes well under a millisecond.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Polling interval for a legacy table that another program changes constantly.
const BUSY_POLL_INTERVAL: Duration = Duration::from_secs(30);
/// Consecutive changed polls before backing off. Manual edits come in runs, and each repair counts as a change too.
const IN_A_ROW: u32 = 10;
/// Pause after a failure.
const RETRY: Duration = Duration::from_secs(10);

/// Forwards kernel notifications to `changes`, resubscribing if a socket fails.
pub async fn listen(host: HostNet, changes: broadcast::Sender<Change>) {
    loop {
        match host.hints().await {
            Ok(mut hints) => {
                let error = loop {
                    match hints.next().await {
                        // There are no receivers during shutdown.
                        Ok(change) => drop(changes.send(change)),
                        Err(error) => break error,
                    }
                };
                tracing::warn!(%error, "kernel notification socket failed; resubscribing");
                for missed in
                    [Change::Filter, Change::Traffic, Change::Setting(crate::host::netlink::ALL_LINKS)]
                {
                    let _ = changes.send(missed);
                }
            }
            Err(error) => tracing::warn!(%error, "failed to subscribe to kernel notifications; retrying"),
        }
        tokio::time::sleep(RETRY).await;
    }
}

/// Polls the state for which the kernel sends no notifications, until cancelled.
pub(crate) async fn look(
    host: HostNet,
    backend: Backend,
    changes: broadcast::Sender<Change>,
    cancel: CancellationToken,
) {
    let looking = async {
        loop {
            let opened = host.namespace.run_async(move || Probe::open(backend == Backend::Legacy)).await;
            let error = match opened.and_then(|probe| probe) {
                Ok(mut probe) => poll_forever(&mut probe, &changes).await,
                Err(error) => error,
            };
            tracing::warn!(%error, "failed to poll ipsets and iptables; external changes will be detected late");
            tokio::time::sleep(RETRY).await;
        }
    };
    tokio::select! {
        () = cancel.cancelled() => {}
        () = looking => {}
    }
}

async fn poll_forever(probe: &mut Probe, changes: &broadcast::Sender<Change>) -> std::io::Error {
    let mut sets: Option<Fingerprint> = None;
    let mut tables = Pace::default();
    loop {
        match probe.sets() {
            Ok(now) => {
                if sets.as_ref().is_some_and(|before| *before != now) {
                    let _ = changes.send(Change::Sets);
                }
                sets = Some(now);
            }
            Err(error) => return error,
        }
        if tables.is_due() {
            match probe.tables() {
                Ok(now) => {
                    if tables.differs(now) {
                        let _ = changes.send(Change::Filter);
                    }
                }
                Err(error) => return error,
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Backs off polling while a table keeps changing.
#[derive(Debug, Default)]
struct Pace {
    before: Option<Vec<u64>>,
    /// Polls still to skip, and the length of the last pause in polls.
    left: u32,
    pause: u32,
    /// Consecutive polls that found a change.
    row: u32,
}

impl Pace {
    fn is_due(&mut self) -> bool {
        let due = self.left == 0;
        self.left = self.left.saturating_sub(1);
        due
    }

    fn differs(&mut self, now: Vec<u64>) -> bool {
        let differs = self.before.as_ref().is_some_and(|before| *before != now);
        self.before = Some(now);
        let most = u32::try_from(BUSY_POLL_INTERVAL.as_secs() / POLL_INTERVAL.as_secs()).unwrap_or(1);
        self.row = if differs { self.row.saturating_add(1) } else { 0 };
        // The first changes after a quiet period cause no backoff.
        self.pause = if self.row > IN_A_ROW { (self.pause * 2 + 1).min(most) } else { 0 };
        self.left = self.pause - u32::from(self.pause > 0);
        differs
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polling_backs_off_while_a_table_keeps_changing() {
        let mut pace = Pace::default();
        let mut looks = 0;
        for second in 0..1000u32 {
            if pace.is_due() {
                looks += 1;
                pace.differs(vec![u64::from(second)]);
            }
        }
        assert!((60..90).contains(&looks), "{looks}");
        // After a quiet period, the next poll sees the next change.
        for _ in 0..40 {
            if pace.is_due() {
                pace.differs(vec![]);
            }
        }
        for change in 0..IN_A_ROW {
            assert!(pace.is_due(), "{change}");
            assert!(pace.differs(vec![change.into()]));
        }
    }
}
