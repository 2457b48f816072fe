//! Takes over from a replica whose BFD session has ended, without the controller.
//!
//! The VPC's router learns the MAC of each replica's address from the replica's announcements. To take over, a replica
//! announces the failed one's addresses as its own, and answers ARP and neighbor discovery for them. It never adds them to
//! an interface, so its session can come up again.

mod daemon;
mod neighbors;
mod peers;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use anyhow::Result;
use crds::gateway::Config;
use crds::gateway::bfd::Group;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep};

use self::neighbors::Neighbors;
use self::peers::Peers;
use crate::interfaces::Interfaces;

/// How often the sessions are read.
const TICK: Duration = Duration::from_millis(50);
/// How often addresses are announced, which also corrects a router that has missed a change.
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY: Duration = Duration::from_secs(3);

/// A device's index and MAC.
type Device = (u32, [u8; 6]);

/// This pod in its group.
#[derive(Clone, PartialEq)]
struct Member {
    group: Group,
    addresses: Vec<IpAddr>,
    internal: Device,
    /// The external network's router. A replica that no longer reaches it is the one that is cut off.
    witness: Option<(Device, IpAddr)>,
}

impl Member {
    /// The ends of this pod's sessions. A pod that is not in the group has none.
    fn sessions(&self) -> BTreeSet<(IpAddr, IpAddr)> {
        let ends = self.group.replicas.iter().filter_map(|replica| replica.addresses.first().copied());
        let (own, peers): (Vec<_>, Vec<_>) = ends.partition(|address| self.addresses.contains(address));
        own.iter().flat_map(|own| peers.iter().map(|peer| (*own, *peer))).collect()
    }
}

#[derive(Default)]
pub(crate) struct Bfd {
    member: watch::Sender<Option<Member>>,
    /// The peers whose sessions are up.
    up: watch::Sender<BTreeSet<IpAddr>>,
    /// The addresses of other replicas that this one has taken over. It is also sent when a peer returns.
    taken: watch::Sender<BTreeSet<IpAddr>>,
}

impl Bfd {
    pub(crate) fn configure(&self, group: Option<&Group>, config: &Config, interfaces: &Interfaces) {
        let external = interfaces.external.mac.map(|mac| (interfaces.external.index, mac.0));
        let member = group.zip(interfaces.internal.mac).map(|(group, mac)| Member {
            group: group.clone(),
            addresses: interfaces.internal_addresses.iter().map(|net| net.addr()).collect(),
            internal: (interfaces.internal.index, mac.0),
            witness: external.zip(config.external_gateways.first().copied()),
        });
        self.member.send_if_modified(|old| std::mem::replace(old, member.clone()) != member);
    }

    pub(crate) fn taken(&self) -> watch::Receiver<BTreeSet<IpAddr>> {
        self.taken.subscribe()
    }

    /// Never returns. Failures are logged, and the gateway works on without BFD.
    pub(crate) async fn run(&self) {
        tokio::join!(daemon::supervise(self), self.supervise());
    }

    async fn supervise(&self) {
        let mut members = self.member.subscribe();
        loop {
            let member = members.borrow_and_update().clone();
            match member {
                None => drop(members.changed().await),
                Some(member) => {
                    if let Err(error) = self.watch_peers(member).await {
                        tracing::warn!("failed to watch the other replicas: {error:#}");
                        sleep(RETRY).await;
                    }
                    self.taken.send_replace(BTreeSet::new());
                }
            }
        }
    }

    /// Returns when the pod leaves the group, or an interface is replaced.
    async fn watch_peers(&self, mut member: Member) -> Result<()> {
        let neighbors = Neighbors::open(&member)?;
        let mut peers = Peers::default();
        let mut up = self.up.subscribe();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut next_announcement = Instant::now();
        loop {
            ticks.tick().await;
            match &*self.member.borrow() {
                Some(new) if (new.internal, new.witness) != (member.internal, member.witness) => {
                    return Ok(());
                }
                Some(new) if *new != member => member = new.clone(),
                Some(_) => {}
                None => return Ok(()),
            }
            let now = Instant::now();
            let has_new_sessions = up.has_changed()?;
            peers.update(&member, &up.borrow_and_update(), now);
            neighbors.heard().into_iter().for_each(|mac| peers.hear(mac, now));
            if neighbors.witness_answered() {
                peers.hear_witness(now);
            }
            let taken = peers.to_take(&member, now);
            let has_changed = taken != *self.taken.borrow();
            if has_changed {
                tracing::info!("answering for the failed replicas {taken:?}");
            }
            if has_changed || has_new_sessions {
                self.taken.send_replace(taken.clone());
                next_announcement = now;
            }
            let is_due = now >= next_announcement;
            if is_due {
                member.addresses.iter().chain(&taken).for_each(|address| neighbors.announce(*address));
                next_announcement = now + ANNOUNCEMENT_INTERVAL;
            }
            if is_due || peers.is_confirming(now) {
                peers.without_session().for_each(|address| neighbors.ask(address));
                if peers.needs_witness() {
                    neighbors.ask_witness();
                }
            }
            neighbors.answer(&taken);
        }
    }
}
