//! Records connections that stay open. OVN samples only a connection's first packet, but a new policy judges all of them.

use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::watch;

use super::ports::Ports;
use super::ring::{Loss, Ring};
use super::{Sources, lock, now};
use crate::ovs::conntrack::open_connections;

/// The pauses double from the first to the second, which is less than the time that `weir flows` shows by default.
const FIRST_PAUSE: Duration = Duration::from_secs(4);
const LONGEST_PAUSE: Duration = Duration::from_secs(240);

pub(super) async fn record(ring: &Mutex<Ring>, sources: &Sources, ports: watch::Receiver<Ports>) {
    let mut pause = FIRST_PAUSE;
    loop {
        tokio::time::sleep(pause).await;
        pause = LONGEST_PAUSE.min(pause * 2);
        let listed =
            open_connections(&sources.plugger.ovs, &sources.folder, |port| ports.borrow().has(port)).await;
        let mut ring = lock(ring);
        match listed {
            Ok(connections) => {
                let ports = ports.borrow();
                let allowed = connections.iter().filter(|connection| !connection.blocked);
                allowed.filter_map(|it| ports.open_connection(it)).for_each(|it| ring.add_many(it, 0, now()));
            }
            Err(error) => {
                tracing::warn!("failed to list the open connections: {error:#}");
                ring.lose(Loss::Unreadable, 1, now());
            }
        }
    }
}
