//! LoadBalancer Services on one address, and those that come from MetalLB or Cilium.

use rstest::rstest;
use serde_json::{Value, json};

use super::super::{annotate, assert_warning, edit, keys, last_warning};
use super::load_balancers::{address_of, in_order, pool, service, with_pool};
use super::*;

const KEY: &str = "metallb.io/allow-shared-ip";
const FIRST: &str = "192.0.2.240";
const SECOND: &str = "192.0.2.241";

/// Creates a Service with a sharing key, without waiting for the controller.
fn submit(bench: &mut Bench, object: &ObjectRef, (protocol, port): (&str, u16), changes: Value) {
    let ip = format!("10.96.0.{}", 20 + bench.api.log.get(&Kind::Service).map_or(0, Vec::len));
    let mut body = json!({
        "metadata": { "annotations": { KEY: "dns" } },
        "spec": {
            "type": "LoadBalancer", "clusterIPs": [ip], "selector": { "app": "dns" },
            "ports": [{ "protocol": protocol, "port": port }],
        },
    });
    json_patch::merge(&mut body, &changes);
    bench.api.create(object, body).unwrap();
}

fn pinned(ip: &str) -> Value {
    json!({ "spec": { "loadBalancerIP": ip } })
}

fn settled<const N: usize>(bench: &mut Bench, names: [&str; N]) -> [String; N] {
    bench.pass(5_000);
    names.map(|name| address_of(bench, &service(name)).unwrap_or_default())
}

/// `tcp` owns the first address, and `udp` shares it.
fn pair() -> Bench {
    let mut bench = with_pool();
    submit(&mut bench, &service("tcp"), ("TCP", 53), json!({}));
    bench.pass(5_000);
    submit(&mut bench, &service("udp"), ("UDP", 53), json!({}));
    assert_eq!(settled(&mut bench, ["tcp", "udp"]), [FIRST; 2]);
    bench
}

#[rstest]
fn services_that_are_created_together_share_through_a_restart(
    #[values(
        KEY,
        "metallb.universe.tf/allow-shared-ip",
        "lbipam.cilium.io/sharing-key",
        "io.cilium/lb-ipam-sharing-key",
        crds::keys::LOAD_BALANCER_SHARING_KEY
    )]
    key: &str,
) {
    let mut bench = with_pool();
    let mut changes = json!({ "metadata": { "annotations": { KEY: null } } });
    changes["metadata"]["annotations"][key] = "one".into();
    submit(&mut bench, &service("tcp"), ("TCP", 53), changes.clone());
    submit(&mut bench, &service("udp"), ("UDP", 53), changes);
    assert_eq!(settled(&mut bench, ["tcp", "udp"]), [FIRST; 2]);
    assert_eq!(bench.api.names(Kind::Vip).len(), 1);
    assert_eq!(last_warning(&bench, &service("udp")), "");
    assert_quiet(&mut bench);
}

#[rstest]
fn the_address_and_its_nodes_stay_until_the_last_service_leaves(
    #[values("deleted", "retyped", "moved")] how: &str,
) {
    let mut bench = pair();
    let vip = bench.api.names(Kind::Vip).remove(0);
    let identity =
        |bench: &Bench| (bench.api.get(&vip).unwrap()["metadata"]["uid"].clone(), in_order(bench, "udp"));
    let before = identity(&bench);
    match how {
        "deleted" => delete(&mut bench, &service("tcp")),
        "retyped" => change(&mut bench, &service("tcp"), json!({ "type": "ClusterIP" })),
        _ => {
            edit(&mut bench, &service("tcp"), pinned(SECOND));
            assert_eq!(settled(&mut bench, ["tcp"]), [SECOND]);
        }
    }
    assert_eq!(settled(&mut bench, ["udp"]), [FIRST]);
    assert_eq!(identity(&bench), before);
    assert_quiet(&mut bench);
    delete(&mut bench, &service("udp"));
    assert!(bench.api.get(&vip).is_none());
}

#[test]
fn a_lost_vip_changes_no_address() {
    let mut bench = pair();
    bench.api.names(Kind::Vip).iter().for_each(|vip| bench.api.delete(vip, 0));
    assert_eq!(settled(&mut bench, ["tcp", "udp"]), [FIRST; 2]);
    assert_eq!(bench.api.names(Kind::Vip).len(), 1);
}

#[test]
fn one_key_can_have_several_addresses() {
    let mut bench = pair();
    submit(&mut bench, &service("second"), ("UDP", 53), json!({}));
    assert_eq!(settled(&mut bench, ["udp", "second"]), [FIRST, SECOND]);
    assert_warning(&bench, &service("second"), "port 53/udp");
    assert_quiet(&mut bench);
    edit(&mut bench, &service("tcp"), pinned(SECOND));
    assert_eq!(settled(&mut bench, ["tcp", "udp", "second"]), [SECOND, FIRST, SECOND]);
    assert_quiet(&mut bench);
}

#[rstest]
#[case(json!({ "spec": { "ports": [{ "port": 53 }] } }))]
#[case(json!({ "metadata": { "annotations": { KEY: "other" } } }))]
#[case(json!({ "metadata": { "annotations": { KEY: null } } }))]
fn an_edit_cannot_take_another_services_traffic(#[case] changes: Value) {
    let mut bench = pair();
    edit(&mut bench, &service("udp"), changes);
    assert_eq!(settled(&mut bench, ["tcp", "udp"]), [FIRST, SECOND]);
    assert_quiet(&mut bench);
}

#[test]
fn traffic_policies_change_one_service_at_a_time() {
    let mut bench = pair();
    let local = json!({ "externalTrafficPolicy": "Local", "loadBalancerIP": FIRST });
    submit(&mut bench, &service("late"), ("TCP", 853), json!({ "spec": local }));
    change(&mut bench, &service("udp"), local.clone());
    assert_eq!(settled(&mut bench, ["udp", "late"]), [FIRST, ""]);
    assert_warning(&bench, &service("udp"), "Local and the same selector");
    change(&mut bench, &service("tcp"), local);
    assert_eq!(settled(&mut bench, ["tcp", "udp", "late"]), [FIRST; 3]);
}

#[test]
fn a_service_that_cannot_get_an_address_holds_up_no_other() {
    let mut bench = with_pool();
    submit(&mut bench, &service("bad"), ("TCP", 53), pinned("203.0.113.1"));
    bench.pass(5_000);
    submit(&mut bench, &service("good"), ("UDP", 53), json!({}));
    assert_eq!(settled(&mut bench, ["bad", "good"]), ["", FIRST]);
}

#[test]
fn another_namespace_needs_the_pools_grant_and_must_not_be_restricted() {
    let mut bench = pair();
    let namespace = cluster(Kind::Namespace, "guests");
    bench.api.create(&namespace, json!({})).unwrap();
    let guest = ObjectRef::namespaced(Kind::Service, "guests", "web");
    let address = |bench: &mut Bench| {
        bench.pass(5_000);
        address_of(bench, &guest)
    };
    submit(&mut bench, &guest, ("TCP", 80), pinned(FIRST));
    let vip = bench.api.names(Kind::Vip)[0].name.clone();
    annotate(&mut bench, &guest, json!({ "load_balancer_vip": vip }));
    assert_eq!(address(&mut bench), None);
    change(&mut bench, &pool(), json!({ "loadBalancer": { "shareAcrossNamespaces": true } }));
    assert_eq!(address(&mut bench).unwrap(), FIRST);
    edit(
        &mut bench,
        &namespace,
        json!({ "metadata": { "labels": keys(json!({ "isolation": "restricted" })) } }),
    );
    assert_eq!(address(&mut bench), None);
}

#[test]
fn services_bring_their_addresses_before_a_pending_one_gets_any() {
    let mut bench = with_pool();
    annotate(&mut bench, &pool(), json!({ "load_balancer": null }));
    submit(
        &mut bench,
        &service("pending"),
        ("TCP", 80),
        json!({ "metadata": { "annotations": { KEY: null } } }),
    );
    let served = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": FIRST }] } } });
    submit(&mut bench, &service("tcp"), ("TCP", 53), served.clone());
    submit(&mut bench, &service("udp"), ("UDP", 53), served);
    bench.pass(5_000);
    annotate(&mut bench, &pool(), json!({ "load_balancer": "layer2" }));
    assert_eq!(settled(&mut bench, ["tcp", "udp", "pending"]), [FIRST, FIRST, SECOND]);
    assert_eq!(bench.api.names(Kind::Vip).len(), 2);
    assert_quiet(&mut bench);
}

#[test]
fn a_pool_is_selected_by_metallbs_annotation_or_by_an_address() {
    let mut bench = with_pool();
    let from =
        |name: &str| json!({ "metadata": { "annotations": { KEY: null, "metallb.io/address-pool": name } } });
    submit(&mut bench, &service("theirs"), ("TCP", 80), from("theirs"));
    assert_eq!(settled(&mut bench, ["theirs"]), [""]);
    assert_warning(&bench, &service("theirs"), "leaves the Service to MetalLB");
    change(&mut bench, &pool(), json!({ "loadBalancer": { "autoAssign": false } }));
    submit(&mut bench, &service("pinned"), ("TCP", 80), pinned(SECOND));
    submit(&mut bench, &service("named"), ("TCP", 80), from("pool"));
    assert_eq!(settled(&mut bench, ["named", "pinned"]), [FIRST, SECOND]);
}
