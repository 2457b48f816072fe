//! Closed subnets and pools, and those that select nodes.

use serde_json::{Value, json};

use super::networks::{add, subnet, two_nodes};
use super::{Families, annotate, assert_warning, cluster, edit, keys, pod, restart};
use crate::model::compiled::Kind;
use crate::tests::sim::Bench;

/// Subnet `s` of the namespace, with the pool `rack` for node `n-1`.
pub(super) fn racks() -> Bench {
    let (mut bench, pool) = (two_nodes(), cluster(Kind::IpPool, "rack"));
    edit(&mut bench, &cluster(Kind::Node, "n-1"), json!({ "metadata": { "labels": { "rack": "1" } } }));
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "10.50.0.0/24", "namespaces": ["web"] }));
    add(&mut bench, &pool, json!({ "subnet": "s", "ips": ["10.50.0.100..10.50.0.109"] }));
    annotate(&mut bench, &pool, json!({ "node_selector": "rack in (1, 3)" }));
    bench
}

fn address(bench: &Bench, name: &str) -> Option<String> {
    bench.row("Logical_Switch_Port", &format!("{name}.web"))?;
    bench.api.annotation(&pod(name), crds::keys::IP_ADDRESS).map(String::from)
}

fn start(bench: &mut Bench, name: &str, node: &str, annotations: Value) -> Option<String> {
    bench.add_pod_with(name, node, keys(annotations));
    bench.settle();
    address(bench, name)
}

#[test]
fn a_pool_serves_the_nodes_that_it_selects() {
    let mut bench = racks();
    assert_eq!(start(&mut bench, "in", "n-1", json!({})).unwrap(), "10.50.0.100");
    assert_eq!(start(&mut bench, "out", "n-2", json!({})).unwrap(), "10.50.0.2");
    for (name, annotations) in
        [("named", json!({ "ip_pool": "rack" })), ("fixed", json!({ "ip_address": "10.50.0.105" }))]
    {
        assert_eq!(start(&mut bench, name, "n-2", annotations), None);
        assert_warning(&bench, &pod(name), "does not select node n-2");
    }
    edit(&mut bench, &cluster(Kind::Node, "n-2"), json!({ "metadata": { "labels": { "rack": "3" } } }));
    bench.pass(60_000);
    assert_eq!(address(&bench, "fixed").unwrap(), "10.50.0.105");

    // An invalid selector selects no node, and takes no address away.
    annotate(&mut bench, &cluster(Kind::IpPool, "rack"), json!({ "node_selector": "rack in" }));
    assert_warning(&bench, &cluster(Kind::IpPool, "rack"), "node_selector");
    restart(&mut bench, Families::V4);
    assert_eq!(address(&bench, "in").unwrap(), "10.50.0.100");
    assert_eq!(start(&mut bench, "late", "n-1", json!({ "ip_pool": "rack" })), None);
}

#[test]
fn a_closed_subnet_keeps_its_pods_and_takes_no_more() {
    let mut bench = racks();
    let old = start(&mut bench, "old", "n-2", json!({}));
    annotate(&mut bench, &subnet("s"), json!({ "closed": "true" }));
    assert_eq!(start(&mut bench, "new", "n-2", json!({})), None);
    assert_warning(&bench, &pod("new"), "subnet s is closed");
    restart(&mut bench, Families::V4);
    assert_eq!(address(&bench, "old"), old);

    add(&mut bench, &subnet("t"), json!({ "cidrBlock": "10.51.0.0/24", "namespaces": ["web"] }));
    bench.pass(60_000);
    assert_eq!(address(&bench, "new").unwrap(), "10.51.0.2");
    bench.verify();
}

#[test]
fn a_rejected_edit_does_not_open_a_closed_subnet_or_pool() {
    for (object, mistake) in [
        (subnet("s"), json!({ "gateway": "typo" })),
        (cluster(Kind::IpPool, "rack"), json!({ "ips": ["typo"] })),
    ] {
        let mut bench = racks();
        edit(&mut bench, &object, json!({ "spec": { "allocation": { "closed": true } } }));
        let mut valid = bench.api.get(&object).unwrap()["spec"].clone();
        edit(&mut bench, &object, json!({ "spec": mistake }));
        edit(&mut bench, &object, json!({ "spec": { "allocation": null } }));
        restart(&mut bench, Families::V4);
        assert_eq!(start(&mut bench, "new", "n-1", json!({})), None, "{object}");
        assert_warning(&bench, &pod("new"), "spec.allocation.closed");

        valid["allocation"] = Value::Null;
        edit(&mut bench, &object, json!({ "spec": valid }));
        bench.pass(60_000);
        assert_eq!(address(&bench, "new").unwrap(), "10.50.0.100");
        bench.verify();
    }
}
