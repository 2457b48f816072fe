//! What gateways may announce and learn.

use crds::keys;

use super::*;
use crate::tests::golden::edit;

pub(super) fn routing(bench: &Bench, name: &str) -> Value {
    let map =
        bench.api.get(&ObjectRef::namespaced(Kind::ConfigMap, "web", format!("{name}-gateway"))).unwrap();
    serde_json::from_str(map["data"][crds::bgp::CONFIG_KEY].as_str().unwrap()).unwrap()
}

/// A gateway with a ready pod, for the subnet of a VPC.
fn gateway(bench: &mut Bench, vpc: &str, subnet: &str) -> ObjectRef {
    let object = ObjectRef::namespaced(Kind::VpcEgressGateway, "web", vpc);
    let spec = json!({ "vpc": vpc, "internalSubnet": subnet, "externalSubnet": "wan", "bgpConf": "peer",
        "policies": [{ "ipBlocks": ["10.0.0.0/8"] }] });
    bench.pass(1_000);
    add(bench, &object, spec);
    gateways::start(bench, &ObjectRef::namespaced(Kind::Deployment, "web", vpc), &format!("{vpc}-0"), "n-1");
    object
}

/// With the BgpConf and the gateway of Vpc `blue`.
pub(super) fn peered() -> (Bench, ObjectRef, ObjectRef) {
    let mut bench = tenant();
    restart(&mut bench, Families::V4);
    let spec = json!({ "localASN": 65000, "peerASN": 65001, "neighbours": ["172.18.0.1"] });
    let conf = create(&mut bench, Kind::BgpConf, "peer", spec);
    let gateway = gateway(&mut bench, "blue", "inside");
    (bench, conf, gateway)
}

fn annotate(bench: &mut Bench, object: &ObjectRef, key: &str, value: impl Into<Value>) {
    edit(bench, object, json!({ "metadata": { "annotations": { key: value.into() } } }));
}

#[test]
fn a_gateway_announces_only_its_vpcs_subnets_and_never_learns_them() {
    let (mut bench, _, gateway) = peered();
    assert_ready(&bench, &gateway);
    add(&mut bench, &subnet("more"), json!({ "vpc": "blue", "cidrBlock": "10.60.0.0/24" }));
    let made = routing(&bench, "blue");
    assert_eq!(made["announced"], json!(["10.50.0.0/24", "10.60.0.0/24"]));
    for net in ["10.50.0.0/24", "10.60.0.0/24", "172.18.0.0/24"] {
        assert!(made["refused"].as_array().unwrap().contains(&json!(net)), "{made}");
    }
    assert_quiet(&mut bench);
}

#[test]
fn a_younger_gateway_cannot_take_another_vpcs_prefix() {
    let (mut bench, conf, older) = peered();
    add(&mut bench, &vpc("red"), json!({}));
    add(&mut bench, &subnet("same"), json!({ "vpc": "red", "cidrBlock": "10.50.0.0/25" }));
    let younger = gateway(&mut bench, "red", "same");
    assert_problem(&bench, &younger, "Conflict", "10.50.0.0/25");
    assert_eq!(routing(&bench, "red")["announced"], json!([]));

    annotate(&mut bench, &conf, keys::VPC, "red");
    assert_problem(&bench, &older, "NotAllowed", "does not list Vpc blue");
    assert_eq!(routing(&bench, "blue")["peering"], Value::Null);
    assert_eq!(routing(&bench, "red")["announced"], json!(["10.50.0.0/25"]));
    assert_quiet(&mut bench);
}

#[test]
fn invalid_settings_keep_the_sessions_and_an_invalid_filter_lets_nothing_pass() {
    let (mut bench, conf, gateway) = peered();
    let before = routing(&bench, "blue");
    change(&mut bench, &conf, json!({ "holdTime": "soon" }));
    assert_problem(&bench, &gateway, "InvalidSpec", "holdTime");
    assert_quiet(&mut bench);
    assert_eq!(routing(&bench, "blue"), before);
    annotate(&mut bench, &conf, keys::BGP_IMPORT, "10.0.0.0/8,typo");
    assert_eq!(routing(&bench, "blue")["import"], json!([]));
    delete(&mut bench, &conf);
    assert_eq!(routing(&bench, "blue")["peering"], Value::Null);
}

#[test]
fn a_missing_vpn_keeps_the_gateway_closed() {
    let (mut bench, _, gateway) = peered();
    change(&mut bench, &gateway, json!({ "evpnConf": "vpn" }));
    assert_problem(&bench, &gateway, "NotFound", "EvpnConf vpn");
    let made = routing(&bench, "blue");
    assert_eq!((&made["tunnelled"], &made["peering"]), (&json!(true), &Value::Null));
    create(&mut bench, Kind::EvpnConf, "vpn", json!({ "vni": 7 }));
    assert_eq!(routing(&bench, "blue")["evpn"]["vni"], 7);
}

#[test]
fn trusted_endpoints_reach_the_gateway_and_a_typo_keeps_the_last_ones() {
    let (mut bench, _, gateway) = peered();
    let conf = create(&mut bench, Kind::EvpnConf, "vpn", json!({ "vni": 7 }));
    change(&mut bench, &gateway, json!({ "evpnConf": "vpn" }));
    change(&mut bench, &conf, json!({ "trustedEndpoints": [" 192.0.2.9,", "198.51.100.7/24"] }));
    let expected = json!(["192.0.2.9/32", "198.51.100.0/24"]);
    assert_eq!(routing(&bench, "blue")["evpn"]["trustedEndpoints"], expected);
    for typo in ["192.0.2.0/", "fd00::/64"] {
        change(&mut bench, &conf, json!({ "trustedEndpoints": ["0.0.0.0/0", typo] }));
        assert_problem(&bench, &gateway, "InvalidSpec", typo);
        assert_eq!(routing(&bench, "blue")["evpn"]["trustedEndpoints"], expected);
    }
}

#[test]
fn the_condition_follows_the_nodes_report() {
    let (mut bench, _, gateway) = peered();
    let report = |bench: &mut Bench, problem: &str| {
        let sessions = json!({ "web/blue-0": [{ "peer": "172.18.0.1", "problem": problem }] });
        annotate(bench, &cluster(Kind::Node, "n-1"), keys::BGP_SESSIONS, sessions.to_string());
        status(bench, &gateway, crds::bgp::CONDITION)
    };
    assert_eq!(report(&mut bench, "refused"), "False SessionDown pod blue-0, neighbor 172.18.0.1: refused");
    assert_eq!(report(&mut bench, ""), "True SessionsEstablished ");
    change(&mut bench, &gateway, json!({ "bgpConf": "" }));
    assert!(!bench.api.get(&gateway).unwrap()["status"].to_string().contains(crds::bgp::CONDITION));
}
