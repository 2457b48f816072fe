//! Edits that cut the daemon off from the API server are undone, and what worked before them keeps working.

use ovsdb::Value;
use serde_json::json;

use crate::process_routes::{routes, subnet};
use crate::support::process::{TestNode, until};
use crate::support::underlay::{Wire, sh};

/// Leads the path to the API server through 203.0.113.200, which the daemon does not know of.
fn hide_path(machine: &TestNode) {
    let translate = |hook: &str, from: &str, to: &str| {
        format!(
            "nft 'add table ip balancer; add chain ip balancer nat {{ type nat hook {hook} priority -100; }}; \
             add rule ip balancer nat ip daddr {from} dnat to {to}'"
        )
    };
    sh(&machine.namespace, "ip route add 203.0.112.0/23 via 172.30.0.1");
    sh(&machine.namespace, &translate("output", "172.30.0.1", "203.0.113.200"));
    sh(&machine.underlay, &translate("prerouting", "203.0.113.200", "172.30.0.1"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_widened_subnet_keeps_its_route_until_the_new_one_proves_harmless() {
    let machine = TestNode::boot().await;
    hide_path(&machine);
    let set_cidr = |cidr: &str| machine.api.put("subnets", subnet("pods", cidr, &json!({})));
    let has_only = async |cidr: &str| {
        routes(&machine).await == ["10.16.0.0/16 100.64.0.1".to_owned(), format!("{cidr} 100.64.0.1")]
    };

    set_cidr("203.0.113.0/29");
    let daemon = machine.start_daemon();
    machine.wait_ready().await;
    until(&machine, "the first route", async || has_only("203.0.113.0/29").await).await;
    until(&machine, "the end of its trial", async || !machine.file("trials-routes.json").exists()).await;

    set_cidr("203.0.113.0/24");
    until(&machine, "the wider route to be withheld", async || {
        let routes = routes(&machine).await;
        assert!(routes.iter().any(|route| route.starts_with("203.0.113.0/29")), "{routes:?}");
        machine.log().contains("the route to 203.0.113.0/24 cut this node off")
    })
    .await;
    assert!(has_only("203.0.113.0/29").await);

    drop(daemon);
    sh(&machine.namespace, "ip route delete 203.0.113.0/29");
    let _daemon = machine.start_daemon();
    until(&machine, "the lost route to return", async || has_only("203.0.113.0/29").await).await;

    set_cidr("203.0.113.0/25");
    until(&machine, "a harmless route to replace it", async || has_only("203.0.113.0/25").await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_network_whose_move_is_withheld_keeps_its_nic_and_gets_new_vlans() {
    let machine = TestNode::boot().await;
    let _wire = Wire::bare_on(&machine.host, "eth2").await;
    sh(
        &machine.namespace,
        "nft 'add table ip site; add chain ip site input { type filter hook input priority 0; }; \
         add rule ip site input iifname br-net1 drop'",
    );
    let set_nic = |nic: &str| {
        let network = json!({"metadata": {"name": "net1", "uid": "u"}, "spec": {"defaultInterface": nic}});
        machine.api.put("provider-networks", network);
    };
    let trunks = || machine.ovs.view().port("eth2").and_then(|port| port.get("trunks").cloned());

    set_nic("eth2");
    let daemon = machine.start_daemon();
    until(&machine, "the network", async || machine.log().contains("provider network is ready")).await;

    set_nic("eth0");
    let report = "moving interface eth0 into a bridge cut this node off";
    until(&machine, "the move to be undone", async || machine.log().contains(report)).await;

    // The watches have been cut off, and may take long to recover.
    drop(daemon);
    machine.api.put("vlans", json!({"metadata": {"name": "v7"}, "spec": {"id": 7, "provider": "net1"}}));
    let _daemon = machine.start_daemon();
    until(&machine, "the new VLAN", async || trunks() == Some(Value::integers([0, 7]))).await;
    assert!(machine.ovs.view().port("eth0").is_none());
}
