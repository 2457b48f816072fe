//! Takes over from a replica whose BFD session has ended, without the controller.
//!
//! The VPC's router learns the MAC of each replica's address from the replica's announcements. To take over, a replica
//! announces the failed one's addresses as its own, and answers ARP and neighbor discovery for them. It never adds them to
//! an interface, so its session can come up again.
//!
//! The oldest remaining replica takes over, and gives the addresses back when the peer returns. The Vpc's `bfdPort` is
//! not used: stock OVN can watch a next hop only from a router port that sends all its traffic through one node.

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

/// What this replica has found out about the others.
#[derive(Clone, Default, PartialEq)]
pub(crate) struct Verdict {
    /// The addresses of other replicas that this one has taken over.
    taken: BTreeSet<IpAddr>,
    /// The first addresses of those that have neither answered nor failed yet.
    unknown: BTreeSet<IpAddr>,
}

/// The state of another replica.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum PeerState {
    /// It has failed, and this replica answers for it.
    TakenOver,
    /// It may have failed before this process started.
    Unknown,
    /// It works, or is not this replica's to take over.
    LeftAlone,
}

#[derive(Default)]
pub(crate) struct Bfd {
    member: watch::Sender<Option<Member>>,
    /// The peers whose sessions are up.
    up: watch::Sender<BTreeSet<IpAddr>>,
    /// `None` until the peers are watched. It is also sent when a peer returns.
    verdict: watch::Sender<Option<Verdict>>,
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

    pub(crate) fn verdicts(&self) -> watch::Receiver<Option<Verdict>> {
        self.verdict.subscribe()
    }

    /// The state of the replica with this first address.
    pub(crate) fn state_of(&self, address: IpAddr) -> PeerState {
        match &*self.verdict.borrow() {
            Some(verdict) if verdict.taken.contains(&address) => PeerState::TakenOver,
            Some(verdict) if verdict.unknown.contains(&address) => PeerState::Unknown,
            None if self.member.borrow().is_some() => PeerState::Unknown,
            _ => PeerState::LeftAlone,
        }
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
                Some(member) => match self.watch_peers(member).await {
                    Ok(()) => drop(self.verdict.send_replace(None)),
                    Err(error) => {
                        tracing::warn!("failed to watch the other replicas: {error:#}");
                        sleep(RETRY).await;
                        // Without a way to hear the active replica, this one must not keep the EIPs.
                        self.verdict.send_replace(Some(Verdict::default()));
                    }
                },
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
            let verdict = Some(Verdict { taken: taken.clone(), unknown: peers.unknown(now) });
            let earlier = self.verdict.borrow().clone();
            let has_changed = verdict != earlier;
            if taken != earlier.unwrap_or_default().taken {
                tracing::info!("answering for the failed replicas {taken:?}");
            }
            if has_changed || has_new_sessions {
                self.verdict.send_replace(verdict);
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
