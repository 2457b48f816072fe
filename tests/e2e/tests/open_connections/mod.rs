//! Edits of every kind of rule under open TCP and UDP streams. What an edit forbids stops, and the rest goes on.

mod rules;
mod streams;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::network::Made;
use e2e::servers::{eventually, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, settings};
use lab::api;
use lab::checks::probe::PodView;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde_json::{Value, json};

use self::rules::{Kind, NAMESPACE};
use self::streams::Streams;

/// The pause between two packets of a stream.
const INTERVAL: Duration = Duration::from_millis(100);
/// A forbidden stream must lose this many packets in a row.
const WINDOW: usize = 10;

/// What one rule can close.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Path {
    kind: Kind,
    ingress: bool,
    port: u16,
}

impl Path {
    /// The client and the server.
    fn ends<'a, T>(self, pods: &'a [T], peer: &'a T) -> [&'a T; 2] {
        let pod = &pods[self.kind as usize];
        if self.ingress { [peer, pod] } else { [pod, peer] }
    }
}

fn paths() -> impl Iterator<Item = Path> {
    let directions = Kind::ALL.into_iter().flat_map(|kind| [(kind, true), (kind, false)]);
    directions.flat_map(|(kind, ingress)| kind.ports().map(|port| Path { kind, ingress, port }))
}

fn cidr_block(cluster: &Cluster, kind: Kind) -> String {
    let [v4, v6] = kind.cidrs();
    cluster.lab.plan.family.join(&v4, &v6)
}

fn manifest(cluster: &Cluster, kinds: &[Kind], closed: &BTreeSet<Path>) -> String {
    let ports = |kind, ingress| -> Vec<u16> {
        closed
            .iter()
            .filter(|path| path.kind == kind && path.ingress == ingress)
            .map(|path| path.port)
            .collect()
    };
    let object =
        |kind: &Kind| kind.object(&cidr_block(cluster, *kind), &ports(*kind, true), &ports(*kind, false));
    let items: Value = kinds.iter().map(object).collect();
    json!({ "apiVersion": "v1", "kind": "List", "items": items }).to_string()
}

/// One pod for each kind of rule, with streams to and from a peer on another node.
struct Stage<'a> {
    cluster: &'a Cluster,
    /// By kind.
    pods: Vec<Host>,
    peer: Host,
    /// One entry for each path and family.
    streams: Vec<(Path, Streams)>,
    closed: BTreeSet<Path>,
}

fn with_stage(cluster: &Cluster, test: impl FnOnce(&mut Stage<'_>) -> Result<()>) -> Result<()> {
    let mut made = Made::new(cluster);
    for kind in Kind::ALL {
        made.object("Subnet", "subnets", &kind.name(), json!({ "cidrBlock": cidr_block(cluster, kind) }))?;
    }
    made.object("SecurityGroup", "security-groups", &Kind::SecurityGroup.name(), json!({}))?;
    let namespace = Namespace::create(cluster, NAMESPACE)?;
    let policies = manifest(cluster, &[Kind::AdminPolicy, Kind::BaselinePolicy], &BTreeSet::new());
    let _policies = Manifest::apply(cluster, &policies)?;
    api::apply(&cluster.lab, &manifest(cluster, &Kind::ALL, &BTreeSet::new()))?;

    let names = Kind::ALL.map(Kind::name);
    let servers = names.each_ref().map(|name| {
        let mut annotations = json!({ "ovn.kubernetes.io/logical_switch": name });
        if *name == Kind::SecurityGroup.name() {
            annotations["ovn.kubernetes.io/security_groups"] = json!(name);
        }
        (name.as_str(), "n1", annotations)
    });
    let pods = start(&namespace, servers)?;
    let [peer] = start(&namespace, [("peer", "n2", json!({}))])?;
    cluster.settle_flows()?;

    test(&mut Stage::open(cluster, &pods, &peer)?)
}

impl<'a> Stage<'a> {
    fn open(cluster: &'a Cluster, pods: &[PodView], peer: &PodView) -> Result<Self> {
        let mut stage = Self {
            cluster,
            pods: pods.iter().map(|pod| Host::pod(cluster, pod)).collect::<Result<_>>()?,
            peer: Host::pod(cluster, peer)?,
            streams: Vec::new(),
            closed: BTreeSet::new(),
        };

        for path in paths() {
            let [client, server] = path.ends(&stage.pods, &stage.peer);
            for ip in &path.ends(pods, peer)[1].addresses {
                let streams = Streams::open(client, server, SocketAddr::new(*ip, path.port));
                stage.streams.push((path, streams.with_context(|| format!("{path:?} to {ip}"))?));
            }
        }

        stage.expect_rules()?;
        Ok(stage)
    }

    fn send(&mut self) -> Result<()> {
        self.streams.iter_mut().try_for_each(|(_, streams)| streams.send())?;
        self.receive()
    }

    fn receive(&mut self) -> Result<()> {
        std::thread::sleep(INTERVAL);
        self.streams.iter_mut().try_for_each(|(_, streams)| streams.receive())
    }

    /// Changes the rules while all streams send. Returns the paths that stay open and yet lost a datagram.
    fn edit(&mut self, closed: BTreeSet<Path>) -> Result<BTreeSet<Path>> {
        let cluster = self.cluster;
        let edits = manifest(cluster, &Kind::ALL, &closed);
        let apply = || api::apply(&cluster.lab, &edits).and_then(|()| cluster.settle_flows());
        let lossy = self.losses_during(&(&self.closed | &closed), apply)?;

        for (path, streams) in &mut self.streams {
            if self.closed.contains(path) && !closed.contains(path) {
                streams.reconnect(path.ends(&self.pods, &self.peer)[0])?;
            }
        }
        self.closed = closed;
        Ok(lossy)
    }

    /// The paths that lose a datagram during a change, apart from the `closed` ones.
    fn losses_during(
        &mut self,
        closed: &BTreeSet<Path>,
        change: impl FnOnce() -> Result<()> + Send,
    ) -> Result<BTreeSet<Path>> {
        self.streams.iter_mut().for_each(|(_, streams)| streams.reset_counts());
        std::thread::scope(|scope| {
            let change = scope.spawn(change);
            while !change.is_finished() {
                self.send()?;
            }
            change.join().map_err(|_| anyhow!("the change panicked"))?
        })?;

        for _ in 0..WINDOW {
            if self.incomplete().is_subset(closed) {
                break;
            }
            self.receive()?;
        }
        Ok(&self.incomplete() - closed)
    }

    /// The paths on which a datagram is lost or still under way.
    fn incomplete(&self) -> BTreeSet<Path> {
        let incomplete = self.streams.iter().filter(|(_, streams)| streams.udp.arrived < streams.udp.sent);
        incomplete.map(|(path, _)| *path).collect()
    }

    /// Sends for a while, and describes each closed path that delivers something and each open one that echoes nothing.
    fn violations(&mut self) -> Result<Vec<String>> {
        self.streams.iter_mut().for_each(|(_, streams)| streams.reset_counts());
        (0..WINDOW).try_for_each(|_| self.send())?;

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
        Ok(violations)
    }

    fn expect_rules(&mut self) -> Result<()> {
        eventually("the streams to follow the rules", || {
            let violations = self.violations()?;
            ensure!(violations.is_empty(), "{violations:#?}");
            Ok(())
        })
    }
}

#[apply(cluster_test)]
fn every_kind_of_rule_ends_what_it_forbids(cluster: &Cluster) -> Result<()> {
    with_stage(cluster, |stage| {
        // Other tests' pods cause losses, so those are not counted here.
        stage.edit(paths().filter(|path| path.port == path.kind.ports()[0]).collect())?;
        stage.expect_rules()
    })
}

#[apply(cluster_test)]
fn random_edits_change_only_what_they_name(cluster: &Cluster) -> Result<()> {
    let seed = settings::number("WEIR_EDITS_SEED", 1)?;
    let mut random = StdRng::seed_from_u64(seed as u64);

    with_stage(cluster, |stage| {
        for step in 0..settings::number("WEIR_EDITS", 10)? {
            let context = format!("step {step} of WEIR_EDITS_SEED={seed}");
            let lossy = stage.edit(paths().filter(|_| random.random_ratio(1, 3)).collect())?;
            ensure!(lossy.is_empty(), "{context}: allowed datagrams were lost on {lossy:#?}");
            stage.expect_rules().context(context)?;
        }
        notices_planted_faults(stage)
    })
}

/// Adds ACLs by hand: one that briefly drops allowed packets, and one that spares forbidden connections.
fn notices_planted_faults(stage: &mut Stage<'_>) -> Result<()> {
    let cluster = stage.cluster;
    let switch = Kind::NetworkPolicy.name();
    let nbctl = |command: &str, rest: &[&str]| {
        let start = ["ovn-nbctl", "--wait=hv", "--type=switch", command, &switch, "to-lport", "32000"];
        cluster.in_central(&[&start, rest].concat()).map(drop)
    };
    let [forbidden, allowed] =
        Kind::NetworkPolicy.ports().map(|port| Path { kind: Kind::NetworkPolicy, ingress: true, port });
    stage.edit([forbidden].into())?;
    stage.expect_rules()?;

    let lossy = stage.losses_during(&[forbidden].into(), || {
        nbctl("acl-add", &["udp", "drop"])?;
        // This is the length of the outage.
        std::thread::sleep(5 * INTERVAL);
        nbctl("acl-del", &["udp"])
    })?;
    ensure!(lossy.contains(&allowed), "a planted outage went unnoticed");

    nbctl("acl-add", &["udp", "allow-related"])?;
    let violations = stage.violations()?;
    ensure!(violations.contains(&format!("UDP leaks on {forbidden:?}")), "a planted leak went unnoticed");
    nbctl("acl-del", &["udp"])
}
