//! Provider networks with obstacles: rejected routes, renamed links, foreign ports and leftovers.

use std::collections::BTreeMap;

use daemon::kube::{ExternalGatewayView, ProviderNetworkView};
use daemon::ovs::{BridgeSpec, PortSpec, plan};

use crate::support;
use crate::support::underlay::{CONFIGURE, Reconciler, Wire, carried, plain, sh};
use crate::support::{Node, answers, start_vswitchd, wait_view};

const RECORD: &str = "weir-nic-net1";

async fn set_root(node: &Node, key: &str, value: &str) {
    let ids = [(key.to_owned(), value.to_owned())].into();
    node.ovs.apply(|view| plan::set_root_external_ids(view, &ids)).await.unwrap();
}

fn root(node: &Node, key: &str) -> String {
    node.ovs.view().root_external_id(key).unwrap_or_default().to_owned()
}

fn swapped(name: &str) -> ProviderNetworkView {
    ProviderNetworkView {
        name: name.into(),
        default_interface: "eth1".into(),
        exchange_link_name: true,
        ..ProviderNetworkView::default()
    }
}

async fn add_port(node: &Node, bridge: &str, name: &str, kind: &str, vendor: Option<&str>) {
    let port = PortSpec {
        bridge: bridge.into(),
        name: name.into(),
        kind: kind.into(),
        port_external_ids: vendor
            .map(|vendor| ("vendor".to_owned(), vendor.to_owned()))
            .into_iter()
            .collect(),
        ..PortSpec::default()
    };
    node.ovs.apply(|view| plan::ensure_port(view, &port)).await.unwrap();
}

/// A route's dependency is gone, so the kernel drops and rejects it. All other routes are kept and restored.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_route_does_not_block_others() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    let source = "ip link add other type veth peer name end && ip link set other up && ip addr add 10.8.0.1/24 dev other";
    sh(&node.namespace, source);
    sh(&node.namespace, "ip route add 10.76.0.0/16 via 10.9.0.1 dev eth1 src 10.8.0.1");
    agent.want("net1", "eth1");
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    let route = || carried(&node.namespace, "br-net1").contains("10.76.0.0/16 via 10.9.0.1 src 10.8.0.1");
    assert!(route());
    sh(&node.namespace, "ip link del other; ip addr flush dev br-net1 scope global");
    assert!(!carried(&node.namespace, "br-net1").contains("default via 10"), "gone with the addresses");
    assert!(underlay.pass().await, "the network works");
    assert_eq!(plain(&carried(&node.namespace, "br-net1")), before);
    // It returns with its dependency.
    sh(&node.namespace, source);
    assert!(underlay.pass().await && route());
    sh(&node.namespace, "ip link del other");
    agent.drop("net1");
    assert!(underlay.pass().await, "and the NIC can go home");
    assert_eq!(plain(&carried(&node.namespace, "eth1")), before);
    assert_eq!(root(&node, RECORD), "");
}

/// A boot: the NIC has its own name and what the host gives it, while the database says that the bridge has that name.
async fn boot(node: &mut Node) {
    node.vswitchd = None;
    support::delete_device(&node.namespace, &node.namespace, "eth1").await;
    let script = "ip link set br-net1 down; ip link set br-net1 name eth1; ip link set eth1 up
        ip addr flush dev eth1 scope global; sysctl -qw net.ipv6.conf.eth1.disable_ipv6=0 net.ipv4.conf.eth1.rp_filter=0";
    sh(&node.namespace, script);
    sh(&node.namespace, &CONFIGURE.replace("NIC", "eth1"));
    let now = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    set_root(node, RECORD, &root(node, RECORD).replace(now.trim(), "before")).await;
    node.vswitchd = Some(start_vswitchd(&node.namespace, &node.server));
    wait_view(&node.ovs, "br-int", |view| view.interface("gw-port").is_some_and(|i| i.ofport() > Some(0)))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn swapped_names_survive_a_boot_and_teardown() {
    let mut node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    agent.put(swapped("net1"));
    assert!(agent.start(&node).pass().await);
    boot(&mut node).await;
    assert!(agent.start(&node).pass().await);
    assert_eq!(plain(&carried(&node.namespace, "eth1")), before, "now the bridge's");
    let nic = node.host.netlink.require_link("br-net1").await.unwrap();
    assert_eq!(nic.kind.as_deref(), Some("veth"), "the NIC has the bridge's name");
    assert_eq!(root(&node, "ovn-bridge-mappings"), "net1:eth1");
    assert!(answers(&node.namespace, "eth1", "10.9.0.1").await);
    // The object is deleted while the node is down.
    boot(&mut node).await;
    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert_eq!(plain(&carried(&node.namespace, "eth1")), before);
    assert_eq!(node.host.netlink.require_link("eth1").await.unwrap().kind.as_deref(), Some("veth"));
    assert!(node.ovs.view().bridge("eth1").is_none() && root(&node, RECORD).is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nic_that_is_renamed_stays_in_its_bridge() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    agent.want("net1", "eth1");
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    sh(&node.namespace, "ip link set eth1 down; ip link set eth1 name lan1; ip link set lan1 up");
    assert!(!underlay.pass().await, "the spec names another one");
    agent.want("net1", "lan1");
    assert!(underlay.pass().await);
    assert_eq!(plain(&carried(&node.namespace, "br-net1")), before);
    let ports = node.ovs.view().port_names("br-net1").into_iter().collect::<Vec<_>>();
    assert_eq!(ports, ["br-net1", "lan1"]);
    assert!(answers(&node.namespace, "br-net1", "10.9.0.1").await);
    agent.drop("net1");
    assert!(underlay.pass().await);
    // But for a label, which says what the NIC was called.
    assert_eq!(plain(&carried(&node.namespace, "lan1").replace("eth1:1", "LINK:1")), before);
}

/// The network leaves before its spec says the new name. Other links have the NIC's MAC too, as VLANs on it have.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renamed_nic_is_restored_under_its_new_name() {
    let mut node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    agent.want("net1", "eth1");
    let mut underlay = agent.start(&node);
    let on_lan1 = |node: &Node| plain(&carried(&node.namespace, "lan1").replace("eth1:1", "LINK:1"));
    let rename = |from: &str, to: &str| {
        format!("ip link set {from} down; ip link set {from} name {to}; ip link set {to} up")
    };
    let twins = "mac=$(ip -o link show eth1 | sed 's/.*ether //;s/ .*//')
        ip link add aaa type bridge; ip link set aaa address $mac up
        ip link add bbb type veth peer name end; ip link set bbb address $mac up";
    sh(&node.namespace, twins);
    assert!(underlay.pass().await);
    sh(&node.namespace, &rename("eth1", "lan1"));
    assert!(!underlay.pass().await, "the spec names another one");
    agent.drop("net1");
    assert!(!underlay.pass().await, "it may be either of two");
    assert!(carried(&node.namespace, "br-net1").contains("10.9.0.11/24"));
    sh(&node.namespace, "ip link del bbb");
    assert!(underlay.pass().await);
    assert_eq!(on_lan1(&node), before);
    assert_eq!(carried(&node.namespace, "aaa"), "");
    assert!(node.ovs.view().bridge("br-net1").is_none() && root(&node, RECORD).is_empty());
    if !support::userspace() {
        return;
    }
    // While OVS is down, the NIC gets the addresses under its new name.
    agent.want("net1", "lan1");
    assert!(underlay.pass().await);
    sh(&node.namespace, &rename("lan1", "wan1"));
    node.vswitchd = None;
    support::underlay::until("the bridge hears nothing", || {
        !sh(&node.namespace, "ip -o link")
            .lines()
            .any(|line| line.contains("br-net1") && line.contains("LOWER_UP"))
    })
    .await;
    agent.start(&node).pass().await;
    let stands_in = carried(&node.namespace, "wan1");
    assert!(stands_in.contains("10.9.0.11/24") && stands_in.contains("default via 10.9.0.1"), "{stands_in}");
    node.vswitchd = Some(start_vswitchd(&node.namespace, &node.server));
    wait_view(&node.ovs, "br-net1", |view| view.interface("br-net1").is_some_and(|i| i.ofport() > Some(0)))
        .await;
    // If the NIC is gone, no other link gets its addresses.
    agent.want("net1", "wan1");
    assert!(agent.start(&node).pass().await);
    sh(&node.namespace, "ip link del wan1; ip link add other type veth peer name end; ip link set other up");
    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert!(root(&node, RECORD).is_empty() && carried(&node.namespace, "other").is_empty());
}

/// Kube-OVN's bridge still has the previous NIC; its addresses belong to the desired one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_desired_one_of_two_nics_on_a_kube_ovn_bridge_is_adopted() {
    let node = Node::start().await;
    let _wires = [Wire::plug(&node, "eth1").await, Wire::bare(&node, "eth0").await];
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    agent.want("net1", "eth1");
    assert!(agent.start(&node).pass().await);
    for (other, there) in [("eth0", true), ("aaa", false)] {
        add_port(&node, "br-net1", other, "", Some("kube-ovn")).await;
        node.ovs.apply(|view| plan::delete_root_external_ids(view, &[RECORD])).await.unwrap();
        assert!(agent.start(&node).pass().await);
        let ports = node.ovs.view().port_names("br-net1").into_iter().collect::<Vec<_>>();
        assert_eq!(ports, ["br-net1", "eth1"], "{other}");
        assert_eq!(plain(&carried(&node.namespace, "br-net1")), before, "{other}");
        assert!(!there || carried(&node.namespace, other).is_empty(), "{other}");
    }
    // Without a desired NIC, the one that exists is used.
    add_port(&node, "br-net1", "aaa", "", Some("kube-ovn")).await;
    node.ovs.apply(|view| plan::delete_root_external_ids(view, &[RECORD])).await.unwrap();
    agent.drop("net1");
    assert!(agent.start(&node).pass().await);
    assert_eq!(plain(&carried(&node.namespace, "eth1")), before);
}

/// Other managed NICs leave the bridge, and foreign ports stay.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_managed_nics_leave_the_bridge() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let _others = [Wire::bare(&node, "eth2").await, Wire::bare(&node, "eth3").await];
    let agent = Reconciler::new(&node);
    agent.want("net1", "eth1");
    let mut underlay = agent.start(&node);
    assert!(underlay.pass().await);
    add_port(&node, "br-net1", "eth2", "", Some("kube-ovn")).await;
    add_port(&node, "br-net1", "eth3", "", Some("site")).await;
    assert!(underlay.pass().await);
    let ports = node.ovs.view().port_names("br-net1").into_iter().collect::<Vec<_>>();
    assert_eq!(ports, ["br-net1", "eth1", "eth3"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_up_does_all_that_it_can_and_names_the_rest() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let _other = Wire::bare(&node, "eth2").await;
    sh(&node.namespace, "ip addr add 10.5.0.11/24 dev eth2");
    let agent = Reconciler::new(&node);
    let mut underlay = agent.start(&node);
    agent.want("net1", "eth1");
    agent.want("net2", "eth2");
    assert!(underlay.pass().await);
    add_port(&node, "br-net1", "theirs", "internal", None).await;
    set_root(&node, "weir-nic-a", "junk").await;
    let mut done = Vec::new();
    let left = agent.start(&node).clean_up(&mut done).await;
    assert!(done.len() == 1 && done[0].contains("net2"), "{done:?}");
    assert!(left.len() == 2, "{left:?}");
    assert!(left[0].contains("failed to parse Open_vSwitch external_ids:weir-nic-a"), "{left:?}");
    assert!(left[1].contains("bridge br-net1 has port theirs"), "{left:?}");
    assert!(carried(&node.namespace, "eth2").contains("10.5.0.11/24"));
    let view = node.ovs.view();
    assert!(view.bridge("br-net2").is_none() && view.port_names("br-net1").contains("theirs"));
    if !support::userspace() {
        return;
    }
    // While OVS is down, an unreadable journal entry does not block other networks.
    let mut node = node;
    node.vswitchd = None;
    support::underlay::until("the bridge hears nothing", || {
        sh(&node.namespace, "ip -o link show br-net1").contains("NO-CARRIER")
    })
    .await;
    agent.start(&node).pass().await;
    assert!(carried(&node.namespace, "eth1").contains("10.9.0.11/24"), "the NIC stands in");
}

/// The external gateway's switch may have a provider network's name; its mapping is the network's then.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_provider_network_of_the_external_gateways_name_keeps_its_mapping() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let before = plain(&carried(&node.namespace, "eth1"));
    agent.put(swapped("external"));
    let mut underlay = agent.start(&node);
    for _ in 0..2 {
        assert!(underlay.pass().await);
        assert_eq!(root(&node, "ovn-bridge-mappings"), "external:eth1");
    }
    agent.drop("external");
    assert!(underlay.pass().await);
    assert_eq!(root(&node, "ovn-bridge-mappings"), "");
    assert_eq!(plain(&carried(&node.namespace, "eth1")), before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_bridge_with_the_external_gateway_name_is_left_alone() {
    let node = Node::start().await;
    let _wires = [Wire::bare(&node, "eth2").await, Wire::bare(&node, "eth3").await];
    let agent = Reconciler::new(&node);
    let theirs = BridgeSpec {
        name: "br-external".into(),
        datapath_type: support::datapath().into(),
        external_ids: BTreeMap::from([("site".to_owned(), "a".to_owned())]),
        ..BridgeSpec::default()
    };
    node.ovs.apply(|view| plan::ensure_bridge(view, &theirs)).await.unwrap();
    add_port(&node, "br-external", "eth3", "", None).await;
    let row = || {
        let row = node.ovs.view().bridge("br-external").unwrap().clone();
        ["ports", "external_ids", "other_config", "datapath_type"]
            .map(|column| format!("{:?}", row.get(column)))
    };
    let before = row();
    let facts = ExternalGatewayView { nic: "eth2".into() };
    agent.cluster.external_gateway.put("ovn-external-gw-config".into(), Some(facts));
    let mut underlay = agent.start(&node);
    for on in ["true", "false"] {
        agent.label(&[(crds::keys::EXTERNAL_GW_LABEL, on)]);
        assert_eq!(underlay.pass().await, on == "false", "it is refused");
        assert_eq!(row(), before);
        assert_eq!(root(&node, "ovn-bridge-mappings"), "");
    }
}

/// A neighbour probe lost during a move costs a second. Here no probe is ever answered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neighbour_entries_move_with_the_nic() {
    let node = Node::start().await;
    let _wire = Wire::plug(&node, "eth1").await;
    let agent = Reconciler::new(&node);
    let entries =
        [("10.9.0.7", "STALE"), ("fd09::7", "STALE"), ("10.9.0.8", "PERMANENT"), ("fd09::8", "PERMANENT")];
    for (address, state) in entries {
        let state = state.to_lowercase();
        sh(&node.namespace, &format!("ip neigh add {address} lladdr 02:00:00:00:00:07 dev eth1 nud {state}"));
    }
    agent.want("net1", "eth1");
    for link in ["br-net1", "eth1"] {
        assert!(agent.start(&node).pass().await);
        let known = sh(&node.namespace, &format!("ip neigh show dev {link}"));
        for (address, state) in entries {
            assert!(
                known.contains(&format!("{address} lladdr 02:00:00:00:00:07 {state}")),
                "{link}: {known}"
            );
        }
        agent.drop("net1");
    }
}
