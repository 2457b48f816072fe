//! Watches the nodes that are ahead of this one for some address, and decides when this one must stand back.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::Duration;

use axum::http::{Request, StatusCode};
use futures::future::join_all;
use http_body_util::Empty;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::health::{CURRENT, Health, PATH, RESUMED, WITHDRAWN};
use crate::base::flags::Flags;
use crate::kube::Reflector;
use crate::kube::load_balancers::Layer2Address;
use crate::node::context::NodeContext;
use crate::node::ovn::daemons::{Alive, Daemons};

/// The interval of probes, and the time limit of their connection and of their reply.
const ROUND: Duration = Duration::from_millis(300);
/// A node is down after this many probes in a row without a packet from it.
const MISSES: u32 = 4;
/// How long its daemon or Open vSwitch may be absent, so that a restart moves no address.
const RESTART: Duration = Duration::from_secs(20);
/// How long another node must reach the API server while this one cannot. After an outage, not all return at once.
const BEHIND: Duration = Duration::from_secs(8);
/// How many other nodes are asked about that.
const WITNESSES: usize = 3;
/// A takeover is final once the API server has replied this often during it. A node that is itself cut off sees its
/// peers go down too, and the first reply may come just before it sees them return.
const CONFIRMATIONS: u64 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) down: BTreeSet<String>,
    /// Those of them whose addresses this node should keep.
    pub(super) replaced: BTreeSet<String>,
    /// This node's lists may be out of date, so it answers for nothing.
    pub(super) withdrawn: bool,
    /// This node's pod network is down, so it answers only for addresses that have no other node.
    pub(super) broken: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reply {
    Status(StatusCode),
    /// From the kernel only.
    Absent,
    Silent,
}

#[derive(Default)]
struct Peer {
    /// A node that has never replied may be behind a firewall. It counts as up until the controller removes it.
    replied: bool,
    misses: u32,
    absent_since: Option<Instant>,
    down: bool,
    /// It must be told that this node may have answered in its place.
    replaced: bool,
    /// The number of the API server's replies when it went down.
    down_at: Option<u64>,
}

impl Peer {
    /// Probes the node. The first probe after its return asks it to announce its addresses again.
    async fn probe(&mut self, address: SocketAddr) -> Reply {
        let reply = probe(address, self.replaced && !self.down).await;
        self.record(reply, Instant::now());
        reply
    }

    /// Whether it has stayed down while this node reached the API server.
    fn confirm_down(&mut self, api_replies: u64) -> bool {
        self.down_at = self.down.then(|| self.down_at.unwrap_or(api_replies));
        self.down_at.is_some_and(|first| api_replies - first >= CONFIRMATIONS)
    }

    fn record(&mut self, reply: Reply, now: Instant) {
        let told = !self.down && matches!(reply, Reply::Status(_));
        self.replied |= reply != Reply::Silent;
        self.misses = if reply == Reply::Silent { self.misses.saturating_add(1) } else { 0 };
        self.down = match reply {
            Reply::Status(status) => {
                self.absent_since = None;
                status == WITHDRAWN
            }
            Reply::Absent => self.down || now - *self.absent_since.get_or_insert(now) >= RESTART,
            Reply::Silent => self.down || (self.replied && self.misses >= MISSES),
        };
        self.replaced = self.down || (self.replaced && !told);
    }
}

async fn probe(address: SocketAddr, resumed: bool) -> Reply {
    let stream = match timeout(ROUND, TcpStream::connect(address)).await {
        Ok(Ok(stream)) => stream,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => return Reply::Absent,
        _ => return Reply::Silent,
    };
    let ask = async {
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.ok()?;
        let path = if resumed { format!("{PATH}?{RESUMED}") } else { PATH.into() };
        let request = Request::get(path).header("connection", "close").body(Empty::<Bytes>::new()).ok()?;
        Some(tokio::join!(sender.send_request(request), connection).0.ok()?.status())
    };
    timeout(ROUND, ask).await.ok().flatten().map_or(Reply::Absent, Reply::Status)
}

pub(super) struct Peers<'a> {
    pub(super) context: &'a NodeContext,
    pub(super) vips: &'a Reflector<Layer2Address>,
    pub(super) health: &'a Health,
    pub(super) flags: &'a Flags,
    pub(super) daemons: &'a watch::Receiver<Daemons>,
}

impl Peers<'_> {
    /// Whether packets cannot get from this node to pods. Beside another plugin, they do not pass Open vSwitch.
    fn network_is_down(&self) -> bool {
        let switch_is_down = matches!(self.daemons.borrow().vswitchd, Alive::No(_));
        !self.flags.non_primary_cni_mode
            && (switch_is_down || self.context.status.borrow().gateway_reachable == Some(false))
    }

    pub(super) async fn watch(&self, verdict: &watch::Sender<Verdict>) {
        let (own, started, mut vips) = (&self.context.node, Instant::now(), self.vips.subscribe());
        let (mut peers, mut behind_since) = (BTreeMap::<String, Peer>::new(), None);
        let mut down_since = None;
        let mut rounds = tokio::time::interval(ROUND);
        rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let (all, nodes) = (vips.borrow_and_update().clone(), self.context.cluster.nodes.get().objects);
            let lists: Vec<_> =
                all.objects.values().map(|it| &it.nodes).filter(|list| list.contains(own)).collect();
            let mut names: BTreeSet<&str> = lists
                .iter()
                .flat_map(|list| list.iter().take_while(|node| *node != own))
                .map(String::as_str)
                .collect();
            for name in &names {
                // This node may have answered by an older list, in which that one was behind it.
                peers.entry((*name).into()).or_insert(Peer { replaced: true, ..Peer::default() });
            }
            let stale = !lists.is_empty() && !self.health.is_current();
            let others = nodes.keys().map(|name| &**name).filter(|name| name != own);
            names.extend(others.take(if stale { WITNESSES } else { 0 }));
            peers.retain(|name, _| names.contains(name.as_str()));
            for name in names {
                peers.entry(name.into()).or_default();
            }
            let api_replies = self.health.api_replies();
            let probes = peers.iter_mut().filter_map(|(name, peer)| {
                let ip = *nodes.get(name.as_str())?.internal_ips.first()?;
                Some(peer.probe(SocketAddr::new(ip, self.flags.pprof_port)))
            });
            let replies = join_all(probes).await;
            let now = Instant::now();
            let behind = stale && replies.contains(&Reply::Status(CURRENT));
            down_since = (!lists.is_empty() && self.network_is_down()).then(|| down_since.unwrap_or(now));
            let broken = down_since.is_some_and(|since| now - since >= RESTART);
            let replaced = peers
                .iter_mut()
                .filter_map(|(name, peer)| (peer.confirm_down(api_replies) && !broken).then(|| name.clone()));
            behind_since = behind_since
                .or(behind.then_some(now))
                .filter(|since| behind || (stale && now - *since >= BEHIND));
            let new = Verdict {
                replaced: replaced.collect(),
                broken,
                down: peers.iter().filter(|(_, peer)| peer.down).map(|(name, _)| name.clone()).collect(),
                withdrawn: behind_since.is_some_and(|since| now - since >= BEHIND)
                    || (!all.settled() && now - started >= RESTART),
            };
            self.health.set_withdrawn(new.withdrawn || broken);
            if *verdict.borrow() != new {
                tracing::info!(down = ?new.down, withdrawn = new.withdrawn, broken, "the nodes that answer for Services changed");
                verdict.send_replace(new);
            }
            if lists.is_empty() && all.settled() {
                let _ = vips.changed().await;
            }
            rounds.tick().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    /// One letter per second: up, withdrawn, absent or silent.
    #[rstest]
    #[case("usss", false)]
    #[case("ussss", true)]
    #[case("usssusss", false)]
    #[case("ssssssss", false)]
    #[case("uw", true)]
    #[case("uaaaaaaaaaa", false)]
    #[case("uaaaaaaaaaaaaaaaaaaaaa", true)]
    #[case("ussssa", true)]
    #[case("ussssau", false)]
    fn a_silent_node_is_replaced_at_once_and_a_restarting_daemon_is_not(
        #[case] replies: &str,
        #[case] down: bool,
    ) {
        let (mut peer, start) = (Peer::default(), Instant::now());
        for (second, letter) in (0..).zip(replies.chars()) {
            let reply = match letter {
                'u' => Reply::Status(CURRENT),
                'w' => Reply::Status(WITHDRAWN),
                'a' => Reply::Absent,
                _ => Reply::Silent,
            };
            peer.record(reply, start + Duration::from_secs(second));
        }
        assert_eq!(peer.down, down);
    }

    #[tokio::test]
    async fn a_node_that_returns_is_told_once() {
        let health = Health::default();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, health.router()).into_future());
        let mut peer = Peer::default();
        let mut notified = Vec::new();
        for withdrawn in [false, true, false, false, false] {
            health.set_withdrawn(withdrawn);
            while !matches!(peer.probe(address).await, Reply::Status(_)) {}
            notified.push(futures::FutureExt::now_or_never(health.resumed()).is_some());
        }
        assert_eq!(notified, [false, false, false, true, false]);
    }

    #[test]
    fn a_takeover_is_final_only_if_the_api_server_keeps_replying() {
        let mut peer = Peer::default();
        peer.record(Reply::Status(WITHDRAWN), Instant::now());
        assert_eq!([5, 5, 6, 7].map(|replies| peer.confirm_down(replies)), [false, false, false, true]);
        peer.record(Reply::Status(CURRENT), Instant::now());
        assert!(!peer.confirm_down(8));
    }
}
