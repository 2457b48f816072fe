//! Pods that take the name, or copy the annotations, of another pod.

use rstest::rstest;
use serde_json::{Value, json};

use super::networks::{add, two_nodes};
use super::retention::{self, address};
use super::{cluster, pod, restart};
use crate::compile::tests::fake::Families;
use crate::model::compiled::Kind;
use crate::tests::sim::Bench;

const IP: &str = "ovn.kubernetes.io/ip_address";
const MAC: &str = "ovn.kubernetes.io/mac_address";
const POOL: &str = "ovn.kubernetes.io/ip_pool";

fn with_pool() -> Bench {
    let mut bench = two_nodes();
    add(&mut bench, &cluster(Kind::IpPool, "p"), json!({ "subnet": "ovn-default", "ips": ["10.16.0.61"] }));
    bench
}

/// Creates a pod of StatefulSet `db`, and binds it later as the scheduler does.
fn schedule(bench: &mut Bench, name: &str, annotations: &Value) -> String {
    retention::add_pod(bench, Kind::StatefulSet, "db", name, "", annotations.clone());
    bench.settle();
    bench.api.edit(&pod(name), json!({ "spec": { "nodeName": "n-1" } }));
    bench.settle();
    address(bench, name).0
}

fn port_addresses(bench: &Bench, port: &str) -> Option<String> {
    Some(bench.row("Logical_Switch_Port", port)?.get("addresses")?.set_strings().collect())
}

#[rstest]
#[case::everything(json!({}))]
#[case::the_mac(json!({ IP: "10.16.0.77" }))]
#[case::an_address_of_another_subnet(json!({ IP: "100.64.0.2", MAC: "02:00:00:00:00:77" }))]
fn copied_annotations_gain_nothing_from_a_restart(
    #[case] changes: Value,
    #[values(false, true)] rows_lost: bool,
) {
    let mut bench = two_nodes();
    bench.add_pod("victim", "n-1");
    bench.settle();
    let own = port_addresses(&bench, "victim.web");
    let mut annotations = bench.api.get(&pod("victim")).unwrap()["metadata"]["annotations"].clone();
    annotations.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    bench.add_pod_with("a-copy", "n-2", annotations);
    bench.settle();
    if rows_lost {
        bench.db = Bench::new(1).db;
    }
    restart(&mut bench, Families::V4);
    assert_eq!((port_addresses(&bench, "victim.web"), port_addresses(&bench, "a-copy.web")), (own, None));
    assert!(bench.api.get(&cluster(Kind::Ip, "a-copy.web")).is_none());
    assert!(bench.warned(&pod("a-copy"), &["(Address"]) && !bench.warned(&pod("victim"), &[]));
}

#[test]
fn edited_annotations_take_no_retained_address() {
    let mut bench = two_nodes();
    retention::add(&mut bench, Kind::StatefulSet, "db", json!({}));
    let retained = schedule(&mut bench, "db-0", &json!({}));
    bench.add_pod("a", "n-1");
    bench.api.remove(&pod("db-0"));
    bench.settle();
    let own = port_addresses(&bench, "a.web");
    bench.api.edit(&pod("a"), json!({ "metadata": { "annotations": { IP: retained } } }));
    restart(&mut bench, Families::V4);
    assert_eq!(port_addresses(&bench, "a.web"), own);
    assert_eq!(schedule(&mut bench, "db-0", &json!({})), retained);
}

#[rstest]
#[case(json!({ POOL: "10.16.0.61" }), "10.16.0.61")]
#[case(json!({ IP: "10.16.0.61" }), "10.16.0.61")]
#[case(json!({ POOL: "p" }), "10.16.0.61")]
#[case(json!({}), "10.16.0.60")]
fn a_new_request_beats_a_retained_address(
    #[case] request: Value,
    #[case] wanted: &str,
    #[values(false, true)] restarted: bool,
) {
    let mut bench = with_pool();
    retention::add(&mut bench, Kind::StatefulSet, "db", json!({}));
    assert_eq!(schedule(&mut bench, "db-0", &json!({ POOL: "10.16.0.60" })), "10.16.0.60");
    bench.api.remove(&pod("db-0"));
    bench.settle();
    if restarted {
        restart(&mut bench, Families::V4);
    }
    assert_eq!(schedule(&mut bench, "db-0", &request), wanted);
    assert!(port_addresses(&bench, "db-0.web").unwrap().ends_with(wanted));
}

#[rstest]
#[case(json!({ POOL: "p" }), "10.16.0.61")]
#[case(json!({}), "10.16.0.2")]
fn a_plain_pod_recreated_during_an_outage_gets_a_new_allocation(
    #[case] request: Value,
    #[case] wanted: &str,
) {
    let mut bench = with_pool();
    bench.add_pod_with("a", "n-1", json!({ IP: "10.16.0.9" }));
    bench.settle();
    let old = address(&bench, "a");
    bench.processes[0].paused = true;
    bench.api.remove(&pod("a"));
    bench.api.now_s += 5;
    bench.add_pod_with("a", "n-1", request);
    restart(&mut bench, Families::V4);
    let new = address(&bench, "a");
    assert_eq!(new.0, wanted);
    assert_ne!(new.1, old.1);
}

#[test]
fn a_list_of_addresses_counts_from_the_first_ordinal() {
    let mut bench = two_nodes();
    retention::add(&mut bench, Kind::StatefulSet, "db", json!({ "replicas": 2, "ordinals": { "start": 1 } }));
    let list = json!({ POOL: "10.16.0.50,10.16.0.51" });
    assert_eq!(["db-2", "db-1"].map(|name| schedule(&mut bench, name, &list)), ["10.16.0.51", "10.16.0.50"]);
}

#[test]
fn a_set_whose_addresses_were_counted_from_zero_keeps_them() {
    let mut bench = two_nodes();
    retention::add(&mut bench, Kind::StatefulSet, "db", json!({ "replicas": 2, "ordinals": { "start": 1 } }));
    schedule(&mut bench, "db-1", &json!({ IP: "10.16.0.51" }));
    bench.api.remove(&pod("db-1"));
    let list = json!({ POOL: "10.16.0.50,10.16.0.51,10.16.0.52" });
    assert_eq!(["db-1", "db-2"].map(|name| schedule(&mut bench, name, &list)), ["10.16.0.51", "10.16.0.52"]);
}
