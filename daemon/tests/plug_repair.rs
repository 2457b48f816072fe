//! Repair of running pods' interfaces: reused namespace paths, terminating pods and panicking repairs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cni::api::CniRequest;
use daemon::base::changes::Changes;
use daemon::base::failpoint::{FailpointHook, dying};
use daemon::host::netlink::Netlink;
use daemon::host::sys::{Namespace, read_sysctl, write_sysctl};
use daemon::kube::PodView;
use daemon::ovs::plan;
use daemon::pod::plug::orphans::Suspects;
use daemon::pod::plug::replug;
use ovsdb::Operation;
use tokio::sync::broadcast;
use tokio_util::sync::CancellationToken;

use crate::support;
use crate::support::crash::{killed_after, settle};
use crate::support::drift::hear;
use crate::support::rates::until;
use crate::support::{Node, addresses, answers, new_namespace, path_of, request, routed_pod};

const NICS: [&str; 2] = ["veth-pair", "internal-port"];

/// A pod that runs.
struct Running {
    pod: PodView,
    namespace: Namespace,
    request: CniRequest,
    /// Holds the path by which the runtime names the namespace.
    folder: tempfile::TempDir,
}

impl Running {
    async fn start(node: &Node, number: u8, nic: &str) -> Self {
        let (mut pod, namespace) = (routed_pod(number), new_namespace());
        pod.uid = uuid::Uuid::new_v4().to_string();
        pod.annotations.insert(crds::keys::pod_key("ovn", "pod_nic_type"), nic.into());
        node.route_pod(&pod);
        let mut request = request(&pod, &namespace, 1);
        let running = tempfile::tempdir().unwrap();
        request.net_ns = running.path().join("netns").to_str().unwrap().to_owned();
        let running = Self { pod, namespace, request, folder: running };
        running.lead_to(&running.namespace);
        node.plugger.add(&running.request).await.unwrap();
        running
    }

    /// As `/proc/<pid>/ns/net` does when another process has the number.
    fn lead_to(&self, namespace: &Namespace) {
        let path = self.folder.path().join("netns");
        let _ = std::fs::remove_file(&path);
        std::os::unix::fs::symlink(path_of(namespace), &path).unwrap();
    }

    async fn lose_device(&self, node: &Node) {
        support::delete_device(&node.namespace, &self.namespace, "eth0").await;
    }
}

fn notes(node: &Node) -> usize {
    let view = node.ovs.view();
    view.root_external_ids().filter(|(key, _)| key.starts_with("weir-port-")).count()
}

async fn clean_up(node: &Node) {
    let mut suspects = Suspects::default();
    for _ in 0..3 {
        node.plugger.clean_lost(&mut suspects).await;
    }
}

const SETTINGS: [(&str, &str); 3] = [
    ("net/ipv6/conf/all/disable_ipv6", "1"),
    ("net/ipv6/conf/default/disable_ipv6", "1"),
    ("net/ipv6/conf/default/accept_ra", "2"),
];

/// Another container's namespace, with settings that the daemon would change.
fn anothers() -> Namespace {
    let namespace = new_namespace();
    namespace
        .run(|| SETTINGS.iter().for_each(|(key, value)| assert!(write_sysctl(key, value).is_ok())))
        .unwrap();
    namespace
}

/// After a reboot or PID reuse the row remains, but its namespace path leads to another container.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reused_namespace_path_is_left_alone() {
    let mut node = Node::start().await;
    let _controller = node.play_ovn_controller();
    for (nic, ahead, dies) in [
        (NICS[0], false, false),
        (NICS[0], false, true),
        (NICS[0], true, false),
        (NICS[1], false, false),
        (NICS[1], false, true),
    ] {
        let what = format!("{nic}, made ready {ahead}, with a note {dies}");
        if ahead {
            let mut pod = routed_pod(1);
            pod.uid = "uid-ahead".into();
            node.route_pod(&pod);
            node.plugger.prepare().await;
            assert_eq!(node.plugger.prepared.waiting(), 1);
        }
        let running = match ahead {
            false => Running::start(&node, 1, nic).await,
            true => ahead_of(&node).await,
        };
        running.lose_device(&node).await;
        if dies {
            // The first thing that a repair writes is its journal entry.
            assert!(killed_after(2, node.plugger.replug(true)).await.is_some());
            settle(&node).await;
            assert_eq!(notes(&node), 1, "{what}");
        }
        let theirs = anothers();
        running.lead_to(&theirs);
        node.restart_daemon();
        let repaired = node.plugger.replug(true).await;
        assert!(repaired.done.is_empty() && repaired.failed.is_empty(), "{what}: {repaired:?}");
        let inside = Netlink::in_namespace(&theirs).await.unwrap();
        assert!(inside.link("eth0").await.unwrap().is_none(), "{what}");
        for (key, value) in SETTINGS {
            let now = theirs.run(move || read_sysctl(key).unwrap()).unwrap();
            assert_eq!(now.trim(), value, "{what}: {key}");
        }
        clean_up(&node).await;
        assert_eq!(node.pod_ports(), Vec::<String>::new(), "{what}");
        assert_eq!(notes(&node), 0, "{what}");
    }
}

async fn ahead_of(node: &Node) -> Running {
    let (mut pod, namespace) = (routed_pod(1), new_namespace());
    pod.uid = "uid-ahead".into();
    let mut request = request(&pod, &namespace, 1);
    let folder = tempfile::tempdir().unwrap();
    request.net_ns = folder.path().join("netns").to_str().unwrap().to_owned();
    let running = Running { pod, namespace, request, folder };
    running.lead_to(&running.namespace);
    node.plugger.add(&running.request).await.unwrap();
    assert!(node.pod_ports()[0].starts_with("wp"), "{:?}", node.pod_ports());
    running
}

/// Its row does not say which namespace it was.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_port_of_an_older_version_is_repaired_by_its_path() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    for nic in NICS {
        let running = Running::start(&node, 1, nic).await;
        let port = node.pod_ports().remove(0);
        let row = node.interface(&port).unwrap();
        assert_eq!(row.external_id("netns_id"), running.namespace.identity().as_deref());
        let without = Operation::mutate("Interface")
            .by_uuid(row.uuid())
            .delete_map_keys("external_ids", ["netns_id"])
            .build();
        node.ovs.commit(vec![without]).await.unwrap();
        assert!(node.plugger.replug(true).await.done.is_empty(), "nothing is missing");
        running.lose_device(&node).await;
        clean_up(&node).await;
        assert_eq!(node.plugger.replug(true).await.done, [port], "{nic}");
        assert!(answers(&running.namespace, "eth0", "10.16.0.1").await, "{nic}");
        let row = node.interface(&node.pod_ports()[0]).unwrap();
        assert_eq!(
            row.external_id("netns_id"),
            running.namespace.identity().as_deref(),
            "it is known from now on"
        );
        node.plugger.del(&running.request).await.unwrap();
    }
}

/// With a long grace a pod serves for hours after it was deleted.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_that_is_deleted_keeps_its_network_until_its_grace_is_over() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let at = |seconds: i64| Some(jiff::Timestamp::now() + jiff::SignedDuration::from_secs(seconds));
    for nic in NICS {
        let running = Running::start(&node, 1, nic).await;
        let port = node.pod_ports().remove(0);
        node.route_pod(&PodView { deleting: true, ends: at(3600), ..running.pod.clone() });
        running.lose_device(&node).await;
        clean_up(&node).await;
        assert_eq!(node.plugger.replug(true).await.done, [port], "{nic}");
        assert_eq!(addresses(&running.namespace, "eth0").await.len(), 2, "{nic}");
        assert!(answers(&running.namespace, "eth0", "10.16.0.1").await, "{nic}");

        for over in [
            PodView { deleting: true, ends: at(-1), ..running.pod.clone() },
            PodView { finished: true, deleting: true, ends: at(3600), ..running.pod.clone() },
        ] {
            node.route_pod(&over);
            if nic == NICS[0] && !node.pod_links().await.is_empty() {
                running.lose_device(&node).await;
            }
            let repaired = node.plugger.replug(true).await;
            assert!(repaired.done.is_empty() && repaired.failed.is_empty(), "{nic}: {repaired:?}");
        }
        clean_up(&node).await;
        if nic == NICS[0] {
            assert_eq!(node.pod_ports(), Vec::<String>::new());
        }
        node.plugger.del(&running.request).await.unwrap();
    }
}

/// Panics once, at a step of that name.
fn breaks_off(step: &'static str) -> (FailpointHook, Arc<AtomicBool>) {
    let broke = Arc::<AtomicBool>::default();
    let seen = broke.clone();
    let death: FailpointHook = Arc::new(move |at| {
        assert!(!at.starts_with(step) || seen.swap(true, Ordering::Relaxed), "breaks off for the test");
        false
    });
    (death, broke)
}

/// The row change is reported only once, and no other event would trigger a retry.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panicked_repair_is_retried_soon() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let running = Running::start(&node, 1, NICS[0]).await;
    let port = node.pod_ports().remove(0);
    let (cancel, changes) = (CancellationToken::new(), broadcast::Sender::new(1024));
    let receiver = hear(&node, &changes, &cancel).await;
    let (death, broke) = breaks_off("take up a port");
    let looking = replug::run(node.plugger.clone(), receiver, Changes::default(), cancel.clone());
    tokio::spawn(dying(death, looking));
    // The ADD recorded the port, so no scan is needed first.
    node.ovs.commit(plan::remove_port(&node.ovs.view(), &port)).await.unwrap();
    until("it broke off", async || broke.load(Ordering::Relaxed)).await;
    until("the port", async || node.interface(&port).is_some()).await;
    assert!(answers(&running.namespace, "eth0", "10.16.0.1").await);
    drop(cancel.drop_guard());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_panicked_holds_up_no_other() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let running = Running::start(&node, 1, NICS[0]).await;
    let (death, broke) = breaks_off("delete link");
    dying(death, node.plugger.del(&running.request)).await.unwrap_err();
    assert!(broke.load(Ordering::Relaxed));
    let again = tokio::time::timeout(Duration::from_secs(20), node.plugger.del(&running.request));
    again.await.expect("it ends").unwrap();
    assert_eq!(node.pod_links().await, Vec::<String>::new());
}
