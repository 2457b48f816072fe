//! What Weir's rows cost a real northd and a real node, in recomputes and flows.

use serde_json::{Value, json};

use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;
use crate::rig::{NODES, PODS, Rig, eventually};

const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices";

fn add(rig: &Rig, kind: &str, name: &str, spec: Value) {
    rig.apply(json!({ "kind": kind, "metadata": { "name": name }, "spec": spec }));
}

fn add_pod(rig: &Rig, name: &str, node: &str, subnet: &str) {
    let metadata = json!({ "name": name, "annotations": { crds::keys::LOGICAL_SWITCH: subnet } });
    rig.api.create(PODS, json!({ "metadata": metadata, "spec": { "nodeName": node } }));
}

fn add_service(rig: &Rig, name: &str, ip: &str, pod: &str, backend: &str) {
    add(rig, "Service", name, json!({ "clusterIP": ip, "clusterIPs": [ip], "ports": [{ "port": 80 }] }));
    rig.apply(json!({
        "kind": "EndpointSlice", "metadata": { "name": name, "labels": { "kubernetes.io/service-name": name } },
        "addressType": "IPv4", "ports": [{ "port": 80 }],
        "endpoints": [{ "addresses": [backend], "targetRef": { "kind": "Pod", "namespace": "shop", "name": pod } }],
    }));
}

fn add_policy(rig: &Rig) {
    let peers = json!([{ "podSelector": { "matchLabels": { "role": "client" } } }]);
    add(rig, "NetworkPolicy", "web", json!({ "podSelector": {}, "ingress": [{ "from": peers }] }));
}

#[tokio::test(flavor = "multi_thread")]
async fn everyday_changes_stay_incremental() {
    let rig = Rig::new().await;
    rig.node("n0", "192.0.2.1");
    rig.pod("first", "n0");
    add_policy(&rig);
    add_service(&rig, "web", "10.96.0.5", "first", "10.16.0.2");
    let controller = rig.start(&[]).await;
    rig.routed("first").await;
    let ovn = Ovn::start(&rig.database);
    let recomputes = async || {
        rig.settled(&controller).await;
        ovn.sync();
        ovn.sync();
        ovn.recomputes()
    };
    let patch = |path: String, patch| _ = rig.api.patch(&path, patch);
    let changes: [(&str, &dyn Fn()); 5] = [
        ("a new pod", &|| rig.pod("second", "n0")),
        ("a label", &|| {
            patch(format!("{PODS}/second"), json!({ "metadata": { "labels": { "role": "client" } } }))
        }),
        ("an endpoint", &|| {
            patch(format!("{SLICES}/web"), json!({ "endpoints": [{ "addresses": ["10.16.0.3"] }] }))
        }),
        ("a new Service", &|| add_service(&rig, "other", "10.96.0.6", "first", "10.16.0.2")),
        ("a deleted pod", &|| rig.api.delete(&format!("{PODS}/second"))),
    ];
    recomputes().await;
    for (what, change) in changes {
        let before = recomputes().await;
        let transactions = controller.transactions().await;
        change();
        eventually(what, async || controller.transactions().await > transactions).await;
        assert_eq!(recomputes().await, before, "northd recomputes all flows for {what}");
    }
}

fn is_26_03(rig: &Rig) -> bool {
    let schema = rig.database.call("get_schema", &json!(["OVN_Northbound"])).unwrap();
    schema["tables"]["Logical_Switch_Port"]["columns"]["health_checks"].is_object()
}

#[rstest::rstest]
#[tokio::test(flavor = "multi_thread")]
async fn a_node_gets_its_nearest_endpoints_incrementally(#[values("Local", "Cluster")] policy: &str) {
    let rig = Rig::new().await;
    for (node, ip) in [("n0", "192.0.2.1"), ("n1", "192.0.2.2")] {
        rig.node(node, ip);
        rig.api.patch(
            &format!("{NODES}/{node}"),
            json!({ "metadata": { "labels": { crds::hints::ZONE_LABEL: node } } }),
        );
    }
    rig.pod("client", "n0");
    add_service(&rig, "web", "10.96.0.5", "client", "10.16.0.2");
    rig.api.patch(
        "/api/v1/namespaces/shop/services/web",
        json!({ "spec": { "internalTrafficPolicy": policy } }),
    );
    let _controller = rig.start(&[]).await;
    rig.routed("client").await;
    let ovn = Ovn::start(&rig.database);
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &["client.shop"]);
    ovn.wait_up("client.shop");
    let mut recomputes = Vec::new();
    for [near, far] in [["10.16.0.8", "10.16.0.9"], ["10.16.0.9", "10.16.0.8"], ["10.16.0.7", "10.16.0.9"]] {
        let endpoint = |ip, node| json!({ "addresses": [ip], "nodeName": node, "hints": { "forZones": [{ "name": node }] } });
        rig.api.patch(
            &format!("{SLICES}/web"),
            json!({ "endpoints": [endpoint(near, "n0"), endpoint(far, "n1")] }),
        );
        let serves = |ip| chassis.flows().iter().any(|flow| flow.contains(&format!("nat(dst={ip}:80)")));
        eventually("only the near endpoint serves", async || serves(near) && !serves(far)).await;
        ovn.sync();
        ovn.sync();
        recomputes.push(ovn.recomputes());
    }
    assert_eq!(recomputes[1] == recomputes[2], is_26_03(&rig), "{recomputes:?}");
}

/// Each step adds a subnet, and a pod in it on every node.
#[tokio::test(flavor = "multi_thread")]
async fn a_nodes_flows_grow_linearly_with_pods_and_subnets() {
    const NODE_COUNT: usize = 20;
    let rig = Rig::new().await;
    (0..NODE_COUNT).for_each(|node| rig.node(&format!("n{node}"), &format!("192.0.2.{}", node + 1)));
    rig.pod("local", "n0");
    add_policy(&rig);
    let controller = rig.start(&[]).await;
    rig.routed("local").await;
    let ovn = Ovn::start(&rig.database);
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &["local.shop"]);
    ovn.wait_up("local.shop");
    let mut counts = Vec::new();
    for step in 0..5 {
        let subnet = format!("s{step}");
        add(&rig, "Subnet", &subnet, json!({ "cidrBlock": format!("10.50.{step}.0/24") }));
        (1..NODE_COUNT)
            .for_each(|node| add_pod(&rig, &format!("{subnet}-{node}"), &format!("n{node}"), &subnet));
        for node in 1..NODE_COUNT {
            rig.routed(&format!("{subnet}-{node}")).await;
        }
        rig.settled(&controller).await;
        ovn.sync_nodes().unwrap();
        ovn.sync_nodes().unwrap();
        counts.push(chassis.flows().len());
    }
    println!("flows: {counts:?}");
    assert!(counts[4] - counts[3] <= (counts[1] - counts[0]) * 21 / 20, "{counts:?}");
}

/// The gateway node `n0`, and the Subnet `wan` on the physical network `wire`.
pub(crate) async fn with_external_network() -> Rig {
    let rig = Rig::new().await;
    rig.node("n0", "192.0.2.1");
    rig.api.patch(
        &format!("{NODES}/n0"),
        json!({ "metadata": { "labels": { "ovn.kubernetes.io/external-gw": "true" } } }),
    );
    add(&rig, "ProviderNetwork", "wire", json!({ "defaultInterface": "eth1" }));
    add(&rig, "Vlan", "flat", json!({ "id": 0, "provider": "wire" }));
    add(&rig, "Subnet", "wan", json!({ "cidrBlock": "172.18.0.0/24", "vlan": "flat" }));
    rig
}

#[tokio::test(flavor = "multi_thread")]
async fn routers_follow_the_upstream_gateway_without_learning_each_other() {
    const TENANTS: usize = 6;
    let rig = with_external_network().await;
    (0..TENANTS).for_each(|tenant| {
        add(&rig, "Vpc", &format!("t{tenant}"), json!({ "extraExternalSubnets": ["wan"] }))
    });
    let _controller = rig.start(&[]).await;
    let ovn = Ovn::start(&rig.database);
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &[]);
    chassis.connect("wire");
    let request = |mac: &str, sender: usize, target: usize| {
        chassis.receive(&format!(
            "eth(src={mac},dst=ff:ff:ff:ff:ff:ff),eth_type(0x0806),\
             arp(sip=172.18.0.{sender},tip=172.18.0.{target},op=1,sha={mac},tha=00:00:00:00:00:00)"
        ));
    };
    let [old, new, unrelated] = ["02:00:00:00:00:01", "02:00:00:00:00:02", "02:00:00:00:00:03"];
    eventually("each router knows the gateway that asks for it", async || {
        (0..TENANTS).for_each(|tenant| request(old, 1, 2 + tenant));
        ovn.learned_macs() == [old; TENANTS]
    })
    .await;
    eventually("they follow only its announcement", async || {
        request(unrelated, 200, 200);
        request(new, 1, 1);
        ovn.learned_macs() == [new; TENANTS]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_vpc_gets_a_load_balancer_with_its_first_service_and_keeps_it() {
    let rig = Rig::new().await;
    rig.node("n0", "192.0.2.1");
    add(&rig, "Vpc", "blue", json!({}));
    add(&rig, "Subnet", "blue-pods", json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24" }));
    add_pod(&rig, "web", "n0", "blue-pods");
    let controller = rig.start(&[]).await;
    rig.routed("web").await;
    let ovn = Ovn::start(&rig.database);
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &["web.shop"]);
    ovn.wait_up("web.shop");
    let attached = || {
        let replica = rig.database.dump("OVN_Northbound").unwrap();
        let switch = replica.rows("Logical_Switch").find(|row| row.str("name") == Some("blue-pods"));
        switch.unwrap().get("load_balancer").unwrap().set_uuids().count()
    };
    let [before, after] = if is_26_03(&rig) { [0, 1] } else { [6, 6] };
    assert_eq!(attached(), before);

    add_service(&rig, "web", "10.96.0.5", "web", "10.50.0.2");
    let is_hairpin = |flow: &String| flow.contains("nw_src=10.50.0.2,nw_dst=10.50.0.2");
    eventually("the pod can reach itself", async || chassis.flows().iter().any(is_hairpin)).await;
    rig.api.delete("/api/v1/namespaces/shop/services/web");
    controller.stop().await;
    let controller = rig.start(&[]).await;
    controller.writing().await;
    rig.settled(&controller).await;
    assert_eq!(attached(), after);
    assert_eq!(controller.call("verify", json!([])).await["differences"], 0);
}
