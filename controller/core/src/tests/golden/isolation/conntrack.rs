//! A tenant's share of each node's conntrack table.

use super::*;

fn limit(bench: &Bench, table: &str, name: &str) -> Option<u32> {
    Some(bench.row(table, name)?.map_get("options", "ct-zone-limit")?.parse().unwrap())
}

fn of_pod(bench: &Bench, pod: &str) -> Option<u32> {
    limit(bench, "Logical_Switch_Port", &format!("{pod}.web"))
}

#[test]
fn the_pods_of_a_tenant_divide_a_quarter_of_their_nodes_table() {
    let mut bench = two_nodes();
    annotate(&mut bench, &cluster(Kind::Node, "n-1"), json!({ "conntrack_size": "48000" }));
    start(&mut bench, "p0", json!({}));
    assert_eq!(of_pod(&bench, "p0"), None);

    restrict_in_default_subnet(&mut bench);
    assert_eq!(of_pod(&bench, "p0"), Some(12_000));
    bench.add_pod_with("elsewhere", "n-2", json!({}));
    for count in 2..=20 {
        start(&mut bench, &format!("p{}", count - 1), json!({}));
        let total: u32 = (0..count).map(|number| of_pod(&bench, &format!("p{number}")).unwrap()).sum();
        assert!((8000..=12_000).contains(&total), "{count} pods get {total}");
    }
    assert_eq!(of_pod(&bench, "elsewhere"), Some(32_768), "a node that has not reported its size");

    (1..20).for_each(|number| bench.api.remove(&pod(&format!("p{number}"))));
    annotate(&mut bench, &pod("p0"), json!({ "conntrack_limit": "999999" }));
    assert_eq!(of_pod(&bench, "p0"), Some(12_000));
    annotate(&mut bench, &web(), json!({ "conntrack_limit": "50000" }));
    assert_eq!(of_pod(&bench, "p0"), Some(50_000));
}

#[test]
fn further_interfaces_add_nothing_to_the_share() {
    let mut bench = two_nodes();
    restrict_in_default_subnet(&mut bench);
    let spec = json!({ "cidrBlock": "10.60.0.0/24", "namespaces": ["web"], "provider": "net.web.ovn" });
    add(&mut bench, &subnet("second"), spec);
    let definition = ObjectRef::namespaced(Kind::Nad, "web", "net");
    add(&mut bench, &definition, json!({ "config": r#"{"type":"kube-ovn"}"# }));

    bench.add_pod_with("a", "n-1", json!({ crds::keys::NETWORKS: "net" }));
    bench.settle();
    assert_eq!(of_pod(&bench, "a"), Some(16_384));
    assert_eq!(limit(&bench, "Logical_Switch_Port", "a.web.net.web.ovn"), Some(16_384));
}

#[test]
fn a_tenants_router_gets_a_share_of_the_smallest_table() {
    let mut bench = two_nodes();
    for (node, size) in [("n-1", "800000"), ("n-2", "400000")] {
        annotate(&mut bench, &cluster(Kind::Node, node), json!({ "conntrack_size": size }));
    }
    add(&mut bench, &vpc("red"), json!({ "namespaces": ["web"] }));
    let of_router = |bench: &Bench| limit(bench, "Logical_Router", "red");
    assert_eq!(of_router(&bench), None);

    restrict(&mut bench);
    assert_eq!(of_router(&bench), Some(100_000));
    bench.api.remove(&cluster(Kind::Node, "n-2"));
    bench.settle();
    assert_eq!(of_router(&bench), Some(200_000));

    annotate(&mut bench, &web(), json!({ "conntrack_limit": "0" }));
    assert_eq!(of_router(&bench), None);
}
