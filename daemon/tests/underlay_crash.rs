//! Crashes after every step of bridging and restoring a NIC. The node keeps its addresses and default route
//! throughout, and the next daemon converges in either direction.

use daemon::kube::ProviderNetworkView;

use crate::support::Node;
use crate::support::crash::{killed_after, settle};
use crate::support::underlay::{CONFIGURE, Reconciler, Wire, carried, plain, reachable, sh};

const RECORD: &str = "weir-nic-net1";

fn network(exchange: bool) -> ProviderNetworkView {
    ProviderNetworkView {
        name: "net1".into(),
        default_interface: "eth1".into(),
        exchange_link_name: exchange,
        ..ProviderNetworkView::default()
    }
}

async fn every_step(exchange: bool) {
    // Why a pass failed is in the log.
    let _ = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_test_writer().try_init();
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = carried(&node.namespace, "eth1");
    let bridge = if exchange { "eth1" } else { "br-net1" };
    let mut survived = [0, 0];
    // Crashes while bridging (0) or restoring (1) the NIC; the next daemon continues or reverts.
    for dies_at in [0, 1] {
        for turn in [false, true] {
            for steps in 1.. {
                if dies_at == 1 {
                    agent.put(network(exchange));
                    assert!(agent.start(&node).pass().await, "in, before step {steps}");
                }
                let wanted =
                    |there: bool| if there { agent.put(network(exchange)) } else { agent.drop("net1") };
                wanted(dies_at == 0);
                let mut underlay = agent.start(&node);
                let died = killed_after(steps, underlay.pass()).await;
                drop(underlay);
                settle(&node).await;
                let what = format!(
                    "exchange {exchange}, {dies_at}, died after step {steps} ({died:?}), turn {turn}"
                );
                reachable(&node, RECORD, &what, dies_at == 1);
                let there = (dies_at == 0) != turn;
                wanted(there);
                assert!(agent.start(&node).pass().await, "{what}");
                reachable(&node, RECORD, &what, false);
                if there {
                    assert_eq!(plain(&carried(&node.namespace, bridge)), plain(&before), "{what}");
                    agent.drop("net1");
                    assert!(agent.start(&node).pass().await, "{what}");
                }
                assert_eq!(plain(&carried(&node.namespace, "eth1")), plain(&before), "{what}");
                if !exchange {
                    assert_eq!(carried(&node.namespace, "eth1"), before, "{what}");
                }
                let view = node.ovs.view();
                assert!(view.bridge(bridge).is_none() && view.port("eth1").is_none(), "{what}");
                assert!(view.root_external_ids().all(|(key, _)| !key.starts_with("weir-")), "{what}");
                assert!(view.root_external_id("ovn-bridge-mappings").is_none(), "{what}");
                if died.is_none() {
                    break;
                }
                survived[dies_at] += 1;
            }
        }
    }
    println!("exchange {exchange}: deaths survived: {survived:?}");
    assert!(survived[0] >= 40 && survived[1] >= 20, "{survived:?}");
}

/// The journal shows a completed move, but the NIC has its addresses again, as after a boot or while OVS is down.
/// The daemon crashes while moving them once more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_every_step_of_a_repeated_nic_move() {
    let _ = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_test_writer().try_init();
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    agent.put(network(false));
    for steps in 1.. {
        assert!(agent.start(&node).pass().await, "before step {steps}");
        let record = node.ovs.view().root_external_id(RECORD).unwrap().to_owned();
        assert!(record.contains(r#""moved":true"#), "{record}");
        let reconfigure =
            "sysctl -qw net.ipv6.conf.eth1.disable_ipv6=0; ip addr flush dev br-net1 scope global
            ip -6 route flush dev br-net1; ip -6 route flush table 100";
        sh(&node.namespace, reconfigure);
        sh(&node.namespace, &CONFIGURE.replace("NIC", "eth1"));
        let mut underlay = agent.start(&node);
        let died = killed_after(steps, underlay.pass()).await;
        drop(underlay);
        settle(&node).await;
        let what = format!("died after step {steps} ({died:?})");
        reachable(&node, RECORD, &what, false);
        assert!(agent.start(&node).pass().await, "{what}");
        reachable(&node, RECORD, &what, false);
        assert_eq!(plain(&carried(&node.namespace, "br-net1")), before, "{what}");
        if died.is_none() {
            assert!(steps > 25, "{steps}");
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_every_step_of_a_nic_move() {
    every_step(false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_every_step_of_a_nic_move_with_swapped_names() {
    every_step(true).await;
}
