//! A dual-stack LoadBalancer Service whose families come from different pools.

use rstest::rstest;

use super::super::{annotate, assert_warning, keys, last_warning};
use super::backups::Saved;
use super::load_balancers::{pool, service, with_pool};
use super::*;

const FIRST: [&str; 2] = ["192.0.2.240", "2001:db8::f0"];
const SECOND: [&str; 2] = ["192.0.2.241", "2001:db8::f1"];

fn pool6() -> ObjectRef {
    cluster(Kind::IpPool, "pool6")
}

fn add_pool6(bench: &mut Bench) {
    add(bench, &subnet("lan6"), json!({ "provider": "lan6.kube-system", "cidrBlock": "2001:db8::/112" }));
    let balancer = json!({ "modes": ["layer2"] });
    add(
        bench,
        &pool6(),
        json!({ "subnet": "lan6", "ips": ["2001:db8::f0..2001:db8::f1"], "loadBalancer": balancer }),
    );
    for node in ["n-1", "n-2"] {
        annotate(bench, &cluster(Kind::Node, node), json!({ "load_balancer_subnets": "lan,lan6" }));
    }
}

fn with_pools() -> Bench {
    let mut bench = with_pool();
    add_pool6(&mut bench);
    bench
}

fn expose(bench: &mut Bench, name: &str, port: u16, annotations: Value) -> Vec<String> {
    let host = 20 + bench.api.log.get(&Kind::Service).map_or(0, Vec::len);
    let ips = [format!("10.96.0.{host}"), format!("fd00:10:96::{host}")];
    let spec = json!({ "type": "LoadBalancer", "clusterIPs": ips, "ports": [{ "port": port }] });
    let body = json!({ "metadata": { "annotations": keys(annotations) }, "spec": spec });
    bench.api.create(&service(name), body).unwrap();
    addresses(bench, name)
}

fn addresses(bench: &mut Bench, name: &str) -> Vec<String> {
    bench.pass(5_000);
    let ingress = bench.api.get(&service(name)).unwrap()["status"]["loadBalancer"]["ingress"].as_array();
    ingress.into_iter().flatten().map(|entry| entry["ip"].as_str().unwrap().into()).collect()
}

/// The UID of each Vip, by name.
fn vips(bench: &Bench) -> Vec<Value> {
    bench
        .api
        .names(Kind::Vip)
        .iter()
        .map(|vip| bench.api.get(vip).unwrap()["metadata"]["uid"].clone())
        .collect()
}

#[rstest]
#[case::any(json!({}), FIRST)]
#[case::both_pinned(json!({ "load_balancer_ips": SECOND.join(",") }), SECOND)]
#[case::one_pinned(json!({ "load_balancer_ips": SECOND[1] }), [FIRST[0], SECOND[1]])]
#[case::both_named(json!({ "load_balancer_pool": "pool, pool6" }), FIRST)]
fn each_family_comes_from_a_pool_that_has_it(#[case] annotations: Value, #[case] expected: [&str; 2]) {
    let mut bench = with_pools();
    assert_eq!(expose(&mut bench, "a", 80, annotations), expected);
    assert_eq!(last_warning(&bench, &service("a")), "");
    for vip in bench.api.names(Kind::Vip) {
        assert_eq!(bench.api.annotation(&vip, crds::keys::LAYER2_NODES).unwrap().split(',').count(), 2);
    }
    assert_quiet(&mut bench);

    delete(&mut bench, &service("a"));
    assert_eq!(bench.api.names(Kind::Vip), []);
}

#[test]
fn the_second_family_comes_and_goes_without_touching_the_first() {
    let mut bench = with_pool();
    assert_eq!(expose(&mut bench, "a", 80, json!({})), FIRST[..1]);
    assert_warning(&bench, &service("a"), "only one of the Service's families");
    let first = vips(&bench);

    add_pool6(&mut bench);
    assert_eq!(addresses(&mut bench, "a"), FIRST);
    annotate(&mut bench, &service("a"), json!({ "load_balancer_ips": SECOND[1] }));
    assert_eq!(addresses(&mut bench, "a"), [FIRST[0], SECOND[1]]);
    annotate(&mut bench, &service("a"), json!({ "load_balancer_ips": "2001:db8:7::1" }));
    assert_eq!(addresses(&mut bench, "a"), [FIRST[0], SECOND[1]]);
    assert_warning(&bench, &service("a"), "has the address 2001:db8:7::1");

    annotate(&mut bench, &service("a"), json!({ "load_balancer_ips": null }));
    change(&mut bench, &service("a"), json!({ "clusterIPs": ["10.96.0.20"] }));
    assert_eq!(addresses(&mut bench, "a"), FIRST[..1]);
    assert_eq!(vips(&bench), first);
}

#[test]
fn the_second_pool_needs_its_own_grant_and_a_wrong_address_is_named() {
    let mut bench = with_pools();
    change(&mut bench, &pool6(), json!({ "loadBalancer": { "namespaces": ["other"] } }));
    assert_eq!(expose(&mut bench, "a", 80, json!({})), FIRST[..1]);
    assert_eq!(expose(&mut bench, "b", 80, json!({ "load_balancer_ips": SECOND.join(",") })), [""; 0]);
    assert_warning(&bench, &service("b"), "has the address 2001:db8::f1");
}

#[test]
fn both_addresses_survive_lost_vips_a_move_and_a_restore() {
    let mut bench = with_pools();
    expose(&mut bench, "early", 80, json!({}));
    assert_eq!(expose(&mut bench, "a", 80, json!({})), SECOND);
    delete(&mut bench, &service("early"));
    restart(&mut bench, Families::V4);

    for vip in bench.api.names(Kind::Vip) {
        delete(&mut bench, &vip);
        assert_eq!(addresses(&mut bench, "a"), SECOND);
    }
    let saved = Saved::of(&bench, &service("a"));
    delete(&mut bench, &service("a"));
    saved.restore(&mut bench);
    assert_eq!(addresses(&mut bench, "a"), SECOND);

    annotate(
        &mut bench,
        &service("a"),
        json!({ "load_balancer_ips": format!("{},{}", FIRST[0], SECOND[1]) }),
    );
    assert_eq!(addresses(&mut bench, "a"), [FIRST[0], SECOND[1]]);
    assert_eq!(vips(&bench).len(), 2);
    assert_quiet(&mut bench);
}

#[test]
fn each_address_waits_for_its_own_probe() {
    let mut bench = with_pools();
    let node = cluster(Kind::Node, "n-1");
    annotate(&mut bench, &node, json!({ "load_balancer_probes": FIRST[0] }));
    assert_eq!(expose(&mut bench, "a", 80, json!({})), FIRST[..1]);
    annotate(
        &mut bench,
        &node,
        json!({ "load_balancer_probes": "2001:db8::f0=02:00:00:00:00:01,2001:db8::f1" }),
    );
    assert_eq!(addresses(&mut bench, "a"), [FIRST[0], SECOND[1]]);
}

#[test]
fn both_addresses_are_shared_and_inherited() {
    let mut bench = with_pools();
    let shared = json!({ "load_balancer_sharing_key": "dns" });
    assert_eq!(expose(&mut bench, "a", 53, shared.clone()), FIRST);
    assert_eq!(expose(&mut bench, "b", 54, shared), FIRST);
    let before = vips(&bench);

    annotate(&mut bench, &service("a"), json!({ "load_balancer_ips": SECOND[1] }));
    assert_warning(&bench, &service("a"), "same addresses in both families");
    delete(&mut bench, &service("a"));
    assert_eq!(addresses(&mut bench, "b"), FIRST);
    assert_eq!(vips(&bench), before);
    assert_quiet(&mut bench);

    delete(&mut bench, &service("b"));
    assert_eq!(bench.api.names(Kind::Vip), []);
}

#[test]
fn a_router_serves_both_addresses() {
    let mut bench = tenant();
    create(&mut bench, Kind::Vlan, "v-8", json!({ "id": 8, "provider": "net1" }));
    let spec = json!({ "cidrBlock": "2001:db8::/112", "vlan": "v-8", "provider": "wan6.kube-system.ovn" });
    create(&mut bench, Kind::Subnet, "wan6", spec);
    change(&mut bench, &vpc("blue"), json!({ "extraExternalSubnets": ["wan", "wan6"] }));
    let balancer = json!({ "modes": ["router"] });
    add(&mut bench, &pool(), json!({ "subnet": "wan", "ips": ["172.18.0.200"], "loadBalancer": balancer }));
    add(&mut bench, &pool6(), json!({ "subnet": "wan6", "ips": [FIRST[1]], "loadBalancer": balancer }));

    assert_eq!(expose(&mut bench, "a", 80, json!({ "vpc": "blue" })), ["172.18.0.200", FIRST[1]]);
    let served = columns(&bench, "Load_Balancer", &["vips"]).join(" ");
    assert!(served.contains("172.18.0.200:80=") && served.contains("[2001:db8::f0]:80="), "{served}");
    assert_quiet(&mut bench);
    delete(&mut bench, &service("a"));
    assert!(!all_rows(&bench).contains("service_web_a"));
}
