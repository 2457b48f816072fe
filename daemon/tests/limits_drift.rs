//! QoS under external interference: foreign filters, a hanging OVS, deleted namespaces and pods.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use daemon::base::failpoint::{FailpointHook, dying};
use daemon::host::hostnet::HostNet;
use daemon::host::netlink::{Netlink, Veth};
use daemon::host::sys::Namespace;
use daemon::kube::PodView;
use daemon::ovs::{self, PortQos, View};
use daemon::pod::plug::names;
use daemon::pod::qos::{End, Enforcement, PodEnd, QosReconciler, settle as hold};
use nix::sys::signal::{Signal, kill};
use ovsdb::{AtomMap, Operation};
use test_support::WAIT;

use crate::support::crash::{killed_after, settle};
use crate::support::drift::run;
use crate::support::rates::{
    annotate, effect, egress_word, events_of, keep_with_feed, restarted, root_qdisc, until,
};
use crate::support::{Node, new_namespace, path_of, request, routed_pod, wait_view};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_that_does_not_police_is_no_limit() {
    let (outside, pod) = (new_namespace(), new_namespace());
    let host = HostNet::open(outside.clone()).await.unwrap();
    let veth =
        Veth { name: "a_h", peer: "eth0", peer_mac: None, peer_namespace: Some(&pod), mtu: Some(1400) };
    host.netlink.add_veth(&veth).await.unwrap();
    let inside = Netlink::in_namespace(&pod).await.unwrap();
    let index = inside.require_link("eth0").await.unwrap().index;
    let link = host.netlink.require_link("a_h").await.unwrap();
    let wanted = PortQos { policing_rate: 10_000, policing_burst: 8000, discipline: None };
    let end = End::Pod(PodEnd { netlink: &inside, index, mtu: 1400 });
    let look = async || hold(&host.netlink, Some(&link), end, false, &wanted).await.unwrap().egress;
    assert_eq!(look().await, Enforcement::PodShaper, "nothing polices");
    // A foreign filter that matches all packets.
    run(&outside, "tc qdisc add dev a_h ingress");
    run(
        &outside,
        "tc filter add dev a_h parent ffff: protocol all prio 10 u32 match u32 0 0 \
         action mirred egress mirror dev lo",
    );
    assert_eq!(look().await, Enforcement::PodShaper);
    assert_eq!(root_qdisc(&pod).await.as_deref(), Some("tbf"), "the pod's own limit stays");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pod_that_is_gone_is_counted_no_more() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (mut pod, namespace) = (routed_pod(1), new_namespace());
    annotate(&mut pod, &[("egress_rate", "10")]);
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    node.plugger.add(&request).await.unwrap();
    let counted = || {
        let text = node.plugger.metrics.render();
        let series =
            format!("weir_limited_interfaces{{direction=\"egress\",mechanism=\"{}\"}} ", egress_word());
        let line = text.lines().find_map(|line| line.strip_prefix(&series)).unwrap();
        line.parse::<u32>().unwrap()
    };
    assert_eq!(counted(), 1);
    node.plugger.del(&request).await.unwrap();
    QosReconciler::new(node.plugger.clone()).pass(false).await;
    assert_eq!(counted(), 0);
}

/// The rate configured for the port's shaper.
fn max_rate(view: &View, port: &str) -> Option<String> {
    let qos = view.port(port)?.get("qos")?.set_uuids().next()?;
    view.qos(&qos)?.map_get("other_config", "max-rate").map(str::to_owned)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_ovs_is_waited_for_and_the_change_reported_once() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (mut pod, namespace) = (routed_pod(2), new_namespace());
    annotate(&mut pod, &[("ingress_rate", "20")]);
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    let name = names::host_nic(&request.container_id, "eth0");
    node.plugger.add(&request).await.unwrap();
    let vswitchd = node.vswitchd_pid();
    let events = events_of(&node, async |plugger| {
        let mut keeper = QosReconciler::new(plugger.clone());
        assert!(!keeper.pass(true).await.again);
        assert_eq!(plugger.limits.get(&name).unwrap().effect.ingress, Enforcement::Htb);
        kill(vswitchd, Signal::SIGSTOP).unwrap();
        annotate(&mut pod, &[("ingress_rate", "5")]);
        node.route_pod(&pod);
        for pass in 0..4 {
            assert!(keeper.pass(pass % 2 == 1).await.again, "pass {pass}");
            assert_eq!(max_rate(&node.ovs.view(), &name).as_deref(), Some("5000000"), "pass {pass}");
        }
        kill(vswitchd, Signal::SIGCONT).unwrap();
        wait_view(&node.ovs, "the switch again", |view| {
            let (asked, acted) = view.configurations();
            acted >= asked
        })
        .await;
        for pass in 0..3 {
            assert!(!keeper.pass(true).await.again, "pass {pass}");
        }
        let entry = plugger.limits.get(&name).unwrap();
        assert_eq!(
            (entry.wanted.discipline.unwrap().kind(), entry.effect.ingress),
            ("linux-htb", Enforcement::Htb)
        );
    })
    .await;
    let about = |(reason, _): &&(String, String)| reason.contains("QoS");
    let about: Vec<_> = events.iter().filter(about).collect();
    assert!(matches!(about[..], [(reason, _)] if reason == "PodQoSUpdated"), "{events:?}");
}

/// The limits stay enforced, even by a daemon that never saw the valid annotation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_stay_while_an_annotation_is_invalid() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (mut pod, namespace) = (routed_pod(6), new_namespace());
    annotate(&mut pod, &[("egress_rate", "10"), ("ingress_rate", "20")]);
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    let name = names::host_nic(&request.container_id, "eth0");
    node.plugger.add(&request).await.unwrap();
    let held = node.plugger.limits.get(&name).unwrap();
    annotate(&mut pod, &[("egress_rate", "much")]);
    node.route_pod(&pod);
    let inside = Netlink::in_namespace(&namespace).await.unwrap();
    let index = inside.require_link("eth0").await.unwrap().index;
    inside.delete_root_qdisc(index, 0x5745).await.unwrap();
    let events = events_of(&node, async |plugger| {
        assert!(!QosReconciler::new(plugger.clone()).pass(true).await.again);
        assert_eq!(plugger.limits.get(&name), Some(held));
    })
    .await;
    assert_eq!(root_qdisc(&namespace).await.as_deref(), Some("tbf"));
    let events: Vec<&str> = events.iter().map(|(reason, _)| reason.as_str()).collect();
    assert_eq!(events, ["ValidatePodNetworkFailed"]);
}

async fn note_namespace(node: &Node, port: &str, path: &str, identity: &str) {
    let mut pairs: AtomMap = [("pod_netns".into(), path.into())].into_iter().collect();
    let row = || Operation::mutate("Interface").by_uuid(node.interface(port).unwrap().uuid());
    let mut operations = Vec::new();
    if identity.is_empty() {
        operations.push(row().delete_map_keys("external_ids", ["netns_id"]).build());
    } else {
        pairs.extend([("netns_id".into(), identity.into())]);
    }
    operations.push(row().set_map("external_ids", pairs).build());
    node.ovs.commit(operations).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_namespace_is_not_shaped() {
    let node = Node::on("netdev").await;
    let _controller = node.play_ovn_controller();
    let (other, theirs) = (routed_pod(3), new_namespace());
    node.route_pod(&other);
    node.plugger.add(&request(&other, &theirs, 1)).await.unwrap();
    let index = async |namespace: &Namespace| {
        Netlink::in_namespace(namespace).await.unwrap().require_link("eth0").await.unwrap().index
    };
    for (n, kind) in [(4, "veth-pair"), (5, "internal-port")] {
        let (mut pod, namespace) = (routed_pod(n), new_namespace());
        annotate(&mut pod, &[("pod_nic_type", kind)]);
        node.route_pod(&pod);
        let request = request(&pod, &namespace, 1);
        node.plugger.add(&request).await.unwrap();
        let name = match kind {
            "veth-pair" => names::host_nic(&request.container_id, "eth0"),
            _ => names::container_nic(&request.container_id, "eth0"),
        };
        if kind == "veth-pair" {
            assert_eq!(index(&namespace).await, index(&theirs).await, "nothing but the namespace differs");
        }
        annotate(&mut pod, &[("egress_rate", "10")]);
        node.route_pod(&pod);
        let mut keeper = QosReconciler::new(node.plugger.clone());
        // Older versions did not record the namespace identity.
        let noted = namespace.identity().unwrap();
        for (somebody_elses, noted) in
            [(&theirs, noted.as_str()), (&node.namespace, &noted), (&theirs, ""), (&node.namespace, "")]
        {
            // The pod's process exited and its PID was reused.
            note_namespace(&node, &name, &path_of(somebody_elses), noted).await;
            assert!(!keeper.pass(true).await.again);
            let egress = effect(&node, &name).unwrap().egress;
            assert!(
                matches!(&egress, Enforcement::Missing(reason) if reason.contains("unreachable")),
                "{egress:?}"
            );
            assert_ne!(root_qdisc(&theirs).await.as_deref(), Some("tbf"), "{kind}");
            for link in node.host.netlink.links().await.unwrap() {
                let qdiscs = node.host.netlink.qdiscs(link.index).await.unwrap();
                assert!(qdiscs.iter().all(|qdisc| qdisc.tbf.is_none()), "{kind} {} {qdiscs:?}", link.name);
            }
        }
        note_namespace(&node, &name, &request.net_ns, &noted).await;
        assert!(!keeper.pass(true).await.again);
        assert_eq!(effect(&node, &name).unwrap().egress, Enforcement::PodShaper, "{kind}");
    }
}

/// The intermediate rows record the target, so it survives a crash even with invalid annotations.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_survive_a_daemon_that_dies_while_they_are_set_up() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    for (n, before, after) in [
        // The qdisc was deleted externally.
        (7, [("ingress_rate", "20"), ("egress_rate", "10")], None),
        // OVS applies new netem values only after the old ones are removed.
        (8, [("latency", "20"), ("limit", "100")], Some(("latency", "40"))),
    ] {
        let mut died_between = 0;
        for steps in 1.. {
            let (mut pod, namespace) = (routed_pod(n), new_namespace());
            annotate(&mut pod, &before);
            node.route_pod(&pod);
            let request = request(&pod, &namespace, 1);
            let name = names::host_nic(&request.container_id, "eth0");
            node.plugger.add(&request).await.unwrap();
            QosReconciler::new(node.plugger.clone()).pass(true).await;
            if let Some(after) = after {
                annotate(&mut pod, &[after]);
                node.route_pod(&pod);
            }
            let wanted = wanted_of(&pod);
            let link = node.host.netlink.require_link(&name).await.unwrap();
            if after.is_none() {
                node.host.netlink.delete_root_qdisc(link.index, 1).await.unwrap();
            }
            let died = killed_after(steps, QosReconciler::new(restarted(&node)).pass(true)).await;
            settle(&node).await;
            let what = format!("{before:?}, died after step {steps} ({died:?})");
            let rows = ovs::qos::read(&node.ovs.view(), &name);
            assert_eq!(rows.as_ref(), Some(&wanted), "{what}");
            let without =
                node.ovs.view().port(&name).unwrap().get("qos").unwrap().set_uuids().next().is_none();
            died_between += u32::from(without);
            annotate(&mut pod, &[("ingress_rate", "much"), ("latency", "much")]);
            node.route_pod(&pod);
            let plugger = restarted(&node);
            let mut keeper = QosReconciler::new(plugger.clone());
            for _ in 0..3 {
                keeper.pass(true).await;
            }
            let row = node.interface(&name).unwrap();
            assert_eq!(row.external_id("limits_to_come"), None, "{what}");
            assert_eq!(ovs::qos::read(&node.ovs.view(), &name), Some(wanted), "{what}");
            assert!(node.ovs.view().port(&name).unwrap().get("qos").unwrap().set_uuids().next().is_some());
            if after.is_none() {
                assert_eq!(plugger.limits.get(&name).unwrap().effect.ingress, Enforcement::Htb, "{what}");
            }
            node.plugger.del(&request).await.unwrap();
            if died.is_none() {
                break;
            }
        }
        assert!(died_between > 0, "{before:?}");
    }
}

fn wanted_of(pod: &PodView) -> PortQos {
    daemon::pod::qos::limits::read(|key| pod.annotation("ovn", key)).unwrap().qos
}

/// A pass that timed out on OVS is followed by another verification, rather than waiting for the resync.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_verification_is_retried_soon() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (mut pod, namespace) = (routed_pod(9), new_namespace());
    annotate(&mut pod, &[("ingress_rate", "20")]);
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    let name = names::host_nic(&request.container_id, "eth0");
    node.plugger.add(&request).await.unwrap();
    let changes = tokio::sync::broadcast::Sender::new(16);
    let _keeping = keep_with_feed(&node.plugger, &[], changes.clone());
    let host = &node.host.netlink;
    let index = host.require_link(&name).await.unwrap().index;
    let shaped = async || host.htb_ceiling(index, 1).await.unwrap().is_some();
    until("the limit holds", async || shaped().await && effect(&node, &name).is_some()).await;
    // The first pass is over.
    tokio::time::sleep(Duration::from_secs(3)).await;
    let vswitchd = node.vswitchd_pid();
    kill(vswitchd, Signal::SIGSTOP).unwrap();
    host.delete_root_qdisc(index, 1).await.unwrap();
    let (asked, _) = node.ovs.view().configurations();
    changes.send(daemon::host::netlink::Change::Traffic).unwrap();
    wait_view(&node.ovs, "both writes", |view| view.configurations().0 >= asked + 2).await;
    // The pass has given up waiting for OVS.
    tokio::time::sleep(Duration::from_secs(11)).await;
    kill(vswitchd, Signal::SIGCONT).unwrap();
    let begin = std::time::Instant::now();
    until("the limit holds again", shaped).await;
    assert!(begin.elapsed() < Duration::from_secs(15), "{:?}", begin.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_that_is_changed_just_after_its_repair_is_repaired_again() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (mut pod, namespace) = (routed_pod(1), new_namespace());
    annotate(&mut pod, &[("ingress_rate", "20")]);
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    let name = names::host_nic(&request.container_id, "eth0");
    node.plugger.add(&request).await.unwrap();
    let mut keeper = QosReconciler::new(node.plugger.clone());
    keeper.pass(true).await;
    run(&node.namespace, &format!("tc qdisc del dev {name} root"));

    // A repair is two commits. The rate changes between the second and the check of its result.
    let commits = Arc::new(AtomicUsize::new(0));
    let (count, host, port) = (commits.clone(), node.namespace.clone(), name.clone());
    let interfere: FailpointHook = Arc::new(move |step| {
        if step == "commit" && count.fetch_add(1, Ordering::Relaxed) == 1 {
            let repaired = WAIT.within(crate::support::BEFORE_RESYNC).until_blocking(|| {
                run(&host, &format!("tc class show dev {port} classid 1:1")).contains("ceil 20Mbit")
            });
            assert!(repaired, "the rate was not repaired");
            run(
                &host,
                &format!("tc class change dev {port} parent 1:fffe classid 1:1 htb rate 1mbit ceil 1mbit"),
            );
        }
        false
    });
    dying(interfere, keeper.pass(true)).await;
    assert!(commits.load(Ordering::Relaxed) >= 2);
    keeper.pass(true).await;
    assert_eq!(effect(&node, &name).unwrap().ingress, Enforcement::Htb);
}
