//! Helpers for drift tests.

use std::process::Command;
use std::time::{Duration, Instant};

use cni::api::CniRequest;
use daemon::base::changes::Changes;
use daemon::host::netlink::Change;
use daemon::host::sys::Namespace;
use daemon::kube::PodView;
use daemon::ovs::View;
use daemon::pod::plug::replug;
use test_support::WAIT;
use tokio::sync::broadcast;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::process::TestNode;
use super::{Node, Process, new_namespace, request, routed_pod};

/// Far below the resync interval.
pub const LIMIT: Duration = Duration::from_secs(25);

/// Polls: the daemon is another process.
pub async fn is_restored(machine: &TestNode, what: &str, repaired: impl AsyncFn() -> bool) {
    let begin = Instant::now();
    assert!(WAIT.within(LIMIT).until(repaired).await, "not repaired: {what}\n{}", machine.log());
    println!("{what}: back after {:?}", begin.elapsed());
}

/// A program's output in a namespace; it must succeed.
pub fn run(namespace: &Namespace, line: &str) -> String {
    let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
    let output = namespace.run(move || Command::new(&words[0]).args(&words[1..]).output().unwrap()).unwrap();
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A ready node; `before` runs ahead of the daemon.
pub async fn node_after(before: impl FnOnce(&TestNode)) -> (TestNode, Process) {
    let machine = TestNode::boot().await;
    before(&machine);
    let agent = machine.start_daemon();
    machine.wait_ready().await;
    (machine, agent)
}

pub async fn node() -> (TestNode, Process) {
    node_after(|_| ()).await
}

/// A pod on it.
pub async fn plugged(machine: &TestNode, pairs: &[(&str, &str)]) -> (PodView, Namespace, CniRequest, String) {
    let (mut pod, namespace) = (routed_pod(1), new_namespace());
    for (key, value) in pairs {
        pod.annotations.insert(crds::keys::pod_key("ovn", key), (*value).to_owned());
    }
    machine.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    machine.add(&request).await;
    let row = |view: &View| {
        let id = request.container_id.as_str();
        view.interfaces()
            .find(|row| row.external_id("container_id") == Some(id))
            .map(|row| row.name().to_owned())
    };
    let port = row(&machine.ovs.view()).unwrap();
    (pod, namespace, request, port)
}

/// Runs the daemon's loop that repairs ports until the guard is dropped.
pub async fn run_repair_loop(node: &Node) -> DropGuard {
    let (cancel, changes) = (CancellationToken::new(), broadcast::Sender::new(1024));
    let receiver = hear(node, &changes, &cancel).await;
    tokio::spawn(replug::run(node.plugger.clone(), receiver, Changes::default(), cancel.clone()));
    cancel.drop_guard()
}

/// Forwards the node's netlink events until cancelled.
pub async fn hear(
    node: &Node,
    changes: &broadcast::Sender<Change>,
    cancel: &CancellationToken,
) -> broadcast::Receiver<Change> {
    let mut monitor = node.host.monitor().await.unwrap();
    let (receiver, sender, stop) = (changes.subscribe(), changes.clone(), cancel.clone());
    tokio::spawn(async move {
        while let Some(Some(change)) = stop.run_until_cancelled(monitor.next()).await {
            let _ = sender.send(change);
        }
    });
    receiver
}
