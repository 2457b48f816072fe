//! What service links and routed classes cost a real northd and a real node as tenants are added. `WEIR_LINK_TENANTS`
//! is the largest size.

use std::time::Instant;

use serde_json::{Value, json};

use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;
use crate::rig::{Rig, eventually};

const NODES: usize = 10;

fn add(rig: &Rig, kind: &str, namespace: &str, name: &str, spec: Value) {
    let mut metadata = json!({ "name": name });
    if !namespace.is_empty() {
        metadata["namespace"] = namespace.into();
    }
    rig.apply(json!({ "kind": kind, "metadata": metadata, "spec": spec }));
}

/// The Service of the pod `web`.
fn add_service(rig: &Rig, namespace: &str, vip: &str, ip: &str) {
    add(rig, "Service", namespace, "web", json!({ "clusterIPs": [vip], "ports": [{ "port": 80 }] }));
    rig.apply(json!({
        "kind": "EndpointSlice", "ports": [{ "port": 80 }],
        "metadata": { "namespace": namespace, "name": "web", "labels": { "kubernetes.io/service-name": "web" } },
        "endpoints": [{ "addresses": [ip], "targetRef": { "kind": "Pod", "name": "web" } }],
    }));
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Topology {
    Links,
    Routed,
    /// A private Subnet of the default VPC for each tenant, without load balancers. No routed design with a switch for
    /// each tenant can cost less.
    Switches,
}

#[derive(Debug)]
struct Cost {
    logical_flows: usize,
    /// northd's CPU time for a full recompute.
    seconds: f64,
    node_flows: usize,
    /// The links that this node carries.
    carried: usize,
}

fn add_class(rig: &Rig, topology: Topology) {
    let clients = json!({ "namespaces": ["shop"], "hostNetwork": true });
    let spec = match topology {
        Topology::Links => {
            json!({ "allowedCIDRs": ["10.200.0.0/16"], "serviceLink": { "sharedServices": ["shop/web"], "exportTo": clients } })
        }
        Topology::Routed => {
            json!({ "routed": { "cidrs": ["10.200.0.0/13"], "sharedServices": ["shop/web"], "clients": clients } })
        }
        Topology::Switches => return,
    };
    add(rig, "TenantNetworkClass", "", "all", spec);
}

/// A namespace with its network and a pod.
fn add_tenant(rig: &Rig, topology: Topology, number: usize) {
    let name = &format!("t{number}");
    let labels = json!({ crds::keys::ISOLATION_LABEL: "restricted", "pod-security.kubernetes.io/enforce": "baseline" });
    rig.apply(json!({ "kind": "Namespace", "metadata": { "name": name, "labels": labels } }));

    let mut pod = json!({ "kind": "Pod", "metadata": { "namespace": name, "name": "web" }, "spec": { "nodeName": "n0" } });
    match topology {
        Topology::Links => add(
            rig,
            "TenantNetwork",
            name,
            "main",
            json!({ "cidr": "10.200.0.0/24", "dns": false, "exportedServices": ["web"] }),
        ),
        Topology::Switches => {
            let cidr = format!("10.{}.{}.0/24", 200 + number / 250, number % 250);
            add(
                rig,
                "Subnet",
                "",
                name,
                json!({ "cidrBlock": cidr, "namespaces": [name], "private": true, "enableLb": false }),
            );
            pod["metadata"]["annotations"][crds::keys::LOGICAL_SWITCH] = json!(name);
        }
        Topology::Routed => {}
    }
    rig.apply(pod);
}

async fn address_of(rig: &Rig, number: usize) -> String {
    let annotations = || {
        rig.api.get(&format!("/api/v1/namespaces/t{number}/pods/web")).unwrap()["metadata"]["annotations"]
            .take()
    };
    eventually("the pod has its port", async || annotations()[crds::keys::ROUTED] == "true").await;
    annotations()[crds::keys::IP_ADDRESS].as_str().unwrap().into()
}

async fn cost(topology: Topology, tenants: usize) -> Cost {
    let rig = Rig::new().await;
    (0..NODES).for_each(|node| rig.node(&format!("n{node}"), &format!("192.0.2.{}", node + 1)));
    add_class(&rig, topology);
    add(&rig, "Pod", "shop", "web", json!({ "nodeName": "n0" }));
    add_service(&rig, "shop", "10.96.0.1", "10.16.0.2");

    let controller = rig.start(&[]).await;
    for batch in Vec::from_iter(0..tenants).chunks(50) {
        batch.iter().for_each(|number| add_tenant(&rig, topology, *number));
        for number in batch.iter().copied() {
            let vip = format!("10.97.{}.{}", number / 250, number % 250 + 1);
            add_service(&rig, &format!("t{number}"), &vip, &address_of(&rig, number).await);
        }
        rig.settled(&controller).await;
    }
    let vips = rig.api.all("/apis/kubeovn.io/v1/vips");
    let links = vips.iter().filter(|vip| vip.to_string().contains("/web"));
    assert_eq!(links.clone().count(), if topology == Topology::Links { tenants } else { 0 });
    let carried =
        links.filter(|vip| vip["metadata"]["annotations"][crds::keys::SERVICE_LINK_NODE] == "n0").count();

    let ovn = Ovn::start(&rig.database);
    let (logical_flows, seconds) = ovn.recompute_cost();
    let chassis = Chassis::start(&ovn, "n0", "192.0.2.1", &["node-n0"]);
    ovn.wait_up("node-n0");
    ovn.sync_nodes().unwrap();
    let cost = Cost { logical_flows, seconds, node_flows: chassis.flows().len(), carried };
    println!("{topology:?}, {tenants} tenants: {cost:?}");

    let begun = Instant::now();
    add_tenant(&rig, topology, tenants);
    address_of(&rig, tenants).await;
    ovn.sync_nodes().unwrap();
    println!("  one more tenant's pod has its flows after {:.2?}", begun.elapsed());
    cost
}

fn most_tenants() -> usize {
    std::env::var("WEIR_LINK_TENANTS").map_or(40, |text| text.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn flows_grow_linearly_with_linked_tenants() {
    let sizes = [most_tenants() / 2, most_tenants()];
    let costs = [cost(Topology::Links, sizes[0]).await, cost(Topology::Links, sizes[1]).await];

    for (tenants, cost) in sizes.iter().zip(&costs) {
        // A node pays in full only for the links that it carries.
        assert!(cost.node_flows < 2000 + 60 * tenants + 1000 * cost.carried, "{cost:?}");
    }
    assert!(
        costs[1].logical_flows <= 2 * costs[0].logical_flows,
        "logical flows grow faster than tenants: {costs:?}"
    );
    // Short times are mostly noise. A quadratic cost would give four times as much.
    assert!(
        costs[1].seconds < 0.2 + 3.0 * costs[0].seconds,
        "northd's time grows faster than tenants: {costs:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_routed_class_costs_a_node_less_than_links_or_a_switch_for_each_tenant() {
    let routed = cost(Topology::Routed, most_tenants()).await;
    for other in [Topology::Links, Topology::Switches] {
        assert!(routed.node_flows < cost(other, most_tenants()).await.node_flows, "{other:?} costs less");
    }
}
