//! Edits of every kind of rule under open TCP and UDP streams. What an edit forbids stops, and the rest goes on.

mod objects;
mod one_way;
mod rules;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use lab::api;
use lab::checks::probe;
use rand::RngExt;
use rand::rngs::StdRng;

pub use self::one_way::one_way_streams_follow_the_rules;
pub use self::rules::Kind;
use self::rules::NAMESPACE;
use crate::cluster::{Cluster, PATIENCE};
use crate::echo::{Place, Streams};
use crate::network::{view, views};
use crate::servers::eventually;
use crate::workload::Namespace;

/// The pause between two packets of a stream.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// A forbidden stream must lose this many packets in a row.
const WINDOW: usize = 10;
/// The pod at the other end of all streams.
const PEER: &str = "peer";

/// What one rule can close.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Path {
    /// The kind of that rule.
    pub kind: Kind,
    /// The rule's pod is the server.
    pub ingress: bool,
    /// The server's port.
    pub port: u16,
}

impl Path {
    /// The names of the client and the server.
    fn ends(self) -> [String; 2] {
        if self.ingress { [PEER.into(), self.kind.name()] } else { [self.kind.name(), PEER.into()] }
    }
}

/// One pod for each kind of rule, with streams to and from a peer on another node.
pub struct Stage<'a> {
    /// The cluster.
    pub cluster: &'a Cluster,
    namespace: &'a Namespace<'a>,
    kinds: &'a [Kind],
    /// One entry for each path and family.
    streams: Vec<(Path, Streams)>,
    closed: BTreeSet<Path>,
    edits: usize,
}

/// Runs a test with all paths open.
pub fn with_stage(
    cluster: &Cluster,
    kinds: &[Kind],
    test: impl FnOnce(&mut Stage<'_>) -> Result<()>,
) -> Result<()> {
    objects::with(cluster, kinds, |namespace| {
        let mut stage =
            Stage { cluster, namespace, kinds, streams: Vec::new(), closed: BTreeSet::new(), edits: 0 };
        stage.open()?;
        test(&mut stage)
    })
}

impl Stage<'_> {
    /// The paths of all its kinds.
    pub fn paths(&self) -> impl Iterator<Item = Path> + use<> {
        objects::paths(self.kinds).into_iter()
    }

    fn open(&mut self) -> Result<()> {
        let cluster = self.cluster;
        let pods = views(self.namespace)?;
        let places = pods.iter().map(|pod| Place::pod(cluster, pod)).collect::<Result<Vec<_>>>()?;
        places.iter().try_for_each(Place::limit_backoff)?;
        let place = |name: &str| pods.iter().position(|pod| pod.name == name).map(|index| &places[index]);

        for path in self.paths() {
            let [client, server] = path.ends();
            let own = &view(&pods, &server)?.addresses;
            let addresses = match path.kind {
                Kind::ServiceLink => {
                    probe::cluster_ips(&cluster.lab, NAMESPACE, &rules::service(path.ingress, path.port))?
                }
                _ => own.clone(),
            };

            let (client, server) = place(&client).zip(place(&server)).context("a pod is missing")?;
            for (to, listen) in addresses.iter().zip(own) {
                let [to, listen] = [to, listen].map(|ip| SocketAddr::new(*ip, path.port));
                let streams =
                    Streams::open(client, to, server, listen).with_context(|| format!("{path:?}"))?;
                self.streams.push((path, streams));
            }
        }

        self.expect_rules()
    }

    /// Closes all streams, so that they keep no pod's network namespace alive.
    pub fn close(&mut self) {
        self.streams.clear();
    }

    /// Opens all paths and replaces all streams, after a fault that may have ended connections or restarted pods.
    pub fn reopen(&mut self) -> Result<()> {
        self.close();
        self.namespace.wait_ready(self.kinds.len() + 1, PATIENCE)?;
        self.edit(BTreeSet::new())?;
        self.open()
    }

    fn send(&mut self) {
        for (_, streams) in &mut self.streams {
            streams.send_tcp(1);
            streams.send_udp(1);
        }
        self.receive();
    }

    fn receive(&mut self) {
        std::thread::sleep(INTERVAL);
        self.streams.iter_mut().for_each(|(_, streams)| streams.receive());
    }

    /// Changes the rules while all streams send, and fails if a path that stays closed delivers anything.
    /// Returns the paths that stay open and yet lost a datagram.
    pub fn edit(&mut self, closed: BTreeSet<Path>) -> Result<BTreeSet<Path>> {
        let cluster = self.cluster;
        self.edits += 1;
        // Turning a policy's log on or off rewrites its ACLs.
        let edits = objects::rules(cluster, self.kinds, &closed, self.edits.is_multiple_of(2));
        let lossy =
            self.send_during(|| api::apply(&cluster.lab, &edits).and_then(|()| cluster.settle_flows()))?;
        self.expect_nothing_arrived(&(&self.closed & &closed))?;

        for (path, streams) in &mut self.streams {
            if self.closed.contains(path) && !closed.contains(path) {
                streams.reconnect().with_context(|| format!("{path:?}"))?;
            }
        }
        let before = std::mem::replace(&mut self.closed, closed);
        Ok(&(&lossy - &before) - &self.closed)
    }

    /// Closes a third of the paths, and opens the others.
    pub fn edit_at_random(&mut self, random: &mut StdRng) -> Result<BTreeSet<Path>> {
        self.edit(self.paths().filter(|_| random.random_ratio(1, 3)).collect())
    }

    /// Sends on all streams during other work, and fails if a closed path delivers anything.
    /// Returns the open paths that lost a datagram.
    pub fn hold_during(&mut self, work: impl FnOnce() -> Result<()> + Send) -> Result<BTreeSet<Path>> {
        let lossy = self.send_during(work)?;
        self.expect_nothing_arrived(&self.closed)?;
        Ok(&lossy - &self.closed)
    }

    /// Returns all paths that lost a datagram.
    fn send_during(&mut self, work: impl FnOnce() -> Result<()> + Send) -> Result<BTreeSet<Path>> {
        self.streams.iter_mut().for_each(|(_, streams)| streams.reset_counts());
        std::thread::scope(|scope| {
            let work = scope.spawn(work);
            while !work.is_finished() {
                self.send();
            }
            work.join().map_err(|_| anyhow!("the work panicked"))?
        })?;

        for _ in 0..WINDOW {
            if self.incomplete().is_subset(&self.closed) {
                break;
            }
            self.receive();
        }
        Ok(self.incomplete())
    }

    /// The paths on which a datagram is lost or still under way.
    fn incomplete(&self) -> BTreeSet<Path> {
        let incomplete = self.streams.iter().filter(|(_, streams)| streams.udp.arrived < streams.udp.sent);
        incomplete.map(|(path, _)| *path).collect()
    }

    fn expect_nothing_arrived(&self, closed: &BTreeSet<Path>) -> Result<()> {
        for (path, Streams { tcp, udp, .. }) in self.streams.iter().filter(|(path, _)| closed.contains(path))
        {
            ensure!(tcp.arrived + udp.arrived == 0, "{path:?} leaked: TCP {tcp:?}, UDP {udp:?}");
        }
        Ok(())
    }

    /// Sends for a while, and describes each closed path that delivers something and each open one that echoes nothing.
    pub fn violations(&mut self) -> Vec<String> {
        self.streams.iter_mut().for_each(|(_, streams)| streams.reset_counts());
        (0..WINDOW).for_each(|_| self.send());

        let mut violations = Vec::new();
        for (path, streams) in &self.streams {
            for (protocol, counts) in [("TCP", streams.tcp), ("UDP", streams.udp)] {
                match self.closed.contains(path) {
                    true if counts.arrived > 0 => violations.push(format!("{protocol} leaks on {path:?}")),
                    false if counts.echoed == 0 => violations.push(format!("{protocol} is cut on {path:?}")),
                    _ => {}
                }
            }
        }
        violations
    }

    /// Waits until there are no [`Self::violations`].
    pub fn expect_rules(&mut self) -> Result<()> {
        eventually("the streams to follow the rules", || {
            let violations = self.violations();
            ensure!(violations.is_empty(), "{violations:#?}");
            Ok(())
        })
    }

    /// Makes random edits, none of which may cost an allowed stream a datagram.
    pub fn expect_lossless_edits(&mut self, random: &mut StdRng, steps: usize) -> Result<()> {
        for step in 0..steps {
            let lossy = self.edit_at_random(random).with_context(|| format!("step {step}"))?;
            ensure!(lossy.is_empty(), "step {step}: allowed datagrams were lost on {lossy:#?}");
            self.expect_rules().with_context(|| format!("step {step}"))?;
        }
        Ok(())
    }
}
