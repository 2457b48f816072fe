//! Helpers for QoS tests: the reconcile loop and rate measurement.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::Parser;
use daemon::base::flags::Flags;
use daemon::host::netlink::Netlink;
use daemon::host::sys::Namespace;
use daemon::kube::{EventSink, PodView, Recorder};
use daemon::pod::plug::Plugger;
use daemon::pod::qos::{Effect, Enforcement};
use test_support::WAIT;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Node;
use super::api::FakeApi;

const LIMIT: Duration = Duration::from_secs(30);

pub fn annotate(pod: &mut PodView, pairs: &[(&str, &str)]) {
    for (key, value) in pairs {
        pod.annotations.insert(crds::keys::pod_key("ovn", key), (*value).into());
    }
}

/// A daemon of its own on the same node, as after a restart.
pub fn restarted(node: &Node) -> Arc<Plugger> {
    restarted_with_events(node, node.plugger.recorder.clone())
}

fn restarted_with_events(node: &Node, recorder: Recorder) -> Arc<Plugger> {
    let old = &node.plugger;
    Arc::new(Plugger::new(
        old.flags.clone(),
        None,
        old.cluster.clone(),
        old.ovs.clone(),
        old.host.clone(),
        old.network.clone(),
        recorder,
        old.metrics.clone(),
    ))
}

/// The reasons and messages of all events that `work` emits on a fresh daemon.
pub async fn events_of(node: &Node, work: impl AsyncFnOnce(Arc<Plugger>)) -> Vec<(String, String)> {
    let (api, url) = FakeApi::start(&Namespace::current().unwrap(), "127.0.0.1");
    let client = kube::Client::try_from(kube::Config::new(url.parse().unwrap())).unwrap();
    let (sink, recorder) = EventSink::new(client, "n1");
    work(restarted_with_events(node, recorder)).await;
    // The sink ends once its last recorder is dropped and all events are sent.
    sink.run().await;
    let text = |event: &serde_json::Value, key: &str| event[key].as_str().unwrap().to_owned();
    api.events().iter().map(|event| (text(event, "reason"), text(event, "message"))).collect()
}

/// The kind of the root qdisc of a pod's interface.
pub async fn root_qdisc(namespace: &Namespace) -> Option<String> {
    let inside = Netlink::in_namespace(namespace).await.unwrap();
    let link = inside.require_link("eth0").await.unwrap();
    inside.qdiscs(link.index).await.unwrap().into_iter().find(|q| q.root).map(|q| q.kind)
}

/// The loop that the daemon runs, until the guard is dropped.
pub fn keep(plugger: &Arc<Plugger>, arguments: &[&str]) -> DropGuard {
    keep_with_feed(plugger, arguments, tokio::sync::broadcast::Sender::new(16))
}

/// The same, triggered by a change feed.
pub fn keep_with_feed(
    plugger: &Arc<Plugger>,
    arguments: &[&str],
    changes: tokio::sync::broadcast::Sender<daemon::host::netlink::Change>,
) -> DropGuard {
    let cancel = CancellationToken::new();
    let flags = Flags::parse_from(["kube-ovn-daemon"].iter().chain(arguments));
    let (plugger, stop) = (plugger.clone(), cancel.clone());
    tokio::spawn(async move {
        daemon::pod::portloop::keep_ports(plugger, Arc::new(flags), changes.subscribe(), stop).await;
    });
    cancel.drop_guard()
}

/// Polls, as there is no event to wait for.
pub async fn until(what: &str, condition: impl AsyncFnMut() -> bool) {
    assert!(WAIT.within(super::BEFORE_RESYNC).until(condition).await, "timed out: {what}");
}

/// The mechanism that limits a veth's egress; the userspace datapath reads packets before any policing filter.
pub fn egress_enforcement() -> Enforcement {
    if super::userspace() { Enforcement::PodShaper } else { Enforcement::Police }
}

/// What users read of [`egress_enforcement`], in metrics and diagnostics.
pub fn egress_word() -> &'static str {
    if super::userspace() { "pod-shaper" } else { "police" }
}

pub fn effect(node: &Node, name: &str) -> Option<Effect> {
    node.plugger.limits.get(name).map(|entry| entry.effect)
}

/// Mbit/s of user data over one TCP connection, once the burst is spent.
pub fn mbits(from: &Namespace, to: &Namespace, address: &str) -> f64 {
    let address: SocketAddr = format!("{address}:5201").parse().unwrap();
    let listener = to.run(move || TcpListener::bind(address).unwrap()).unwrap();
    let sender = from.clone();
    let sending = std::thread::spawn(move || {
        let mut stream = sender.run(move || TcpStream::connect_timeout(&address, LIMIT).unwrap()).unwrap();
        let block = vec![7; 64 * 1024];
        // Until the other side has seen enough.
        while stream.write_all(&block).is_ok() {}
    });
    let (mut stream, _) = listener.accept().unwrap();
    stream.set_read_timeout(Some(LIMIT)).unwrap();
    // Each read empties the socket. Otherwise, data that a stall held up in the warm-up would count as measured.
    let mut buffer = vec![0; 32 << 20];
    let mut count = |time: Duration| {
        let (begin, mut bytes) = (Instant::now(), 0usize);
        while begin.elapsed() < time {
            bytes += stream.read(&mut buffer).unwrap();
        }
        bytes as f64 * 8.0 / 1e6 / begin.elapsed().as_secs_f64()
    };
    count(Duration::from_millis(700));
    let rate = count(Duration::from_millis(2500));
    drop(stream);
    sending.join().unwrap();
    rate
}

/// Goodput is slightly below the link rate: 66 of every 1,400 bytes are headers.
pub fn is_near(measured: f64, asked: f64) -> bool {
    (asked * 0.9..asked * 1.02).contains(&measured)
}
