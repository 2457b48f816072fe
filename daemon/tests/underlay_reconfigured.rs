//! A bridge follows the host's configuration: VIPs can be removed again, and addresses that the host has dropped
//! stay dropped across crashes.

use std::task::Poll;

use daemon::kube::ProviderNetworkView;
use daemon::node::underlay::member::DesiredNetwork;
use daemon::ovs::{PortSpec, plan};

use crate::support::crash::{killed_after, settle};
use crate::support::underlay::{CONFIGURE, Reconciler, Wire, carried, plain, sh};
use crate::support::{Node, wait_view};

fn network(vlans: bool) -> ProviderNetworkView {
    ProviderNetworkView {
        name: "net1".into(),
        default_interface: "eth1".into(),
        preserve_vlan_interfaces: vlans,
        ..ProviderNetworkView::default()
    }
}

/// keepalived and kube-vip add such addresses to the NIC and remove them from whichever link has them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vip_removed_from_the_bridge_stays_removed() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let own = plain(&carried(&node.namespace, "eth1"));
    agent.want("net1", "eth1");
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    let on = |link: &str, address: &str| carried(&node.namespace, link).contains(address);
    let vips = ["10.9.0.100/32", "10.9.0.101/32", "fd09::100/128", "fd09::101/128"];
    sh(&node.namespace, "sysctl -qw net.ipv6.conf.eth1.disable_ipv6=0");
    for vip in vips {
        sh(&node.namespace, &format!("ip addr add {vip} dev eth1 nodad"));
    }
    sh(&node.namespace, "ip route add 10.90.0.0/16 via 10.9.0.1 dev eth1 onlink src 10.9.0.100");
    assert!(underlay.pass().await);
    assert!(vips.iter().all(|vip| on("br-net1", vip)) && on("br-net1", "10.90.0.0/16"));
    let taken = "ip addr del 10.9.0.100/32 dev br-net1; ip addr del fd09::100/128 dev br-net1
        ip addr del 10.9.1.11/24 dev br-net1";
    sh(&node.namespace, taken);
    for _ in 0..2 {
        assert!(underlay.pass().await);
        assert!(!on("br-net1", "10.9.0.100/32") && !on("br-net1", "fd09::100/128"));
        assert!(!on("br-net1", "10.90.0.0/16"), "nothing speaks of it any more");
        assert!(on("br-net1", "10.9.1.11/24"), "the host's own comes back");
    }
    assert!(on("br-net1", "10.9.0.101/32") && on("br-net1", "fd09::101/128"), "others stay");
    // If all addresses were lost, all are restored, wherever the daemon crashes.
    let whole = plain(&carried(&node.namespace, "br-net1"));
    for steps in 1.. {
        sh(&node.namespace, "ip addr flush dev br-net1 scope global");
        let died = killed_after(steps, agent.start(&node).pass()).await;
        settle(&node).await;
        assert!(agent.start(&node).pass().await);
        assert_eq!(plain(&carried(&node.namespace, "br-net1")), whole, "died after step {steps} ({died:?})");
        if died.is_none() {
            assert!(steps > 10, "{steps}");
            break;
        }
    }
    // A VIP can be added again, and one removed just before teardown is not restored.
    sh(&node.namespace, "ip addr add 10.9.0.100/32 dev eth1; ip addr del 10.9.0.101/32 dev br-net1");
    assert!(underlay.pass().await);
    assert!(on("br-net1", "10.9.0.100/32"));
    sh(&node.namespace, "ip addr del 10.9.0.100/32 dev br-net1; ip addr del fd09::101/128 dev br-net1");
    agent.drop("net1");
    assert!(underlay.pass().await);
    assert_eq!(plain(&carried(&node.namespace, "eth1")), own);
}

/// The same of the port that stands for a VLAN link (here Kube-OVN's, which needs no VLANs of the kernel).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vip_removed_from_a_vlan_port_stays_removed() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    agent.put(network(true));
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    let ids = [("vendor", "kube-ovn"), ("provider-vlan-interface", "eth1.5")];
    let port = PortSpec {
        bridge: "br-net1".into(),
        name: "br-net1-vlan5".into(),
        kind: "internal".into(),
        tag: Some(5),
        port_external_ids: ids.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        ..PortSpec::default()
    };
    node.ovs.apply(|view| plan::ensure_port(view, &port)).await.unwrap();
    wait_view(&node.ovs, "the port", |view| {
        view.interface("br-net1-vlan5").is_some_and(|i| i.ofport() > Some(0))
    })
    .await;
    let configure = "ip link set br-net1-vlan5 up; ip addr add 10.5.0.11/24 dev br-net1-vlan5
        ip addr add 10.5.1.11/24 dev br-net1-vlan5; ip addr add 10.5.0.100/32 dev br-net1-vlan5";
    sh(&node.namespace, configure);
    let carries = || {
        let now = carried(&node.namespace, "br-net1-vlan5");
        ["10.5.0.11/24", "10.5.1.11/24", "10.5.0.100/32"].map(|address| now.contains(address))
    };
    assert!(underlay.pass().await);
    assert_eq!(carries(), [true; 3]);
    sh(&node.namespace, "ip addr flush dev br-net1-vlan5");
    assert!(underlay.pass().await);
    assert_eq!(carries(), [true; 3], "all was lost");
    sh(
        &node.namespace,
        "ip addr del 10.5.0.100/32 dev br-net1-vlan5; ip addr del 10.5.1.11/24 dev br-net1-vlan5",
    );
    for _ in 0..2 {
        assert!(underlay.pass().await);
        assert_eq!(carries(), [true, true, false]);
    }
}

/// The host gives the NIC another address. The daemon dies after any step of what follows, and the network leaves, or not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_address_is_not_restored() {
    let _ = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_test_writer().try_init();
    let node = Node::start().await;
    let _wire = Wire::bare(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let configure = |link: &str| sh(&node.namespace, &CONFIGURE.replace("NIC", link));
    for leaves in [true, false] {
        for steps in 1.. {
            let bare =
                "ip addr flush dev eth1; ip -6 route flush dev eth1; ip -6 route flush table 100 || true
                sysctl -qw net.ipv6.conf.eth1.disable_ipv6=0";
            sh(&node.namespace, bare);
            configure("eth1");
            agent.put(network(false));
            assert!(agent.start(&node).pass().await);
            sh(&node.namespace, "ip addr add 10.9.0.99/24 dev eth1");
            let died = killed_after(steps, agent.start(&node).pass()).await;
            settle(&node).await;
            let what = format!("died after step {steps} ({died:?}), leaves: {leaves}");
            if leaves {
                agent.drop("net1");
            }
            assert!(agent.start(&node).pass().await, "{what}");
            let has = carried(&node.namespace, if leaves { "eth1" } else { "br-net1" });
            assert!(has.contains("10.9.0.99/24") && has.contains("fd09::11/64"), "{what}: {has}");
            for gone in ["10.9.0.11/24", "10.9.0.12/24", "10.9.1.11/24"] {
                assert!(!has.contains(gone), "{what}: {has}");
            }
            agent.drop("net1");
            assert!(agent.start(&node).pass().await, "{what}");
            if died.is_none() {
                assert!(steps > 10, "{steps}");
                break;
            }
        }
    }
}

/// Another step fails, now and for long.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_addresses_are_removed_even_if_another_step_fails() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    agent.put(network(false));
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    // Someone else's link.
    agent.put(ProviderNetworkView { vlan_interfaces: vec!["gw-port".into()], ..network(false) });
    sh(&node.namespace, "ip addr add 10.9.0.99/24 dev eth1");
    assert!(!underlay.pass().await);
    let has = carried(&node.namespace, "br-net1");
    assert!(has.contains("10.9.0.99/24") && !has.contains("10.9.0.11/24"), "{has}");
}

/// Asked of ovs-vswitchd, not of its database.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_vlan_changes_reach_ovs() {
    let node = Node::start().await;
    let _wire = Wire::bare(&node, "eth1").await;
    let underlay = Reconciler::new(&node).start(&node);
    for trunks in [&[0][..], &[0, 5], &[0, 7], &[0, 5, 7], &[0]] {
        let trunks = trunks.iter().copied().collect();
        let desired = DesiredNetwork {
            network: "net1".into(),
            nic: "eth1".into(),
            trunks,
            ..DesiredNetwork::default()
        };
        underlay.ensure(&desired).await.unwrap();
        assert!(node.ovs.applied().await);
        let trace = ["ofproto/trace", "br-net1", "in_port=eth1,dl_vlan=5"];
        let trace = node.server.root().run("usr/bin/ovs-appctl", node.server.directory(), &trace).unwrap();
        assert_eq!(trace.contains("actions: drop"), !desired.trunks.contains(&5), "{desired:?}: {trace}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_network_is_repaired_from_its_journal_without_an_api_server() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let before = plain(&carried(&node.namespace, "eth1"));
    let desired = DesiredNetwork {
        network: "net1".into(),
        nic: "eth1".into(),
        trunks: [0, 7].into(),
        ..DesiredNetwork::default()
    };
    Reconciler::new(&node).start(&node).ensure(&desired).await.unwrap();
    sh(&node.namespace, "ip addr flush dev br-net1 scope global");
    assert!(Reconciler::cut_off().start(&node).pass().await);
    assert_eq!(plain(&carried(&node.namespace, "br-net1")), before);
    assert_eq!(node.ovs.view().port("eth1").unwrap().get("trunks"), Some(&ovsdb::Value::integers([0, 7])));
}

/// Enabling IPv6 precedes adding an address. Here it happens at each of a pass's await points in turn.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ipv6_that_is_switched_on_in_the_middle_of_a_pass_stays_on() {
    const OFF: &str = "/proc/sys/net/ipv6/conf/eth1/disable_ipv6";
    let node = Node::on("netdev").await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    agent.want("net1", "eth1");
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    // How often a pass has to wait varies: the last wait is behind when many passes have ended before it.
    let (mut at, mut short) = (1, 0);
    while short < 20 {
        let (mut pass, mut polls) = (std::pin::pin!(underlay.pass()), 0);
        let ended = std::future::poll_fn(|context| {
            polls += 1;
            if polls == at { Poll::Ready(false) } else { pass.as_mut().poll(context).map(|_| true) }
        });
        if ended.await {
            short += 1;
            continue;
        }
        sh(&node.namespace, &format!("echo 0 > {OFF}"));
        // A pass that has seen it waits for a quiet period, which the test does not wait out.
        let _ = tokio::time::timeout(std::time::Duration::from_millis(100), pass).await;
        assert_eq!(sh(&node.namespace, &format!("cat {OFF}; echo 1 > {OFF}")), "0\n", "at wait {at}");
        (at, short) = (at + 1, 0);
    }
    assert!(at > 5, "{at}");
}
