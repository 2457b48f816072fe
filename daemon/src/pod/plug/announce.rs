//! Deferred gratuitous ARP and neighbour advertisements for new pods.
//!
//! OVS floods an announcement to every port of the subnet and caches that flow for ten seconds. Each ADD makes
//! ovs-vswitchd revalidate these flows, which took most of an ADD's CPU time on a node with 110 pods. Delaying is
//! harmless: only neighbours that cached the IP's previous owner need the announcement.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::Plugger;
use super::container::Announcement;

/// How long no CNI call must have run before announcing.
const QUIET_PERIOD: Duration = Duration::from_millis(50);
/// The maximum delay.
const LATEST: Duration = Duration::from_secs(3);

impl Plugger {
    /// Sends an announcement at the next pause in CNI calls, within three seconds.
    pub(super) fn announce(&self, announcement: Announcement) {
        let running = self.running.clone();
        tokio::spawn(async move {
            let latest = Instant::now() + LATEST;
            let mut quiet = 0;
            while quiet < 2 && Instant::now() < latest {
                tokio::time::sleep(QUIET_PERIOD / 2).await;
                quiet = if running.load(Ordering::Relaxed) == 0 { quiet + 1 } else { 0 };
            }
            announcement.send();
        });
    }
}
