//! A service link as a way out of the cluster.

use super::links::{assert_linked, linked};
use super::*;

fn set_link(bench: &mut Bench, settings: Value) {
    change(bench, &class(), json!({ "serviceLink": settings }));
    bench.pass(10_000);
}

fn leads_outside(bench: &Bench) -> bool {
    let routes = columns(bench, "Logical_Router_Static_Route", &["ip_prefix", "nexthop"]);
    routes.contains(&"0.0.0.0/0 169.254.77.2".to_owned())
}

fn is_internal(bench: &Bench, entry: &str) -> bool {
    let set = bench.row("Address_Set", "weir_link_internal.ip4").unwrap();
    set.get("addresses").unwrap().set_strings().any(|it| it == entry)
}

#[test]
fn the_way_out_excludes_what_the_cluster_has_and_gets() {
    let (mut bench, _) = linked();
    set_link(&mut bench, json!({ "natOutgoing": true }));
    assert!(leads_outside(&bench));

    let addresses = json!([{ "type": "InternalIP", "address": "198.51.100.1" }, { "type": "ExternalIP", "address": "198.51.100.2" }]);
    bench.api.create(&cluster(Kind::Node, "new"), json!({ "status": { "addresses": addresses } })).unwrap();
    let spec =
        json!({ "clusterIPs": ["10.96.0.9"], "externalIPs": ["198.51.100.3"], "ports": [{ "port": 80 }] });
    add(&mut bench, &ObjectRef::namespaced(Kind::Service, "web", "public"), spec);
    add(&mut bench, &subnet("new"), json!({ "cidrBlock": "203.0.113.0/24" }));

    let added = ["198.51.100.1", "198.51.100.2", "198.51.100.3", "203.0.113.0/24"];
    for entry in
        added.into_iter().chain(["169.254.0.0/16", "100.64.0.0/16", "100.65.0.0/16", "172.16.0.0/12"])
    {
        assert!(is_internal(&bench, entry), "{entry}");
    }
    assert_quiet(&mut bench);
}

#[test]
fn private_ranges_and_the_nodes_networks_are_closed_unless_they_are_listed() {
    let (mut bench, main) = linked();
    let annotations = json!({ "host_networks": "203.0.113.0/25", "protected_ips": "gateway=198.51.100.1,resolver=198.51.100.53" });
    annotate(&mut bench, &cluster(Kind::Node, "n-1"), annotations);
    set_link(&mut bench, json!({ "natOutgoing": true, "privateCIDRs": ["192.168.7.0/24"] }));

    let set = bench.row("Address_Set", "weir_link_private.ip4").unwrap();
    let closed: Vec<_> = set.get("addresses").unwrap().set_strings().collect();
    for entry in
        ["10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16", "203.0.113.0/25", "198.51.100.1"]
    {
        assert!(closed.contains(&entry), "{entry}");
    }
    assert!(!closed.contains(&"198.51.100.53"), "a public resolver is an outside host");

    let mut acls = columns(&bench, "ACL", &["priority", "action", "match"]);
    acls.retain(|acl| acl.contains("weir_inner"));
    let rank = |words: [&str; 2]| {
        let acl = acls.iter().find(|acl| words.iter().all(|word| acl.contains(word))).unwrap();
        acl.split(' ').next().unwrap().parse::<u16>().unwrap()
    };
    let ranks =
        [["drop", "internal"], ["allow", "192.168.7.0/24"], ["drop", "private"], ["allow", "unicast"]]
            .map(rank);
    assert!(ranks.is_sorted_by(|higher, lower| higher > lower), "{ranks:?}");

    set_link(&mut bench, json!({ "privateCIDRs": ["lan"] }));
    assert_linked(&bench, &main, "is not a CIDR");
    assert!(!leads_outside(&bench));
}

#[test]
fn a_malformed_block_closes_the_way_out_and_turning_it_off_leaves_nothing() {
    let (mut bench, main) = linked();
    let rows = all_rows(&bench);
    set_link(&mut bench, json!({ "natOutgoing": true }));

    set_link(&mut bench, json!({ "blockedCIDRs": ["192.0.2.0/33"] }));
    assert_linked(&bench, &main, "is not a CIDR");
    assert!(!leads_outside(&bench));

    set_link(&mut bench, json!({ "natOutgoing": false, "blockedCIDRs": [] }));
    assert_eq!(all_rows(&bench), rows);
}

#[rstest]
#[case("", json!({ "natOutgoing": true }), true, "True")]
#[case("wan", json!({ "natOutgoing": true }), false, "True")]
#[case("wan", json!({ "external": true }), false, "has no effect, because the network has an external network")]
fn an_external_network_takes_precedence(
    #[case] external: &str,
    #[case] spec: Value,
    #[case] by_link: bool,
    #[case] words: &str,
) {
    let (mut bench, main) = linked();
    change(
        &mut bench,
        &class(),
        json!({ "externalSubnet": external, "serviceLink": { "natOutgoing": true } }),
    );
    change(&mut bench, &main, spec);
    assert_quiet(&mut bench);

    assert_ready(&bench, &main);
    assert_linked(&bench, &main, words);
    assert_eq!(leads_outside(&bench), by_link);
}
