//! What service links cost a real northd and a real node as tenants are added. `WEIR_LINK_TENANTS` is the largest size.

use serde_json::{Value, json};

use crate::rig::Rig;
use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;

const NODES: usize = 10;

fn add(rig: &Rig, kind: &str, namespace: &str, name: &str, spec: Value) {
    let mut metadata = json!({ "name": name });
    if !namespace.is_empty() {
        metadata["namespace"] = namespace.into();
    }
    rig.apply(json!({ "kind": kind, "metadata": metadata, "spec": spec }));
}

/// A pod and its Service, both named `web`.
fn add_app(rig: &Rig, namespace: &str, vip: &str, ip: &str) {
    add(rig, "Pod", namespace, "web", json!({ "nodeName": "n0" }));
    add(rig, "Service", namespace, "web", json!({ "clusterIPs": [vip], "ports": [{ "port": 80 }] }));
    rig.apply(json!({
        "kind": "EndpointSlice", "ports": [{ "port": 80 }],
        "metadata": { "namespace": namespace, "name": "web", "labels": { "kubernetes.io/service-name": "web" } },
        "endpoints": [{ "addresses": [ip], "targetRef": { "kind": "Pod", "name": "web" } }],
    }));
}

fn add_tenant(rig: &Rig, number: usize) {
    let name = &format!("t{number}");
    let labels = json!({ crds::keys::ISOLATION_LABEL: "restricted", "pod-security.kubernetes.io/enforce": "baseline" });
    rig.apply(json!({ "kind": "Namespace", "metadata": { "name": name, "labels": labels } }));
    add(
        rig,
        "TenantNetwork",
        name,
        "main",
        json!({ "cidr": "10.200.0.0/24", "dns": false, "exportedServices": ["web"] }),
    );
    add_app(rig, name, &format!("10.97.{}.{}", number / 250, number % 250 + 1), "10.200.0.2");
}

/// Returns the logical flows, and northd's CPU seconds for a full recompute.
async fn cost(tenants: usize) -> (usize, f64) {
    let rig = Rig::new().await;
    (0..NODES).for_each(|node| rig.node(&format!("n{node}"), &format!("192.0.2.{}", node + 1)));
    let link = json!({ "sharedServices": ["shop/web"], "exportTo": { "namespaces": ["shop"], "hostNetwork": true } });
    add(
        &rig,
        "TenantNetworkClass",
        "",
        "all",
        json!({ "allowedCIDRs": ["10.200.0.0/16"], "serviceLink": link }),
    );
    add_app(&rig, "shop", "10.96.0.1", "10.16.0.2");
    let controller = rig.start(&[]).await;
    for batch in Vec::from_iter(0..tenants).chunks(50) {
        batch.iter().for_each(|number| add_tenant(&rig, *number));
        rig.settled(&controller).await;
    }
    let vips = rig.api.all("/apis/kubeovn.io/v1/vips");
    assert_eq!(vips.iter().filter(|vip| vip.to_string().contains("/web")).count(), tenants);
    let carried = vips
        .iter()
        .filter(|vip| vip["metadata"]["annotations"][crds::keys::SERVICE_LINK_NODE] == "n0")
        .count();
    let ovn = Ovn::start(&rig.database);
    let (logical, seconds) = ovn.recompute_cost();
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &["node-n0"]);
    ovn.wait_up("node-n0");
    ovn.sync_nodes().unwrap();
    let on_node = chassis.flows().len();
    println!(
        "{tenants} tenants: {logical} logical flows, {seconds:.3} s to recompute, {on_node} flows on a node with {carried} links"
    );
    // A node pays in full only for the links that it carries.
    assert!(on_node < 2000 + 60 * tenants + 1000 * carried, "{on_node} flows on the node");
    (logical, seconds)
}

#[tokio::test(flavor = "multi_thread")]
async fn flows_grow_linearly_with_linked_tenants() {
    let most: usize = std::env::var("WEIR_LINK_TENANTS").map_or(40, |text| text.parse().unwrap());
    let costs = [cost(most / 2).await, cost(most).await];
    assert!(costs[1].0 <= 2 * costs[0].0, "logical flows grow faster than tenants: {costs:?}");
    // Short times are mostly noise. A quadratic cost would give four times as much.
    assert!(costs[1].1 < 0.2 + 3.0 * costs[0].1, "northd's time grows faster than tenants: {costs:?}");
}
