//! Detects unreachable gateway nodes long before Kubernetes marks them NotReady.
//!
//! The controller probes the join addresses of the gateway nodes of centralized subnets that list at least
//! two, of the nodes of replicated NAT and egress gateways, and of those of service links and EgressIPs. A probe is
//! a TCP connect, which needs no raw socket and counts a reset as a reply.
//!
//! Two rules prevent false positives. A node is marked unreachable only if it or another remote node has
//! replied before, since a firewall may drop all probes. A round in which nothing replies, not even the join
//! subnet's router, indicates a local fault and is ignored. Overload is the job of [`patience`].
//!
//! Standby replicas probe too. Otherwise one that takes over from a leader on the failed gateway node would
//! never have seen that node reply.

mod patience;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::mpsc;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use crate::kube::leader_election::LeaderGuard;
use crate::telemetry::metrics::{Nodes, Shared};
use controller_core::model::io::UnreachableNodes;
use controller_core::model::watched::Subnet;
use patience::{Delays, PATIENT_MISSES, Patience, SLOW};

/// The daemon's health and metrics port, which must be reachable anyway.
const PORT: u16 = 10_665;
/// Interval between probe rounds.
const ROUND: Duration = Duration::from_secs(1);
/// Timeout of a probe.
const TIMEOUT: Duration = Duration::from_millis(900);
/// Consecutive failures after which a node is unreachable.
const MISSES: u32 = 3;
/// The same for a node that carries service links or EgressIPs.
const LINK_MISSES: u32 = 2;
/// Consecutive successes after which it is reachable again.
const HITS: u32 = 2;

/// The addresses to probe.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Targets {
    /// Addresses in the join subnet, by node.
    nodes: BTreeMap<Arc<str>, Vec<IpAddr>>,
    /// Addresses of the join subnet's router, which the local OVS answers for.
    router: Vec<IpAddr>,
}

fn addresses(text: &str) -> Vec<IpAddr> {
    text.split(',').filter_map(|ip| ip.trim().parse().ok()).collect()
}

/// Selects the gateway nodes that have a failover alternative, in addition to `probed`.
fn targets<'a>(
    subnets: impl Iterator<Item = &'a Arc<Subnet>>,
    mut probed: Vec<Arc<str>>,
    nodes: &Nodes,
    join: &str,
) -> Targets {
    let mut targets = Targets::default();
    for subnet in subnets {
        if &*subnet.meta.name == join {
            targets.router = addresses(&subnet.spec.gateway);
        }
        if subnet.spec.gateway_type != "centralized" {
            continue;
        }
        let listed = controller_core::compile::gateway_nodes(&subnet.spec.gateway_node);
        if listed.len() > 1 {
            probed.extend(listed);
        }
    }
    for name in probed {
        let known = nodes.get(&name).map(|node| addresses(&node.join)).unwrap_or_default();
        if !known.is_empty() {
            targets.nodes.insert(name, known);
        }
    }
    targets
}

/// The result of one probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reply {
    /// A remote node replied.
    Remote,
    /// The local node replied, which says nothing about the network.
    Local,
    /// No reply.
    Missing,
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    answered: bool,
    misses: u32,
    hits: u32,
    unreachable: bool,
}

/// Probe history by node.
#[derive(Debug, Default)]
struct Records {
    nodes: BTreeMap<Arc<str>, Record>,
    /// A remote node has replied before, so probes work in this cluster.
    works: bool,
    /// The nodes that carry service links, or did when they became unreachable.
    link_nodes: BTreeSet<Arc<str>>,
    patience: Patience,
}

impl Records {
    /// Records one round; `router` is whether the join subnet's router replied. Returns the unreachable nodes
    /// if the set changed.
    fn round(&mut self, answers: &BTreeMap<Arc<str>, Reply>, router: bool) -> Option<UnreachableNodes> {
        let before = self.unreachable();
        self.nodes.retain(|name, _| answers.contains_key(name));
        let remote = answers.values().any(|answer| *answer == Reply::Remote);
        self.works |= remote;
        if remote || router {
            for (name, answer) in answers {
                let record = self.nodes.entry(name.clone()).or_default();
                if *answer == Reply::Missing {
                    if self.patience.ignores_misses() {
                        continue;
                    }
                    (record.misses, record.hits) = (record.misses.saturating_add(1), 0);
                    let usual = if self.link_nodes.contains(name) { LINK_MISSES } else { MISSES };
                    let limit = if self.patience.covers(name) { PATIENT_MISSES } else { usual };
                    record.unreachable |= record.misses >= limit && (record.answered || self.works);
                } else {
                    (record.misses, record.hits) = (0, record.hits.saturating_add(1));
                    record.unreachable &= record.hits < HITS;
                    record.answered = true;
                }
            }
        }
        let now = self.unreachable();
        (now != before).then(|| Arc::new(now))
    }

    /// A failed node is still probed after its links have left, so that none returns before it answers.
    fn follow_links(&mut self, current: &BTreeSet<Arc<str>>) {
        self.link_nodes = current | &(&self.link_nodes & &self.unreachable());
    }

    fn unreachable(&self) -> BTreeSet<Arc<str>> {
        let unreachable = self.nodes.iter().filter(|(_, record)| record.unreachable);
        unreachable.map(|(name, _)| name.clone()).collect()
    }
}

/// Whether the host replies. A refused connection counts.
async fn answers(to: IpAddr, port: u16) -> bool {
    use std::io::ErrorKind::{ConnectionRefused, ConnectionReset};
    match tokio::time::timeout(TIMEOUT, TcpStream::connect(SocketAddr::new(to, port))).await {
        Ok(Ok(_)) => true,
        Ok(Err(error)) => matches!(error.kind(), ConnectionRefused | ConnectionReset),
        Err(_) => false,
    }
}

/// Whether the address is local, in which case it is its own source address.
async fn is_local(address: IpAddr) -> bool {
    let any: IpAddr = if address.is_ipv4() { [0, 0, 0, 0].into() } else { [0_u16; 8].into() };
    let local = async {
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect((address, PORT)).await?;
        socket.local_addr()
    };
    local.await.is_ok_and(|local| local.ip() == address)
}

/// How long the first reply from these addresses takes.
async fn first_reply(addresses: &[IpAddr]) -> Option<Duration> {
    let start = Instant::now();
    let timed = |ip: IpAddr| async move { answers(ip, PORT).await.then(|| start.elapsed()) };
    join_all(addresses.iter().copied().map(timed)).await.into_iter().flatten().min()
}

/// The results of one round of probes.
#[derive(Default)]
struct Round {
    replies: BTreeMap<Arc<str>, Reply>,
    /// The join subnet's router replied.
    router: bool,
    delays: Delays,
}

async fn probe_node(addresses: &[IpAddr]) -> (Reply, Option<Duration>) {
    let own = match addresses.first() {
        Some(first) => is_local(*first).await,
        None => false,
    };
    match first_reply(addresses).await {
        None => (Reply::Missing, None),
        time if own => (Reply::Local, time),
        time => (Reply::Remote, time),
    }
}

async fn probe(targets: &Targets) -> Round {
    let nodes = join_all(targets.nodes.values().map(|addresses| probe_node(addresses)));
    let both = futures::future::join(nodes, first_reply(&targets.router));
    let ((nodes, router), stalled) = patience::watch_for_stalls(both).await;

    let is_slow = |time: Option<Duration>| time.is_some_and(|time| time >= SLOW);
    let delays = Delays { stalled, router: is_slow(router), ..Delays::default() };
    let mut round = Round { router: router.is_some(), delays, ..Round::default() };
    for (name, (reply, time)) in targets.nodes.keys().zip(nodes) {
        round.replies.insert(name.clone(), reply);
        round.delays.nodes.extend(is_slow(time).then(|| name.clone()));
    }
    round
}

/// Probes until `stop`. `join` is the name of the join subnet.
pub(crate) async fn run(
    shared: Shared,
    guard: LeaderGuard,
    join: Arc<str>,
    changes: mpsc::Sender<UnreachableNodes>,
    stop: CancellationToken,
) {
    let nodes = shared.nodes();
    let mut records = Records::default();
    let mut rounds = tokio::time::interval_at(Instant::now() + ROUND, ROUND);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = stop.cancelled() => return,
            _ = rounds.tick() => {}
        }
        records.follow_links(&shared.link_nodes());
        let mut probed = shared.replica_nodes();
        probed.extend(records.link_nodes.iter().cloned());
        let known = nodes.borrow().clone();
        let targets = match known {
            Some(nodes) => shared.with_subnets(|all| targets(all.values(), probed, &nodes, &join)),
            None => Targets::default(),
        };
        let round = if targets.nodes.is_empty() { Round::default() } else { probe(&targets).await };
        let before = records.unreachable();
        records.patience.note(round.delays);
        let Some(unreachable) = records.round(&round.replies, round.router) else { continue };
        let leading = guard.valid();
        for node in unreachable.difference(&before) {
            warn!(%node, leading, "gateway node is unreachable, failing over; check its OVS and tunnels");
        }
        for node in before.difference(&unreachable) {
            info!(%node, leading, "gateway node is reachable again or is no longer a gateway");
        }
        if changes.send(unreachable).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::NodeChassis;
    use controller_core::model::watched::Meta;

    fn round(records: &mut Records, answers: &[(&str, Reply)], router: bool) -> Option<Vec<String>> {
        let answers = answers.iter().map(|(name, answer)| (Arc::from(*name), *answer)).collect();
        let unreachable = records.round(&answers, router)?;
        Some(unreachable.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn a_node_is_unreachable_after_three_misses_and_recovers_after_two_hits() {
        let mut records = Records::default();
        let all = [("a", Reply::Local), ("b", Reply::Remote)];
        let one = [("a", Reply::Local), ("b", Reply::Missing)];
        assert_eq!(round(&mut records, &all, true), None);
        assert_eq!(round(&mut records, &one, true), None);
        assert_eq!(round(&mut records, &one, true), None);
        assert_eq!(round(&mut records, &one, true), Some(vec!["b".to_owned()]));
        assert_eq!(round(&mut records, &one, true), None, "reported once");
        assert_eq!(round(&mut records, &all, true), None);
        assert_eq!(round(&mut records, &all, true), Some(vec![]));
        // Not three in a row.
        for answers in [&one, &one, &all, &one, &one] {
            assert_eq!(round(&mut records, answers, true), None);
        }
        // A node that is no longer a gateway is forgotten.
        assert_eq!(round(&mut records, &one, true), Some(vec!["b".to_owned()]));
        assert_eq!(round(&mut records, &[], true), Some(vec![]));
    }

    #[test]
    fn a_links_node_fails_after_two_misses_and_is_probed_until_it_answers() {
        let mut records = Records::default();
        records.follow_links(&["b".into()].into());
        for reply in [Reply::Remote, Reply::Missing] {
            assert_eq!(round(&mut records, &[("b", reply)], true), None);
        }
        assert_eq!(round(&mut records, &[("b", Reply::Missing)], true), Some(vec!["b".to_owned()]));
        for _ in 0..HITS {
            records.follow_links(&BTreeSet::new());
            assert!(records.link_nodes.contains("b"));
            round(&mut records, &[("b", Reply::Remote)], true);
        }
        records.follow_links(&BTreeSet::new());
        assert!(records.link_nodes.is_empty());
    }

    #[test]
    fn local_faults_and_firewalls_are_ignored() {
        let mut records = Records::default();
        // A firewall: no remote node has ever replied.
        let one = [("a", Reply::Local), ("b", Reply::Missing)];
        for _ in 0..10 {
            assert_eq!(round(&mut records, &one, true), None);
        }
        // The local OVS is down: neither other nodes nor the router reply.
        let mut records = Records::default();
        assert_eq!(round(&mut records, &[("a", Reply::Local), ("b", Reply::Remote)], true), None);
        for _ in 0..10 {
            assert_eq!(round(&mut records, &one, false), None);
        }
        // A new leader finds one node down and another replying.
        let mut records = Records::default();
        let two = [("b", Reply::Missing), ("c", Reply::Remote)];
        assert_eq!(round(&mut records, &two, false), None);
        assert_eq!(round(&mut records, &two, false), None);
        assert_eq!(round(&mut records, &two, false), Some(vec!["b".to_owned()]));
    }

    /// The number of misses in a row after which `b`, which carries a link, is unreachable.
    fn misses_until_failover(records: &mut Records) -> Option<u32> {
        records.follow_links(&["b".into()].into());
        (1..100).find(|_| {
            records.patience.note(Delays::default());
            round(records, &[("b", Reply::Missing)], true).is_some()
        })
    }

    #[rstest::rstest]
    #[case::nothing(Delays::default(), LINK_MISSES)]
    #[case::the_controller(Delays { stalled: true, ..Delays::default() }, PATIENT_MISSES)]
    #[case::the_local_switch(Delays { router: true, ..Delays::default() }, PATIENT_MISSES)]
    #[case::the_node(Delays { nodes: ["b".into()].into(), ..Delays::default() }, PATIENT_MISSES)]
    #[case::another_node(Delays { nodes: ["c".into()].into(), ..Delays::default() }, LINK_MISSES)]
    fn a_node_gets_more_time_after_something_was_slow(#[case] delays: Delays, #[case] misses: u32) {
        let mut records = Records::default();
        records.patience.note(delays);
        round(&mut records, &[("b", Reply::Remote)], true);
        assert_eq!(misses_until_failover(&mut records), Some(misses));

        for _ in 0..HITS {
            records.patience.note(Delays::default());
            round(&mut records, &[("b", Reply::Remote)], true);
        }
        assert_eq!(misses_until_failover(&mut records), Some(LINK_MISSES), "the delay is forgotten");
    }

    #[test]
    fn a_stalled_controller_takes_no_node_for_dead() {
        let mut records = Records::default();
        round(&mut records, &[("b", Reply::Remote)], true);
        for _ in 0..3 * PATIENT_MISSES {
            records.patience.note(Delays { stalled: true, ..Delays::default() });
            assert_eq!(round(&mut records, &[("b", Reply::Missing)], true), None);
        }
    }

    #[test]
    fn only_gateways_with_an_alternative_are_probed() {
        let subnet = |name: &str, kind: &str, nodes: &str, gateway: &str| {
            let meta = Meta { name: name.into(), ..Meta::default() };
            let mut subnet =
                Subnet { unknown_fields: None, meta, spec: Default::default(), status: Default::default() };
            subnet.spec.gateway_type = kind.into();
            subnet.spec.gateway_node = nodes.into();
            subnet.spec.gateway = gateway.into();
            Arc::new(subnet)
        };
        let all = [
            subnet("join", "", "", "100.64.0.1,fd00::1"),
            subnet("s", "centralized", "a,b:192.0.2.1,gone", ""),
            subnet("one", "centralized", "c", ""),
            subnet("spread", "distributed", "c,d", ""),
        ];
        let node = |join: &str| NodeChassis { join: join.into(), ..NodeChassis::default() };
        let nodes: Nodes = [("a", "100.64.0.2,fd00::2"), ("b", "100.64.0.3"), ("c", "100.64.0.4"), ("d", "")]
            .map(|(name, join)| (Arc::from(name), node(join)))
            .into();
        let targets = targets(all.iter(), Vec::new(), &nodes, "join");
        assert_eq!(targets.router, addresses("100.64.0.1,fd00::1"));
        let probed: Vec<_> = targets.nodes.iter().map(|(name, ips)| (&**name, ips.len())).collect();
        assert_eq!(probed, [("a", 2), ("b", 1)]);
    }

    #[tokio::test]
    async fn a_closed_port_counts_as_a_reply_and_local_addresses_are_detected() {
        let local: IpAddr = [127, 0, 0, 1].into();
        let listener = tokio::net::TcpListener::bind((local, 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(answers(local, port).await, "open");
        drop(listener);
        assert!(answers(local, port).await, "closed");
        assert!(is_local(local).await);
        // A documentation address (RFC 5737).
        assert!(!is_local([192, 0, 2, 1].into()).await);
    }
}
