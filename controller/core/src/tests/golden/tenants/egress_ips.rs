//! EgressIPs.

use super::super::{annotate, assert_warning, edit, pod};
use super::load_balancers::with_pool;
use super::*;

fn egress_ip(bench: &mut Bench, name: &str, mut spec: Value) -> ObjectRef {
    json_patch::merge(&mut spec, &json!({ "pool": "pool", "namespaceSelector": {} }));
    create(bench, Kind::EgressIp, name, spec)
}

fn status_of(bench: &Bench, object: &ObjectRef) -> Value {
    bench.api.get(object).unwrap()["status"].clone()
}

fn actions(bench: &Bench) -> BTreeSet<String> {
    let policies = columns(bench, "Logical_Router_Policy", &["action", "match"]);
    policies.iter().filter_map(|line| Some(line.split_once(" ip4.src == $weir_egress.")?.0.into())).collect()
}

/// The address sets that have a pod.
fn filled_sets(bench: &Bench) -> Vec<String> {
    let sets = columns(bench, "Address_Set", &["name", "addresses"]);
    sets.iter()
        .filter_map(|line| Some(line.strip_prefix("weir_egress.")?.split_once(".ip4 ")?.0.into()))
        .collect()
}

fn nodes_with_hops(bench: &Bench) -> Vec<String> {
    let ports = columns(bench, "Logical_Switch_Port", &["name", "addresses"]);
    let with_hops = ports.iter().filter(|line| line.contains(crds::egress::HOP_MAC_PREFIX));
    with_hops.filter_map(|line| Some(line.strip_prefix("node-")?.split_once(' ')?.0.into())).collect()
}

#[test]
fn the_next_hop_follows_the_working_nodes_and_traffic_is_dropped_without_any() {
    let mut bench = with_pool();
    edit(
        &mut bench,
        &cluster(Kind::Node, "n-1"),
        json!({ "metadata": { "labels": { "kube-ovn/role": "master" } } }),
    );
    let before = all_rows(&bench);
    let pay = egress_ip(&mut bench, "pay", json!({}));
    assert_ready(&bench, &pay);
    assert_eq!(nodes_with_hops(&bench), ["n-2"]);
    assert_eq!(actions(&bench), ["reroute".into()].into());
    assert_quiet(&mut bench);

    let mut report = |node, subnets| {
        annotate(&mut bench, &cluster(Kind::Node, node), json!({ "load_balancer_subnets": subnets }));
        nodes_with_hops(&bench).concat()
    };
    assert_eq!([report("n-2", "!lan"), report("n-2", "lan")], ["n-1", "n-1"]);
    assert_eq!([report("n-1", "!lan"), report("n-2", "!lan")], ["n-2", ""]);
    assert_problem(&bench, &pay, "NoEligibleNode", "traffic is dropped");
    assert_eq!(actions(&bench), ["drop".into()].into());

    delete(&mut bench, &pay);
    assert_eq!(bench.api.names(Kind::Vip), []);
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn a_bad_edit_leaves_the_rows_and_the_address() {
    let mut bench = with_pool();
    bench.add_pod("a", "n-1");
    let pay = egress_ip(&mut bench, "pay", json!({ "egressIPs": ["192.0.2.240"] }));
    let other = egress_ip(&mut bench, "other", json!({}));
    let rows = all_rows(&bench);

    for (spec, reason, words) in [
        (
            json!({ "destinationCIDRs": ["bank"], "podSelector": { "matchLabels": { "a": "b" } } }),
            "InvalidSpec",
            "bank",
        ),
        (json!({ "destinationCIDRs": null, "podSelector": null, "pool": "typo" }), "NotFound", "IPPool typo"),
        (json!({ "pool": "ovn-default" }), "InvalidSpec", "is an overlay"),
        (json!({ "pool": "pool", "egressIPs": ["192.0.2.7"] }), "InvalidSpec", "does not have"),
        (json!({ "egressIPs": ["192.0.2.241"] }), "Conflict", "in use by weir-egress-other"),
    ] {
        change(&mut bench, &pay, spec);
        assert_problem(&bench, &pay, reason, words);
        assert_quiet(&mut bench);
        assert_eq!(all_rows(&bench), rows);
        assert_eq!(status_of(&bench, &pay)["egressIPs"], json!(["192.0.2.240"]));
    }

    delete(&mut bench, &other);
    bench.pass(5_000);
    assert_ready(&bench, &pay);
    assert_eq!(status_of(&bench, &pay)["egressIPs"], json!(["192.0.2.241"]));
    assert_eq!(bench.api.names(Kind::Vip).len(), 2);
}

#[test]
fn the_oldest_of_two_goes_first_and_custom_vpcs_are_left_out() {
    let mut bench = with_pool();
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("inside"), json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24" }));
    let old = egress_ip(&mut bench, "old", json!({}));
    egress_ip(&mut bench, "new", json!({}));

    add_pod(&mut bench, "tenant", 5, json!({}));
    assert_warning(&bench, &pod("tenant"), "no effect outside the default VPC");
    assert_eq!(filled_sets(&bench), [""; 0]);

    bench.add_pod("a", "n-1");
    bench.settle();
    assert_warning(&bench, &pod("a"), "EgressIP new yields to the older old");
    assert_eq!(filled_sets(&bench), ["all.new", "all.old", "first.old"]);

    delete(&mut bench, &old);
    assert_eq!(filled_sets(&bench), ["all.new", "first.new"]);
    assert_quiet(&mut bench);
}

#[test]
fn it_outranks_a_pods_annotations_and_a_failed_eip_drops() {
    let mut bench = with_pool();
    bench.add_pod_with("gateway", "n-1", json!({ "ovn.kubernetes.io/north_gateway": "100.64.0.2" }));
    bench.add_pod_with("eip", "n-1", json!({ "ovn.kubernetes.io/eip": "198.51.100.7" }));
    bench.settle();
    let of_pods = |bench: &Bench| -> Vec<String> {
        let policies = columns(bench, "Logical_Router_Policy", &["priority", "action", "match"]);
        policies.iter().filter_map(|line| Some(line.split_once(" ip4.src == 10.16.")?.0.into())).collect()
    };
    assert_eq!(of_pods(&bench), ["29249 drop", "29250 reroute"]);
    assert_warning(&bench, &pod("eip"), "traffic to the outside is dropped");

    let pay = egress_ip(&mut bench, "pay", json!({}));
    assert_eq!(of_pods(&bench), ["29158 drop", "29159 reroute"]);
    assert_quiet(&mut bench);

    delete(&mut bench, &pay);
    annotate(&mut bench, &pod("eip"), json!({ "eip": null }));
    assert_eq!(of_pods(&bench), ["29250 reroute"]);
    assert_eq!(bench.rows("QoS").len(), 0);
}

#[test]
fn replies_stay_unmarked_where_the_userspace_datapath_may_tunnel_them_to_a_gateway() {
    let mut bench = with_pool();
    bench.add_pod_with("a", "n-1", json!({}));
    egress_ip(&mut bench, "pay", json!({}));
    assert_ne!(bench.rows("QoS").len(), 0);

    let route = json!({ "cidr": "203.0.113.0/24", "nextHopIP": "10.16.0.200" });
    let vpc = ObjectRef::cluster(Kind::Vpc, "ovn-cluster");
    bench.api.edit(&vpc, json!({ "spec": { "staticRoutes": [route] } }));
    bench.settle();
    assert_eq!(bench.rows("QoS").len(), 0);
    assert_quiet(&mut bench);
}
