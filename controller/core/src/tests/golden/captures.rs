//! Subnets that contain an address which nodes need.

use rstest::rstest;
use serde_json::json;

use super::networks::{add, status, subnet, two_nodes, vpc};
use super::{annotate, cluster, restart_with};
use crate::model::compiled::Kind;

#[rstest]
#[case("protected_ips", "api=203.0.113.9:6443", "the API server")]
#[case("protected_ips", "database=203.0.113.9:6642", "an OVN database")]
#[case("protected_ips", "gateway=203.0.113.9", "the default gateway of node n-1")]
#[case("protected_ips", "resolver=203.0.113.9", "a DNS server of node n-1")]
#[case("tunnel_ips", "203.0.113.9", "a tunnel address of node n-1")]
fn only_a_new_subnet_that_nodes_route_is_refused(#[case] key: &str, #[case] value: &str, #[case] what: &str) {
    let mut bench = two_nodes();
    let node = cluster(Kind::Node, "n-1");
    annotate(&mut bench, &node, json!({ key: value }));
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("tenant"), json!({ "cidrBlock": "203.0.113.0/24", "vpc": "blue" }));
    add(&mut bench, &subnet("typo"), json!({ "cidrBlock": "203.0.113.0/24" }));
    assert!(status(&bench, &subnet("tenant"), "Ready").starts_with("True"));
    let refusal = status(&bench, &subnet("typo"), "Validated");
    assert!(refusal.starts_with("False") && refusal.contains(&format!("203.0.113.9, {what}")), "{refusal}");

    annotate(&mut bench, &node, json!({ key: null }));
    annotate(&mut bench, &node, json!({ key: value }));
    restart_with(&mut bench, |_| {});
    assert!(status(&bench, &subnet("typo"), "Ready").starts_with("True"), "what is in force stays");
    bench.verify();
}

#[test]
fn an_underlay_subnet_may_contain_the_api_server() {
    let mut bench = two_nodes();
    annotate(&mut bench, &cluster(Kind::Node, "n-1"), json!({ "protected_ips": "api=203.0.113.9:6443" }));
    add(&mut bench, &subnet("wire"), json!({ "cidrBlock": "203.0.113.0/24", "vlan": "v" }));
    assert!(status(&bench, &subnet("wire"), "Validated").starts_with("True"));
}

#[test]
fn a_multicast_range_is_refused() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("typo"), json!({ "cidrBlock": "224.0.0.0/24" }));
    assert!(status(&bench, &subnet("typo"), "Validated").contains("overlaps the multicast addresses"));
}
