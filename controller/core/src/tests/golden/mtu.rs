//! The MTU of a router's ports in physical networks.

use rstest::rstest;
use serde_json::json;

use super::external::made;
use super::networks::{add, subnet};
use super::{cluster, edit};
use crate::model::compiled::Kind;
use crate::tests::sim::Bench;

/// The options `gateway_mtu` and `gateway_mtu_bypass` of a router port, joined by a space.
fn check(bench: &Bench, port: &str) -> String {
    let replica = bench.db.replica();
    let port = replica.rows("Logical_Router_Port").find(|row| row.str("name") == Some(port)).unwrap();
    let options = ["gateway_mtu", "gateway_mtu_bypass"].map(|key| port.map_get("options", key));
    options.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

fn announce(bench: &mut Bench, node: &str, of_pods: &str) {
    let metadata = json!({
        "annotations": { "ovn.kubernetes.io/pod_mtu": of_pods },
        "labels": { "net1.provider-network.kubernetes.io/mtu": "1500" },
    });
    edit(bench, &cluster(Kind::Node, node), json!({ "metadata": metadata }));
}

#[test]
fn an_external_port_has_the_smaller_mtu_of_its_two_sides() {
    let mut bench = made();
    assert_eq!(check(&bench, "blue-wan"), "", "the daemons of an earlier release announce no MTU");

    announce(&mut bench, "n-1", "1400");
    announce(&mut bench, "n-2", "large");
    assert_eq!(check(&bench, "blue-wan"), "1400 tcp");
    announce(&mut bench, "n-2", "8900");
    assert_eq!(check(&bench, "blue-wan"), "1500 tcp");

    edit(&mut bench, &subnet("b-1"), json!({ "spec": { "mtu": 1300 } }));
    assert_eq!(check(&bench, "blue-wan"), "1300 tcp");
    edit(&mut bench, &subnet("b-1"), json!({ "spec": { "mtu": 1500 } }));
    assert_eq!(check(&bench, "blue-wan"), "", "both sides have the same MTU");
}

#[rstest]
fn an_underlay_port_has_the_smaller_mtu_of_its_two_sides(
    #[values("u2oInterconnection", "logicalGateway")] mode: &str,
) {
    const PORT: &str = "ovn-cluster-lan";
    let mut bench = made();
    add(&mut bench, &cluster(Kind::Vlan, "v-8"), json!({ "id": 8, "provider": "net1" }));
    add(&mut bench, &subnet("lan"), json!({ "cidrBlock": "172.19.0.0/24", "vlan": "v-8", mode: true }));
    assert_eq!(check(&bench, PORT), "", "the daemons of an earlier release announce no MTU");

    for (of_pods, expected) in [("8900", "1500"), ("1500", ""), ("1400", "1400")] {
        announce(&mut bench, "n-2", of_pods);
        assert_eq!(check(&bench, PORT), expected);
    }
    assert_eq!(check(&bench, "ovn-cluster-ovn-default"), "");

    edit(&mut bench, &subnet("lan"), json!({ "spec": { "mtu": 1500 } }));
    assert_eq!(check(&bench, PORT), "", "the Subnet's own MTU is not checked");
}
