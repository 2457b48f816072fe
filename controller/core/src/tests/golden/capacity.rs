//! OVN's limits on the ports of a switch, and on switches and routers.

use ovsdb::{Operation, Uuid, Value};
use serde_json::json;

use super::networks::{add, names, status, subnet, two_nodes, vpc};
use super::{assert_warning, last_warning, pod};
use crate::tests::sim::Bench;

/// Does what ovn-northd does when it finds the chassis' tunnel types.
pub(super) fn set_max_tunid(bench: &mut Bench, limit: usize) {
    let options = Value::string_map([("max_tunid", limit.to_string())]);
    bench.transact(&[Operation::update("NB_Global").column("options", options).build()]);
    bench.settle();
}

/// Adds ports that are not Weir's to a switch, until it has this many.
pub(super) fn fill(bench: &mut Bench, switch: &str, total: usize) {
    let switch = bench.row("Logical_Switch", switch).unwrap();
    let mut ports: Vec<_> = switch.get("ports").unwrap().set_uuids().collect();

    let mut operations = Vec::new();
    for number in ports.len()..total {
        let uuid = Uuid::from_u128(number as u128 + 1);
        let name = Value::string(format!("foreign-{number}"));
        operations.push(Operation::insert("Logical_Switch_Port").uuid(uuid).column("name", name).build());
        ports.push(uuid);
    }
    let update = Operation::update("Logical_Switch").by_uuid(switch.uuid);
    operations.push(update.column("ports", Value::uuids(ports)).build());
    bench.transact(&operations);
    bench.settle();
}

fn has_port(bench: &Bench, name: &str) -> bool {
    bench.row("Logical_Switch_Port", &format!("{name}.web")).is_some()
}

#[test]
fn a_switch_warns_and_then_takes_no_more_ports_than_vxlan_can_number() {
    let mut bench = two_nodes();
    let default = subnet("ovn-default");
    set_max_tunid(&mut bench, 4095);
    fill(&mut bench, "ovn-default", 1842);
    assert_eq!(status(&bench, &default, "NearOvnLimit").trim(), "");

    fill(&mut bench, "ovn-default", 2041);
    assert!(status(&bench, &default, "NearOvnLimit").starts_with("True"));
    assert_warning(&bench, &default, "at most 2047 ports on a switch with VXLAN");

    // These arrive together, so the first ones have no rows yet when the last is refused.
    let pods = ["a", "b", "c", "d"];
    pods.iter().for_each(|name| bench.add_pod(name, "n-1"));
    bench.settle();
    assert_eq!(pods.map(|name| has_port(&bench, name)), [true, true, false, false]);
    assert_warning(&bench, &pod("c"), "subnet ovn-default is full, since OVN binds at most 2047 ports");

    bench.api.remove(&pod("a"));
    bench.pass(10_000);
    assert_eq!(pods.map(|name| has_port(&bench, name)), [false, true, true, false]);

    set_max_tunid(&mut bench, 16_711_680);
    bench.pass(10_000);
    assert!(has_port(&bench, "d"));
    assert!(status(&bench, &default, "NearOvnLimit").starts_with("False"));
    bench.verify();
}

#[test]
fn a_full_subnet_passes_a_pod_on_to_the_next() {
    let mut bench = two_nodes();
    set_max_tunid(&mut bench, 4095);
    let both = json!({ "spec": { "namespaces": ["web"] } });
    bench.api.edit(&subnet("ovn-default"), both);
    add(&mut bench, &subnet("second"), json!({ "cidrBlock": "10.50.0.0/24", "namespaces": ["web"] }));
    fill(&mut bench, "ovn-default", 2042);

    for (name, expected) in [("a", "ovn-default"), ("b", "second")] {
        bench.add_pod(name, "n-1");
        bench.settle();
        assert_eq!(bench.api.annotation(&pod(name), crds::keys::LOGICAL_SWITCH), Some(expected));
        assert_eq!(last_warning(&bench, &pod(name)), "");
    }
}

#[test]
fn a_subnet_beyond_the_last_datapath_waits_until_another_goes() {
    let mut bench = two_nodes();
    // The default VPC has a router and two switches.
    set_max_tunid(&mut bench, 5);
    let spec = |number: usize| json!({ "spec": { "cidrBlock": format!("10.5{number}.0.0/24") } });
    for (number, name) in ["a", "b", "c"].into_iter().enumerate() {
        bench.api.create(&subnet(name), spec(number)).unwrap();
    }
    bench.later(5_000);

    assert_eq!(names(&bench, "Logical_Switch"), ["a", "b", "join", "ovn-default"]);
    assert!(status(&bench, &subnet("c"), "Error").contains("at most 5 switches and routers"));
    assert!(!status(&bench, &subnet("c"), "Ready").starts_with("True"));
    assert!(status(&bench, &vpc("ovn-cluster"), "NearOvnLimit").starts_with("True"));

    ["a", "b"].iter().for_each(|name| bench.api.delete(&subnet(name), 0));
    bench.pass(60_000);
    assert!(status(&bench, &subnet("c"), "Ready").starts_with("True"));
    assert!(status(&bench, &vpc("ovn-cluster"), "NearOvnLimit").starts_with("False"));
}
