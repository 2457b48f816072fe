//! The daemon acts on a Subnet's accepted spec, and not at all on a Subnet that has none.

use std::time::Duration;

use serde_json::json;

use crate::process_routes::{routes, subnet, via};
use crate::support::process::{TestNode, until};
use crate::support::underlay::sh;
use crate::support::{SUBNET, new_namespace, request, routed_pod};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rejected_spec_changes_nothing_on_the_node() {
    let machine = TestNode::boot().await;
    let failed = json!([{"type": "Validated", "status": "False"}]);
    let accepted = subnet("", "10.20.0.0/16", &json!({"natOutgoing": false}))["spec"].take();
    for (name, cidr, status) in [
        ("edited", "10.21.0.0/16", json!({"conditions": failed, "acceptedSpec": accepted})),
        ("duplicate", "10.20.0.0/16", json!({"conditions": failed, "acceptedSpec": {}})),
        ("new", "10.22.0.0/16", json!({})),
    ] {
        let mut object = subnet(name, cidr, &json!({"natOutgoing": true}));
        object["status"] = status;
        machine.api.put("subnets", object);
    }
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    assert_eq!(routes(&machine).await, via("100.64.0.1", &[16, 20]));
    let nat = || sh(&machine.namespace, "ipset save ovn40subnets-nat");
    assert!(!nat().contains("10.20."), "{}", nat());
    let all = sh(&machine.namespace, "ipset save");
    assert!(all.contains("10.20.") && !all.contains("10.21.") && !all.contains("10.22."), "{all}");

    machine.api.edit("subnets", "", "edited", &json!({"status": {"acceptedSpec": {"natOutgoing": true}}}));
    until(&machine, "NAT once it is accepted", async || nat().contains("10.20.")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn add_waits_until_the_subnet_is_accepted() {
    let machine = TestNode::boot().await;
    let mut subnet = machine.api.get("subnets", "", SUBNET).unwrap();
    subnet["status"] = json!({});
    machine.api.put("subnets", subnet.clone());
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    let (pod, namespace) = (routed_pod(1), new_namespace());
    machine.route_pod(&pod);
    let call = request(&pod, &namespace, 1);
    let mut add = std::pin::pin!(machine.add(&call));
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut add).await.is_err());
    subnet["spec"]["mtu"] = json!(1300);
    machine.api.edit("subnets", "", SUBNET, &json!({"status": {"acceptedSpec": subnet["spec"]}}));
    assert_eq!(add.await.mtu, 1300);
}
