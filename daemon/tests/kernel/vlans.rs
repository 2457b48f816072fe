//! VLAN links on the NIC of a provider network, and as its NIC.

use daemon::kube::ProviderNetworkView;
use ovsdb::Value;
use rstest::rstest;

use super::assert_reaches;
use crate::support::crash::{killed_after, settle};
use crate::support::underlay::{Reconciler, Wire, carried, netns_dir, plain, sh};
use crate::support::{Node, new_namespace, path_of};

/// The physical peer, untagged and in VLAN 5.
const FAR: [&str; 4] = ["10.9.0.1", "fd09::1", "10.5.0.1", "fd05::1"];

/// A node with addresses on `eth1` and `eth1.5`.
async fn tagged() -> (Node, Wire, Reconciler) {
    let _ = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_test_writer().try_init();
    let node = Node::start().await;
    let wire = Wire::bare(&node, "eth1").await;
    sh(
        &wire.namespace,
        "ip link add link wire name wire.5 up type vlan id 5
        ip addr add 10.5.0.1/24 dev wire.5; ip addr add fd05::1/64 dev wire.5 nodad",
    );
    sh(
        &node.namespace,
        "ip addr add 10.9.0.11/24 dev eth1; ip addr add fd09::11/64 dev eth1 nodad
        ip link add link eth1 name eth1.5 mtu 1400 up type vlan id 5; ip link set eth1.5 alias storage
        ip addr add 10.5.0.11/24 dev eth1.5; ip addr add fd05::11/64 dev eth1.5 nodad
        ip route add 10.55.0.0/16 via 10.5.0.1; ip route add fd55::/64 via fd05::1",
    );
    let agent = Reconciler::new(&node);
    (node, wire, agent)
}

fn preserving() -> ProviderNetworkView {
    ProviderNetworkView {
        name: "net1".into(),
        default_interface: "eth1".into(),
        preserve_vlan_interfaces: true,
        ..ProviderNetworkView::default()
    }
}

async fn assert_restored(node: &Node, before: &str, what: &str) {
    assert_eq!(plain(&carried(&node.namespace, "eth1.5")), plain(before), "{what}");
    let link = node.host.netlink.require_link("eth1.5").await.unwrap();
    assert_eq!((link.mtu, link.alias.as_deref(), link.up), (1400, Some("storage"), true), "{what}");
    assert_reaches(&node.namespace, &FAR, what);
}

#[rstest]
#[case::usual_names(false, "br-net1-vlan5", "eth1")]
#[case::swapped_names(true, "eth1-vlan5", "br-net1")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn a_vlan_link_becomes_a_port_and_a_link_again(
    #[case] swap: bool,
    #[case] port: &str,
    #[case] nic: &str,
) {
    let (node, _wire, agent) = tagged().await;
    let before = carried(&node.namespace, "eth1.5");
    let network = ProviderNetworkView { exchange_link_name: swap, ..preserving() };
    let trunks = || node.ovs.view().port(nic).unwrap().get("trunks").cloned();
    agent.put(network.clone());
    assert!(agent.start(&node).pass().await);
    assert_eq!(plain(&carried(&node.namespace, port)), plain(&before));
    assert_eq!(trunks(), Some(Value::integers([0, 5])));
    assert_reaches(&node.namespace, &FAR, "as a port");

    agent.put(ProviderNetworkView { preserve_vlan_interfaces: false, ..network });
    assert!(agent.start(&node).pass().await);
    assert_restored(&node, &before, "as a link beside the bridge").await;
    assert_eq!(trunks(), Some(Value::integers([0])));

    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert_restored(&node, &before, "without the network").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn additions_to_a_vlan_port_are_restored_to_the_link() {
    let (node, _wire, agent) = tagged().await;
    agent.put(preserving());
    assert!(agent.start(&node).pass().await);
    sh(&node.namespace, "ip addr add 10.5.1.11/24 dev br-net1-vlan5; ip route add 10.56.0.0/16 via 10.5.0.1");
    let before = carried(&node.namespace, "br-net1-vlan5");
    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert_restored(&node, &before, "home").await;
}

#[rstest]
#[case::macvlan("ip link add link eth1.5 name theirs type macvlan")]
#[case::bridge("ip link add theirs type bridge; ip link set eth1.5 master theirs")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn a_vlan_link_with_upper_devices_is_not_deleted(#[case] theirs: &str) {
    let (node, _wire, agent) = tagged().await;
    sh(&node.namespace, theirs);
    agent.put(preserving());
    assert!(!agent.start(&node).pass().await);
    sh(&node.namespace, "ip link show eth1.5; ip link del theirs");
    assert!(agent.start(&node).pass().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn a_vlan_link_used_by_a_pod_is_not_deleted() {
    let (node, _wire, agent) = tagged().await;
    let (pod, names) = (new_namespace(), netns_dir(&node));
    let (path, names) = (path_of(&pod), names.display());
    sh(&node.namespace, &format!("mkdir {names}; ln -s {path} {names}/cni-1; touch {names}/cni-dead"));
    // A link stacked on a pod's own link with the same index is no obstacle.
    let index = node.host.netlink.require_link("eth1.5").await.unwrap().index;
    sh(
        &pod,
        &format!("ip link add own index {index} type bridge; ip link add link own name top type macvlan"),
    );
    sh(&node.namespace, &format!("ip link add link eth1.5 name net1 netns {path} type macvlan"));
    agent.put(preserving());
    assert!(!agent.start(&node).pass().await);
    sh(&pod, "ip link del net1");
    assert!(agent.start(&node).pass().await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn an_auto_created_nic_is_recognised_after_a_crash() {
    let (node, _wire, agent) = tagged().await;
    let network = ProviderNetworkView { default_interface: "eth1.7".into(), ..preserving() };
    agent.put(ProviderNetworkView { auto_create_vlan_subinterfaces: true, ..network });
    assert_eq!(killed_after(1, agent.start(&node).pass()).await.as_deref(), Some("create VLAN link"));
    assert!(agent.start(&node).pass().await);
    assert!(sh(&node.namespace, "ip link show eth1.7").contains("group default"));
    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert_eq!(node.host.netlink.link("eth1.7").await.unwrap(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn an_auto_created_nic_is_deleted_with_its_network() {
    let (node, _wire, agent) = tagged().await;
    for (nic, stays) in [("eth1.7", false), ("eth1.5", true)] {
        let network = ProviderNetworkView { default_interface: nic.into(), ..preserving() };
        agent.put(ProviderNetworkView { auto_create_vlan_subinterfaces: true, ..network });
        assert!(agent.start(&node).pass().await);
        assert!(node.ovs.view().port_names("br-net1").contains(nic));
        assert_reaches(&node.namespace, &FAR, nic);
        agent.drop("net1");
        assert!(agent.start(&node).pass().await);
        assert_eq!(node.host.netlink.link(nic).await.unwrap().is_some(), stays, "{nic}");
    }
}

/// The moving link may be the path to the API server, so the next daemon must recover without it.
#[rstest]
#[case::on_the_way_in(false)]
#[case::on_the_way_home(true)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn no_crash_cuts_a_node_off_from_the_api_server(#[case] leaving: bool) {
    let (node, _wire, agent) = tagged().await;
    let before = carried(&node.namespace, "eth1.5");
    for steps in 1.. {
        agent.put(preserving());
        if leaving {
            assert!(agent.start(&node).pass().await);
            agent.drop("net1");
        }
        let died = killed_after(steps, agent.start(&node).pass()).await;
        settle(&node).await;
        assert!(node.ovs.applied().await);
        let what = format!("died after step {steps} ({died:?})");
        assert!(Reconciler::cut_off().start(&node).pass().await, "{what}");
        assert_reaches(&node.namespace, &FAR, &what);
        agent.drop("net1");
        assert!(agent.start(&node).pass().await, "{what}");
        assert_restored(&node, &before, &what).await;
        if died.is_none() {
            assert!(steps > 10, "{steps}");
            return;
        }
    }
}
