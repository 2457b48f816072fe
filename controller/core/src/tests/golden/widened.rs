//! A Subnet that is widened under running pods.

use rstest::rstest;
use serde_json::{Value, json};

use super::networks::{add, subnet, two_nodes};
use super::{assert_warning, edit, keys, pod, restart};
use crate::compile::tests::fake::Families;
use crate::tests::sim::Bench;

fn start(bench: &mut Bench, name: &str, mut annotations: Value) -> Option<String> {
    annotations["logical_switch"] = "small".into();
    bench.add_pod_with(name, "n-1", keys(annotations));
    bench.pass(1_000);
    address(bench, name)
}

fn address(bench: &Bench, name: &str) -> Option<String> {
    bench.api.annotation(&pod(name), crds::keys::IP_ADDRESS).map(String::from)
}

/// The pod `old` has the only address of the narrow CIDR.
fn widened([narrow, wide]: [&str; 2], while_down: bool) -> Bench {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("small"), json!({ "cidrBlock": narrow }));
    start(&mut bench, "old", json!({})).unwrap();

    bench.processes.last_mut().unwrap().paused = while_down;
    bench.api.edit(&subnet("small"), json!({ "spec": { "cidrBlock": wide } }));
    if while_down {
        restart(&mut bench, Families::V4);
    }
    bench.pass(1_000);
    bench
}

#[rstest]
#[case::upwards(["10.230.4.0/30", "10.230.4.0/29"], ["10.230.4.4", "10.230.4.5", "10.230.4.6"], "10.230.4.3")]
#[case::downwards(["10.230.4.4/30", "10.230.4.0/29"], ["10.230.4.1", "10.230.4.2", "10.230.4.3"], "10.230.4.4")]
#[case::ipv6(["fd00:4::4/126", "fd00:4::/125"], ["fd00:4::1", "fd00:4::2", "fd00:4::3"], "fd00:4::4")]
fn a_former_end_waits_for_the_pods_with_the_former_prefix(
    #[case] cidrs: [&str; 2],
    #[case] usable: [&str; 3],
    #[case] end: &str,
    #[values(false, true)] while_down: bool,
) {
    let mut bench = widened(cidrs, while_down);
    assert_eq!(["a", "b", "c"].map(|name| start(&mut bench, name, json!({})).unwrap()), usable);
    assert_eq!(start(&mut bench, "last", json!({})), None);

    bench.api.delete(&pod("old"), 0);
    bench.pass(60_000);
    let given = [address(&bench, "last"), start(&mut bench, "later", json!({}))];
    assert!(given.contains(&Some(end.into())), "{given:?}");
    bench.verify();
}

#[test]
fn a_request_for_a_former_end_says_what_to_do() {
    let mut bench = widened(["10.230.4.0/30", "10.230.4.0/24"], false);
    start(&mut bench, "fixed", json!({ "ip_address": "10.230.4.3" }));
    assert_warning(&bench, &pod("fixed"), "still have the prefix 10.230.4.0/30");

    bench.api.delete(&pod("old"), 0);
    bench.pass(60_000);
    assert_eq!(bench.api.annotation(&pod("fixed"), crds::keys::ROUTED), Some("true"));
}

#[test]
fn a_pod_of_another_subnet_cannot_withhold_an_address() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("small"), json!({ "cidrBlock": "10.230.4.0/24" }));
    bench.add_pod("stranger", "n-1");
    bench.settle();
    let forged =
        keys(json!({ "cidr": "10.230.4.0/30", "logical_switch": "small", "ip_address": "10.230.4.2" }));
    edit(&mut bench, &pod("stranger"), json!({ "metadata": { "annotations": forged } }));

    assert_eq!(
        ["a", "b"].map(|name| start(&mut bench, name, json!({})).unwrap()),
        ["10.230.4.2", "10.230.4.3"]
    );
}
