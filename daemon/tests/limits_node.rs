//! Limits of the node's own port against a real ovs-vswitchd (userspace datapath), with measured rates.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use daemon::base::failpoint::{FailpointHook, dying};
use daemon::host::netlink::Netlink;
use daemon::kube::NodeView;
use daemon::ovs::{BR_INT, PortSpec, plan};
use daemon::pod::qos::{Enforcement, QosReconciler};
use ovsdb::Value;

use crate::support;
use crate::support::drift::run;
use crate::support::rates::{effect, is_near, keep_with_feed, mbits, until};
use crate::support::{Node, wait_view};

const SHAPER: &str = "ovn0_ifb";

fn ovn0() -> PortSpec {
    PortSpec {
        bridge: BR_INT.into(),
        name: "ovn0".into(),
        kind: "internal".into(),
        external_ids: [("iface-id".to_owned(), "node-n1".to_owned())].into(),
        ..PortSpec::default()
    }
}

fn facts(pairs: &[(&str, &str)]) -> NodeView {
    NodeView {
        name: "n1".into(),
        annotations: pairs
            .iter()
            .map(|(key, value)| (crds::keys::pod_key("ovn", key), (*value).to_owned()))
            .collect(),
        ..NodeView::default()
    }
}

/// Without kernel policing the rate holds within 10%, follows changes and is restored after drift.
async fn led_through_a_shaper(node: &Node) {
    let host = &node.host.netlink;
    let asked = facts(&[("ingress_rate", "20"), ("ingress_burst", "1"), ("egress_rate", "8")]);
    node.plugger.cluster.nodes.put("n1".into(), Some(asked));
    until("the new limit", async || {
        node.plugger.limits.get("ovn0").is_some_and(|entry| entry.wanted.policing_rate == 20_000)
    })
    .await;
    assert_eq!(effect(node, "ovn0").unwrap().ingress, Enforcement::NodeShaper);
    let down = mbits(&node.gateway, &node.namespace, "10.16.0.99");
    println!("into the node {down:.2} of 20 Mbit/s, led through {SHAPER}");
    assert!(is_near(down, 20.0), "{down}");
    let port = host.require_link("ovn0").await.unwrap();
    for what in ["link", "filter", "discipline"] {
        let before = host.require_link(SHAPER).await.unwrap();
        match what {
            "link" => host.delete_link(SHAPER).await.unwrap(),
            "filter" => host.end_lead(port.index).await.unwrap(),
            _ => host.delete_root_qdisc(before.index, 0x5745).await.unwrap(),
        }
        until(what, async || {
            let Some(link) = host.link(SHAPER).await.unwrap() else { return false };
            let shapes = host.qdiscs(link.index).await.unwrap().iter().any(|qdisc| qdisc.tbf.is_some());
            shapes && link.up && host.ingress_led_to(port.index).await.unwrap() == Some(link.index)
        })
        .await;
    }
    let down = mbits(&node.gateway, &node.namespace, "10.16.0.99");
    println!("and {down:.2} of 20 Mbit/s after each piece was taken away");
    assert!(is_near(down, 20.0), "{down}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_nodes_annotations_limit_ovn0() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let ovn0 = ovn0();
    node.ovs.apply(|view| plan::ensure_port(view, &ovn0)).await.unwrap();
    let nodes = &node.plugger.cluster.nodes;
    nodes.put("n1".into(), Some(facts(&[("ingress_rate", "50"), ("egress_rate", "8")])));
    let feed = support::underlay::changes(&node).await;
    tokio::spawn(daemon::host::drift::listen(node.host.clone(), feed.clone()));
    let _keeper = keep_with_feed(&node.plugger, &[], feed);
    until("the node's limits", async || effect(&node, "ovn0").is_some()).await;
    let interface = node.interface("ovn0").unwrap();
    let column = |name| interface.column(name).and_then(Value::as_i64);
    // The device is the host's own: what is filtered on the way in, the node receives.
    assert_eq!(column("ingress_policing_rate"), Some(50_000));
    assert_eq!(column("ingress_policing_burst"), Some(40_000));
    let view = node.ovs.view();
    let qos = view.port("ovn0").unwrap().get("qos").unwrap().set_uuids().next().unwrap();
    assert_eq!(view.qos(&qos).unwrap().map_get("external_ids", "iface-id"), Some("node-n1"));
    assert_eq!(view.qos(&qos).unwrap().map_get("other_config", "max-rate"), Some("8000000"));
    let held = effect(&node, "ovn0").unwrap();
    println!("ovn0: {held:?}");
    assert_eq!(held.egress, Enforcement::Htb);
    // A limit reported as enforced is enforced; any other is reported as missing.
    let host = &node.host.netlink;
    node.host.ethtool.tx_checksum_off("ovn0").unwrap();
    let link = host.require_link("ovn0").await.unwrap().index;
    host.set_up(link).await.unwrap();
    host.add_address(link, "10.16.0.99/16".parse().unwrap(), true).await.unwrap();
    let up = mbits(&node.namespace, &node.gateway, "10.16.0.1");
    let down = mbits(&node.gateway, &node.namespace, "10.16.0.99");
    println!("out of the node {up:.2} of 8, into it {down:.2} of 50 Mbit/s");
    assert!(is_near(up, 8.0), "{up}");
    match &held.ingress {
        Enforcement::Police => assert!(down < 50.0 * 1.1, "{down}"),
        Enforcement::NodeShaper => led_through_a_shaper(&node).await,
        Enforcement::Missing(reason) => {
            assert!(reason.contains("act_police") && down > 60.0, "{down} {reason}")
        }
        other => panic!("{other:?}"),
    }
    // The node loop recreates its port.
    let policing =
        |node: &Node| node.interface("ovn0").unwrap().column("ingress_policing_rate").and_then(Value::as_i64);
    let before = policing(&node);
    node.ovs.apply(|view| plan::ensure_port(view, &ovn0)).await.unwrap();
    assert_eq!(policing(&node), before, "the limits are not its business");
    nodes.put("n1".into(), Some(facts(&[])));
    until("their end", async || effect(&node, "ovn0").is_none()).await;
    assert!(host.link(SHAPER).await.unwrap().is_none(), "nothing of them stays");
    assert_eq!(host.ingress_led_to(link).await.unwrap(), None);
    wait_view(&node.ovs, "no rows", |view| view.all_qos().count() + view.all_queues().count() == 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_count_as_missing_only_after_ovs_failed_to_create_ovn0() {
    let mut node = Node::start().await;
    node.vswitchd = None;
    let broken = PortSpec { kind: "unheard-of".into(), ..ovn0() };
    node.ovs.apply(|view| plan::ensure_port(view, &broken)).await.unwrap();
    node.plugger.cluster.nodes.put("n1".into(), Some(facts(&[("ingress_rate", "50")])));
    let mut keeper = QosReconciler::new(node.plugger.clone());
    assert!(keeper.pass(false).await.again);
    assert_eq!(effect(&node, "ovn0"), None);

    node.vswitchd = Some(support::start_vswitchd(&node.namespace, &node.server));
    wait_view(&node.ovs, "the refusal", |view| view.interface("ovn0").unwrap().ofport() == Some(-1)).await;
    keeper.pass(false).await;
    let held = effect(&node, "ovn0").unwrap().ingress;
    assert!(matches!(&held, Enforcement::Missing(why) if why.contains("has no device")), "{held:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redirect_is_added_although_ovs_deletes_the_qdisc_meanwhile() {
    let namespace = support::new_namespace();
    let netlink = Netlink::in_namespace(&namespace).await.unwrap();
    run(&namespace, "ip link add ovn0 type veth peer name target");
    let port = netlink.require_link("ovn0").await.unwrap().index;
    let target = netlink.require_link("target").await.unwrap().index;

    let deleted = Arc::new(AtomicBool::new(false));
    let once = deleted.clone();
    let interfere: FailpointHook = Arc::new(move |step| {
        if step == "add ingress qdisc" && !once.swap(true, Ordering::Relaxed) {
            run(&namespace, "tc qdisc del dev ovn0 ingress");
        }
        false
    });
    dying(interfere, netlink.lead_ingress(port, target)).await.unwrap();

    assert!(deleted.load(Ordering::Relaxed));
    assert_eq!(netlink.ingress_led_to(port).await.unwrap(), Some(target));
}
