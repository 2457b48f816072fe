//! An address stands for a pod only within its own network and that network's peers.

use super::*;

#[test]
fn weirs_own_pod_in_another_network_lends_its_address_to_no_peer() {
    let mut bench = with_class();
    network(&mut bench, "a/main", json!({ "cidr": "10.201.0.0/24", "peers": ["b/main"] }));
    let peer = network(&mut bench, "b/main", json!({ "cidr": CIDR, "peers": ["a/main"] }));
    let unrelated = network(&mut bench, "c/main", json!({ "cidr": CIDR }));
    start(&mut bench, "a", "web");
    let rules = json!([{ "from": [{ "namespaceSelector": {} }] }]);
    add(&mut bench, &policy_in("a", "p"), json!({ "podSelector": {}, "ingress": rules }));
    for (network, ip) in [(unrelated, "10.200.0.7"), (peer, "10.200.0.8")] {
        let annotations =
            keys(json!({ "logical_switch": field(&bench, &network, "subnet"), "ip_address": ip }));
        let body = json!({ "metadata": { "annotations": annotations }, "spec": { "nodeName": "n-1" } });
        bench.api.create(&system(Kind::Pod, &format!("dns-{}", network.namespace)), body).unwrap();
    }
    bench.settle();
    assert!(has_acl(&bench, "web.a", "10.200.0.8") && !has_acl(&bench, "web.a", "10.200.0.7"));

    // A policy of Weir's namespace still knows the clients of these pods.
    add(&mut bench, &policy_in("kube-system", "p"), json!({ "podSelector": {}, "ingress": rules }));
    assert!(has_acl(&bench, "dns-b.kube-system", "10.201.0.2"));
}

#[test]
fn a_peer_cannot_have_the_addresses_of_the_namespaces_other_network() {
    let mut bench = with_class();
    let storage = json!({ "cidr": CIDR, "role": "Secondary" });
    let main = network(&mut bench, "a/main", json!({ "cidr": "10.201.0.0/24", "peers": ["b/main"] }));
    let second = network(&mut bench, "a/storage", storage.clone());
    network(&mut bench, "b/main", json!({ "cidr": CIDR, "peers": ["a/main"] }));
    assert!(status(&bench, &main, "Peered").contains("overlaps"));
    delete(&mut bench, &second);
    network(&mut bench, "a/storage", storage);
    assert_eq!(field(&bench, &main, "peers"), json!(["b/main"]));
    assert_problem(&bench, &second, "Conflict", "b/main");
}

#[rstest]
#[case("10.16.7.0/24", "a subnet of the default VPC")]
#[case("100.64.0.0/24", "a subnet of the default VPC")]
#[case("192.0.2.0/24", "the address of a node")]
fn a_network_cannot_overlap_what_the_nodes_route(#[case] cidr: &str, #[case] words: &str) {
    let mut bench = with_class();
    change(&mut bench, &class(), json!({ "allowedCIDRs": ["0.0.0.0/0"] }));
    let main = network(&mut bench, "a/main", json!({ "cidr": cidr }));
    assert_problem(&bench, &main, "InvalidSpec", words);
}

#[test]
fn a_network_that_a_later_subnet_overlaps_stays_with_a_warning() {
    let mut bench = with_class();
    let main = network(&mut bench, "a/main", json!({ "cidr": CIDR }));
    add(&mut bench, &subnet("later"), json!({ "cidrBlock": CIDR }));
    assert_ready(&bench, &main);
    assert_warning(&bench, &main, "overlaps a subnet of the default VPC");
}

#[test]
fn an_uplink_is_closed_for_peers_and_until_the_router_is_gone() {
    let mut bench = with_class();
    let main = network(&mut bench, "a/main", json!({ "cidr": CIDR, "external": true, "peers": ["b/main"] }));
    network(&mut bench, "b/main", json!({ "cidr": "10.201.0.0/24", "peers": ["a/main"] }));
    start(&mut bench, "a", "web");
    let drops = |bench: &Bench, cidr: &str| {
        columns(bench, "ACL", &["match", "action"])
            .iter()
            .any(|acl| acl.ends_with(&format!("dst == {cidr} drop")))
    };
    assert!(drops(&bench, CIDR) && drops(&bench, "10.201.0.0/24"));
    delete(&mut bench, &main);
    assert!(drops(&bench, CIDR));
}
