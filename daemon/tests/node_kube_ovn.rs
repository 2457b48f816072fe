//! Node behaviour that must match Kube-OVN and that no other file covers.

use daemon::host::netlink::Veth;
use serde_json::json;

use crate::support::drift::run;
use crate::support::new_namespace;
use crate::support::process::{TestNode, until};
use crate::support::underlay::sh;

/// With `--non-primary-cni-mode` another plugin owns Services and the node condition. Their rules from primary mode
/// are removed, foreign ones stay, and `natOutgoing` and routes to pods are still maintained.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_another_plugin_there_are_routes_and_no_service_rules() {
    let machine = TestNode::boot().await;
    {
        let _before = machine.start_daemon();
        machine.wait_ready().await;
    }
    let rules = || {
        let tools = ["iptables-nft-save", "iptables-legacy-save", "ip6tables-nft-save"];
        tools.map(|tool| run(&machine.namespace, tool)).concat()
    };
    assert!(rules().contains("OVN-POSTROUTING"));
    sh(&machine.namespace, "iptables-nft -w 30 -t nat -N OTHERS && ipset create OTHERS hash:ip");
    let route = "10.16.0.0/16 via 100.64.0.1";
    let routes = || run(&machine.namespace, "ip route show dev ovn0");
    assert!(routes().contains(route), "{}", routes());
    let theirs = json!({"status": {"conditions": [{"type": "NetworkUnavailable", "status": "False",
        "reason": "OtherPluginIsUp", "message": "of another plugin"}]}});
    machine.api.edit("nodes", "", "n1", &theirs).unwrap();

    let _agent = machine.start_daemon_with(&["--non-primary-cni-mode"]);
    machine.wait_ready().await;
    until(&machine, "the rules for Services go", async || !rules().contains("ovn40services")).await;
    let sets = run(&machine.namespace, "ipset list -n");
    assert!(sets.contains("OTHERS") && sets.contains("ovn40subnets-nat"), "{sets}");
    assert!(rules().contains("OTHERS"));
    sh(&machine.namespace, "ip route del 10.16.0.0/16 dev ovn0");
    until(&machine, "the route is back", async || routes().contains(route)).await;
    let saved = rules();
    assert!(
        saved.contains("ovn40subnets-nat src -m set ! --match-set ovn40subnets dst -j OVN-MASQUERADE"),
        "{saved}"
    );
    for unwanted in ["OVN-PREROUTING", "OVN-OUTPUT", "-j ACCEPT", "0x4000"] {
        assert!(!saved.contains(unwanted), "{unwanted}: {saved}");
    }
    assert!(run(&machine.namespace, "nft list tables").contains("weir-tunnels"));
    sh(&machine.namespace, "nft insert rule inet weir-tunnels forward udp dport 1 accept");
    sh(&machine.namespace, "ip route del 10.16.0.0/16 dev ovn0");
    let guard = || run(&machine.namespace, "nft list table inet weir-tunnels");
    until(&machine, "the next pass restores the guard", async || !guard().contains("dport 1 ")).await;
    let node = machine.api.get("nodes", "", "n1").unwrap();
    assert_eq!(node["status"]["conditions"][0]["reason"], "OtherPluginIsUp", "{node}");
}

#[rstest::rstest]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tunnel_devices_are_up_and_lose_checksum_offload_only_on_request(#[values(false, true)] off: bool) {
    let machine = TestNode::boot().await;
    let _agent = machine.start_daemon_with(&[&format!("--set-vxlan-tx-off={off}")]);
    machine.wait_ready().await;
    let elsewhere = new_namespace();
    let host = &machine.host;
    for name in ["genev_sys_6081", "vxlan_sys_4789"] {
        // A stand-in: what matters here is its name.
        let veth = Veth { name, peer: name, peer_mac: None, peer_namespace: Some(&elsewhere), mtu: None };
        host.netlink.add_veth(&veth).await.unwrap();
        let up = async || host.netlink.require_link(name).await.unwrap().up;
        run(&machine.namespace, &format!("ip link set {name} down"));
        until(&machine, "a device that is down is set up", &up).await;
        run(&machine.namespace, &format!("ip link set {name} down"));
        until(&machine, "again", &up).await;
        assert_eq!(host.ethtool.tx_checksum(name).unwrap(), !off, "{name}");
        assert_eq!(host.ethtool.driver(name).unwrap(), "veth");
    }
}
