//! Decides which replicas have failed, and whether this one takes over.
//!
//! The end of a session is not proof: a NetworkPolicy can block BFD, and a pod keeps forwarding while its container
//! restarts. So the peer must also stay silent when it is asked for its address.
//!
//! A peer may also have failed before this process started. So a serving peer whose session has never been up is asked
//! too, and gets more time to answer.
//!
//! - A ready peer whose session has never been up has 10 s to answer. So a takeover outlasts a restart of the
//!   container, and a NAT gateway keeps its EIPs meanwhile.
//! - A replica takes over only while the external network's gateway answers it, unless that has never answered.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use host::netlink::Mac;

use super::Member;

/// The time that a peer has to answer after the end of its session.
const CONFIRMATION: Duration = Duration::from_millis(100);
/// A peer that has answered without a session counts as alive for this long.
const SILENCE: Duration = Duration::from_secs(3);
/// The time that a peer has to answer if its session has never been up. Its node may not know a new pod yet.
const FIRST_ANSWER: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Peer {
    mac: Option<Mac>,
    is_up: bool,
    was_up: bool,
    /// When its session ended or, if that has never been up, when it was first seen serving.
    down_since: Option<Instant>,
    /// When it was last heard since then.
    heard: Option<Instant>,
}

impl Peer {
    fn is_alive(&self, now: Instant) -> bool {
        self.is_up || self.heard.is_some_and(|heard| now < heard + SILENCE) || self.is_unknown(now)
    }

    /// Whether it has not been heard yet, but still has time.
    fn is_unknown(&self, now: Instant) -> bool {
        !self.was_up
            && self.heard.is_none()
            && self.down_since.is_some_and(|since| now < since + FIRST_ANSWER)
    }
}

/// The other replicas, by their first address.
#[derive(Default)]
pub(super) struct Peers {
    peers: BTreeMap<IpAddr, Peer>,
    witness_heard: Option<Instant>,
}

impl Peers {
    pub(super) fn update(&mut self, member: &Member, up: &BTreeSet<IpAddr>, now: Instant) {
        let mut earlier = std::mem::take(&mut self.peers);
        for replica in &member.group.replicas {
            let Some(address) = replica.addresses.first().filter(|ip| !member.addresses.contains(ip)) else {
                continue;
            };
            let mac = replica.mac.parse().ok();
            // With another MAC, it is a new pod.
            let known = earlier.remove(address).filter(|peer| peer.mac == mac);
            let mut peer = known.unwrap_or(Peer { mac, ..Peer::default() });
            let is_up = up.contains(address);
            if is_up != peer.is_up {
                peer = Peer { mac, is_up, was_up: true, down_since: (!is_up).then_some(now), heard: None };
            }
            // A pod that is still starting must not find its address taken.
            if !is_up && replica.serving {
                peer.down_since.get_or_insert(now);
            }
            self.peers.insert(*address, peer);
        }
    }

    pub(super) fn hear(&mut self, mac: [u8; 6], now: Instant) {
        // What arrives in the same pass may have been sent before the failure.
        let was_down = |peer: &Peer| peer.down_since.is_some_and(|since| since < now);
        for peer in self.peers.values_mut().filter(|peer| peer.mac == Some(Mac(mac)) && was_down(peer)) {
            peer.heard = Some(now);
        }
    }

    pub(super) fn hear_witness(&mut self, now: Instant) {
        self.witness_heard = Some(now);
    }

    /// The peers that should have a session, but have none.
    pub(super) fn without_session(&self) -> impl Iterator<Item = IpAddr> {
        self.peers.iter().filter(|(_, peer)| peer.down_since.is_some()).map(|(address, _)| *address)
    }

    /// The peers that have neither answered nor failed yet.
    pub(super) fn unknown(&self, now: Instant) -> BTreeSet<IpAddr> {
        self.peers.iter().filter(|(_, peer)| peer.is_unknown(now)).map(|(address, _)| *address).collect()
    }

    /// Whether a session has just ended.
    pub(super) fn is_confirming(&self, now: Instant) -> bool {
        self.peers.values().filter_map(|peer| peer.down_since).any(|since| now < since + CONFIRMATION)
    }

    pub(super) fn needs_witness(&self) -> bool {
        let mut failures = self.peers.values().filter_map(|peer| peer.down_since);
        self.witness_heard.is_none_or(|heard| failures.any(|since| heard <= since))
    }

    /// The addresses of the failed replicas, if this one is the first that can serve.
    pub(super) fn to_take(&self, member: &Member, now: Instant) -> BTreeSet<IpAddr> {
        let replicas = member.group.replicas.iter();
        let peer = |addresses: &[IpAddr]| self.peers.get(addresses.first()?);
        let is_own = |addresses: &[IpAddr]| addresses.iter().any(|ip| member.addresses.contains(ip));
        let successor = replicas.clone().filter(|replica| replica.serving).find(|replica| {
            is_own(&replica.addresses) || peer(&replica.addresses).is_some_and(|peer| peer.is_alive(now))
        });
        if !successor.is_some_and(|replica| is_own(&replica.addresses)) {
            return BTreeSet::new();
        }
        let failed =
            replicas.filter(|replica| peer(&replica.addresses).is_some_and(|it| self.has_failed(it, now)));
        failed.flat_map(|replica| replica.addresses.iter().copied()).collect()
    }

    fn has_failed(&self, peer: &Peer, now: Instant) -> bool {
        let Some(since) = peer.down_since else { return false };
        // A witness that has never answered may not exist.
        let is_connected = self.witness_heard.is_none_or(|heard| heard > since);
        is_connected && now >= since + CONFIRMATION && !peer.is_alive(now)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ip(host: u8) -> IpAddr {
        [10, 0, 0, host].into()
    }

    /// Replica `own` of three.
    fn member(own: u8) -> Member {
        let replicas = [1, 2, 3]
            .map(|host| json!({"addresses": [ip(host)], "mac": format!("02:00:00:00:00:0{host}"), "serving": true}));
        let group = serde_json::from_value(json!({"replicas": replicas})).unwrap();
        Member { group, addresses: vec![ip(own)], internal: (1, [0; 6]), witness: None }
    }

    /// Replica `own` of three, whose sessions with the others were up.
    fn replica(own: u8, start: Instant) -> (Member, Peers) {
        let member = member(own);
        let mut peers = Peers::default();
        peers.update(&member, &BTreeSet::new(), start);
        assert!(peers.to_take(&member, start + SILENCE).is_empty(), "no session has been up");
        peers.update(&member, &[1, 2, 3].map(ip).into(), start);
        (member, peers)
    }

    #[test]
    fn only_the_first_survivor_takes_over_until_the_peer_returns() {
        let start = Instant::now();
        for (own, expected) in [(2, vec![ip(1)]), (3, vec![])] {
            let (member, mut peers) = replica(own, start);
            peers.update(&member, &[2, 3].map(ip).into(), start);
            assert!(peers.to_take(&member, start).is_empty());
            assert_eq!(Vec::from_iter(peers.to_take(&member, start + CONFIRMATION)), expected);
            peers.update(&member, &[1, 2, 3].map(ip).into(), start + SILENCE);
            assert!(peers.to_take(&member, start + SILENCE).is_empty());
        }
    }

    #[test]
    fn a_peer_that_answers_without_a_session_keeps_its_traffic() {
        let start = Instant::now();
        let (member, mut peers) = replica(2, start);
        peers.update(&member, &[ip(3)].into(), start);
        peers.hear([2, 0, 0, 0, 0, 1], start + CONFIRMATION);
        assert!(peers.to_take(&member, start + SILENCE).is_empty());
        assert_eq!(peers.to_take(&member, start + 2 * SILENCE), [ip(1)].into());
    }

    #[test]
    fn a_restarted_replica_takes_over_from_a_peer_that_never_answers() {
        let start = Instant::now();
        let end = start + FIRST_ANSWER;
        for (own, other, expected) in [(2, 3, vec![ip(1)]), (3, 2, vec![])] {
            let member = member(own);
            let mut peers = Peers::default();
            peers.update(&member, &BTreeSet::new(), start);
            assert_eq!(peers.without_session().count(), 2);

            peers.hear([2, 0, 0, 0, 0, other], end - CONFIRMATION);
            assert_eq!(peers.unknown(end - CONFIRMATION), [ip(1)].into());
            assert!(peers.to_take(&member, end - CONFIRMATION).is_empty());

            assert!(peers.unknown(end).is_empty());
            assert_eq!(peers.to_take(&member, end).into_iter().collect::<Vec<_>>(), expected);
        }
    }

    #[test]
    fn a_peer_that_is_still_starting_keeps_its_address() {
        let start = Instant::now();
        let later = start + 2 * FIRST_ANSWER;
        let mut member = member(1);
        let mut peers = Peers::default();

        member.group.replicas[2].serving = false;
        peers.update(&member, &[ip(2)].into(), start);
        assert!(peers.to_take(&member, later).is_empty());

        member.group.replicas[2].serving = true;
        peers.update(&member, &[ip(2)].into(), later);
        assert!(peers.to_take(&member, later + SILENCE).is_empty());
    }

    #[test]
    fn a_replica_that_is_cut_off_takes_nothing() {
        let start = Instant::now();
        let (member, mut peers) = replica(2, start);
        peers.hear_witness(start);
        assert!(!peers.needs_witness());
        peers.update(&member, &BTreeSet::new(), start);
        assert!(peers.needs_witness());
        assert!(peers.to_take(&member, start + SILENCE).is_empty());
        peers.hear_witness(start + SILENCE);
        assert_eq!(peers.to_take(&member, start + SILENCE), [ip(1), ip(3)].into());
    }
}
