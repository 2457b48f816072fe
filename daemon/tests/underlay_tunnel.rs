//! Bridging and restoring the userspace datapath's tunnel NIC, with crashes after every step and migration of the
//! legacy journal.

use std::collections::BTreeMap;

use daemon::node::init::StepError;
use daemon::node::underlay::{Underlay, tunnel_is_recorded};
use daemon::ovs::{BridgeSpec, PortSpec, plan};

use crate::support::Node;
use crate::support::crash::{killed_after, settle};
use crate::support::underlay::{Reconciler, Wire, carried, plain, reachable, sh};

const BRIDGE: &str = "br-phy";
const RECORD: &str = "weir-tunnel-nic";

async fn moves_in(node: &Node, underlay: &Underlay) -> Result<(), StepError> {
    let recorded = underlay.tunnel_record(&node.ovs.view(), BRIDGE).await?;
    let nic = node.host.netlink.require_link("eth1").await.unwrap();
    underlay.tunnel_in(BRIDGE, &nic, recorded).await
}

async fn restore_nic(node: &Node, underlay: &Underlay) -> Result<(), StepError> {
    match underlay.tunnel_record(&node.ovs.view(), BRIDGE).await? {
        Some(journal) => underlay.tunnel_home(BRIDGE, journal).await,
        None => Ok(()),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_every_step_of_a_tunnel_nic_move() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = carried(&node.namespace, "eth1");
    let mut survived = [0, 0];
    // Crashes while bridging (0) or restoring (1) the NIC; the next daemon continues or reverts.
    for dies_at in [0, 1] {
        for turn in [false, true] {
            for steps in 1.. {
                let underlay = agent.start(&node);
                if dies_at == 1 {
                    moves_in(&node, &underlay).await.unwrap();
                }
                let died = match dies_at {
                    0 => killed_after(steps, moves_in(&node, &underlay)).await,
                    _ => killed_after(steps, restore_nic(&node, &underlay)).await,
                };
                settle(&node).await;
                let what = format!("{dies_at}, died after step {steps} ({died:?}), turn {turn}");
                reachable(&node, RECORD, &what, dies_at == 1);
                let underlay = agent.start(&node);
                if (dies_at == 0) != turn {
                    moves_in(&node, &underlay).await.unwrap();
                    assert_eq!(plain(&carried(&node.namespace, BRIDGE)), plain(&before), "{what}");
                    assert_eq!(carried(&node.namespace, "eth1"), "", "{what}");
                }
                restore_nic(&node, &underlay).await.unwrap();
                reachable(&node, RECORD, &what, false);
                assert_eq!(carried(&node.namespace, "eth1"), before, "{what}");
                let view = node.ovs.view();
                assert!(view.bridge(BRIDGE).is_none() && !tunnel_is_recorded(&view, BRIDGE), "{what}");
                if died.is_none() {
                    break;
                }
                survived[dies_at] += 1;
            }
        }
    }
    println!("deaths survived: {survived:?}");
    assert!(survived[0] >= 40 && survived[1] >= 20, "{survived:?}");
}

/// OVS was restarted, so the addresses are only in the bridge's legacy journal.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_legacy_journal_is_migrated() {
    let node = Node::start().await;
    let _wire = Wire::bare(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let old = [
        ("vendor", "kube-ovn"),
        ("weir-nic", "eth1"),
        ("weir-nic-addresses", "10.9.0.11/24,fd09::11/64"),
        (
            "weir-nic-routes",
            r#"[{"destination":"0.0.0.0/0","gateway":"10.9.0.1","table":254,"protocol":4,"link_scope":false,"onlink":false}]"#,
        ),
    ];
    let bridge = BridgeSpec {
        name: BRIDGE.into(),
        datapath_type: "netdev".into(),
        external_ids: old.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        ..BridgeSpec::default()
    };
    node.ovs.apply(|view| plan::ensure_bridge(view, &bridge)).await.unwrap();
    let port = PortSpec { bridge: BRIDGE.into(), name: "eth1".into(), ..PortSpec::default() };
    node.ovs.apply(|view| plan::ensure_port(view, &port)).await.unwrap();
    let underlay = agent.start(&node);
    moves_in(&node, &underlay).await.unwrap();
    let carries = |link: &str| {
        let text = sh(&node.namespace, &format!("ip -o addr show dev {link}; ip route show dev {link}"));
        ["10.9.0.11/24", "fd09::11/64", "default via 10.9.0.1"].map(|needed| text.contains(needed))
    };
    assert_eq!(carries(BRIDGE), [true; 3]);
    let row = node.ovs.view().bridge(BRIDGE).unwrap().clone();
    let left: BTreeMap<&str, Option<&str>> =
        old.iter().map(|(key, _)| (*key, row.map_get("external_ids", key))).collect();
    assert_eq!(left.values().flatten().collect::<Vec<_>>(), [&"kube-ovn"], "{left:?}");
    assert!(node.ovs.view().root_external_id(RECORD).is_some());
    restore_nic(&node, &underlay).await.unwrap();
    assert_eq!(carries("eth1"), [true; 3]);
    assert!(!tunnel_is_recorded(&node.ovs.view(), BRIDGE));
}

/// The host gives the NIC another address; the daemon dies after any step of what follows, and the NIC is restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_address_is_not_restored_to_the_tunnel_nic() {
    let node = Node::start().await;
    let _wire = Wire::bare(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    for steps in 1.. {
        sh(&node.namespace, "ip addr flush dev eth1; ip addr add 10.9.0.11/24 dev eth1");
        moves_in(&node, &agent.start(&node)).await.unwrap();
        sh(&node.namespace, "ip addr add 10.9.0.99/24 dev eth1");
        let died = killed_after(steps, moves_in(&node, &agent.start(&node))).await;
        settle(&node).await;
        // Under another name too.
        let renamed = "ip link set eth1 down; ip link set eth1 name lan1; ip link set lan1 up";
        sh(&node.namespace, renamed);
        restore_nic(&node, &agent.start(&node)).await.unwrap();
        let has = carried(&node.namespace, "lan1");
        let what = format!("died after step {steps} ({died:?}): {has}");
        assert!(has.contains("10.9.0.99/24") && !has.contains("10.9.0.11/24"), "{what}");
        sh(&node.namespace, "ip link set lan1 down; ip link set lan1 name eth1; ip link set eth1 up");
        if died.is_none() {
            assert!(steps > 8, "{steps}");
            return;
        }
    }
}
