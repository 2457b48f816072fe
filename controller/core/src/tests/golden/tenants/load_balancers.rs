//! The addresses of LoadBalancer Services.

use serde_json::{Value, json};

use super::super::{annotate, assert_warning, edit, keys, last_warning};
use super::*;

pub(super) fn service(name: &str) -> ObjectRef {
    ObjectRef::namespaced(Kind::Service, "web", name)
}

pub(super) fn pool() -> ObjectRef {
    cluster(Kind::IpPool, "pool")
}

/// Two addresses, which both nodes can announce.
pub(super) fn with_pool() -> Bench {
    let mut bench = empty();
    add(&mut bench, &subnet("lan"), json!({ "provider": "lan.kube-system", "cidrBlock": "192.0.2.0/24" }));
    add(&mut bench, &pool(), json!({ "subnet": "lan", "ips": ["192.0.2.240..192.0.2.241"] }));
    annotate(&mut bench, &pool(), json!({ "load_balancer": "layer2" }));
    for node in ["n-1", "n-2"] {
        annotate(&mut bench, &cluster(Kind::Node, node), json!({ "load_balancer_subnets": "lan" }));
    }
    bench
}

pub(super) fn create_service(bench: &mut Bench, object: &ObjectRef, mut body: Value) {
    let ip = format!("10.96.0.{}", 20 + bench.api.log.get(&Kind::Service).map_or(0, Vec::len));
    json_patch::merge(
        &mut body,
        &json!({ "spec": { "type": "LoadBalancer", "clusterIPs": [ip], "ports": [{ "port": 80 }] } }),
    );
    bench.pass(1_000);
    bench.api.create(object, body).unwrap();
    bench.pass(5_000);
}

pub(super) fn address_of(bench: &Bench, object: &ObjectRef) -> Option<String> {
    Some(bench.api.get(object)?["status"]["loadBalancer"]["ingress"][0]["ip"].as_str()?.into())
}

pub(super) fn expose(bench: &mut Bench, name: &str, body: Value) -> Option<String> {
    create_service(bench, &service(name), body);
    address_of(bench, &service(name))
}

fn announcers(bench: &Bench, name: &str) -> BTreeSet<String> {
    in_order(bench, name).into_iter().collect()
}

pub(super) fn in_order(bench: &Bench, name: &str) -> Vec<String> {
    let vip =
        cluster(Kind::Vip, bench.api.annotation(&service(name), crds::keys::LOAD_BALANCER_VIP).unwrap());
    bench
        .api
        .annotation(&vip, crds::keys::LAYER2_NODES)
        .unwrap()
        .split_terminator(',')
        .map(String::from)
        .collect()
}

#[test]
fn nothing_happens_without_a_pool_or_to_the_services_of_others() {
    let mut bench = empty();
    assert_eq!(expose(&mut bench, "early", json!({})), None);
    assert_eq!(last_warning(&bench, &service("early")), "");

    let mut bench = with_pool();
    assert_eq!(
        expose(&mut bench, "class", json!({ "spec": { "loadBalancerClass": "example.com/other" } })),
        None
    );
    let served = json!({ "status": { "loadBalancer": { "ingress": [{ "ip": "203.0.113.1" }] } } });
    assert_eq!(expose(&mut bench, "served", served).unwrap(), "203.0.113.1");
    annotate(&mut bench, &pool(), json!({ "load_balancer_auto": "false" }));
    assert_eq!(expose(&mut bench, "plain", json!({})), None);
    assert_eq!(bench.api.names(Kind::Vip), []);
    assert!(
        expose(&mut bench, "own", json!({ "spec": { "loadBalancerClass": "kubeovn.io/weir" } })).is_some()
    );
}

#[test]
fn a_pool_that_lists_the_namespace_goes_before_an_older_one() {
    let mut bench = with_pool();
    let settings = json!({ "modes": ["layer2"], "namespaces": ["web"] });
    create(
        &mut bench,
        Kind::IpPool,
        "own",
        json!({ "subnet": "lan", "ips": ["192.0.2.200"], "loadBalancer": settings }),
    );

    assert_eq!(expose(&mut bench, "first", json!({})).unwrap(), "192.0.2.200");
    assert_eq!(expose(&mut bench, "second", json!({})).unwrap(), "192.0.2.240");
    assert_quiet(&mut bench);
}

#[test]
fn an_address_goes_to_the_next_service_when_its_own_ends() {
    let mut bench = with_pool();
    assert_eq!(
        expose(&mut bench, "a", json!({ "spec": { "loadBalancerIP": "192.0.2.241" } })).unwrap(),
        "192.0.2.241"
    );
    assert_eq!(expose(&mut bench, "b", json!({})).unwrap(), "192.0.2.240");
    assert_eq!(expose(&mut bench, "c", json!({})), None);
    assert_warning(&bench, &service("c"), "IPPool pool is exhausted");
    assert_quiet(&mut bench);

    change(&mut bench, &service("a"), json!({ "type": "ClusterIP" }));
    bench.pass(5_000);
    assert_eq!(address_of(&bench, &service("c")).unwrap(), "192.0.2.241");
    ["b", "c"].into_iter().for_each(|name| delete(&mut bench, &service(name)));
    assert_eq!(bench.api.names(Kind::Vip), []);
}

#[test]
fn a_service_keeps_its_address_through_bad_edits_and_a_lost_vip() {
    let mut bench = with_pool();
    let [a, b] = ["a", "b"].map(|name| expose(&mut bench, name, json!({})));
    for (wanted, words) in
        [(b.as_deref().unwrap(), "is in use"), ("192.0.2.11", "no pool"), ("nonsense", "not an IP")]
    {
        change(&mut bench, &service("a"), json!({ "loadBalancerIP": wanted }));
        assert_warning(&bench, &service("a"), words);
        assert_eq!(address_of(&bench, &service("a")), a);
    }
    change(&mut bench, &service("a"), json!({ "loadBalancerIP": null }));
    bench.api.names(Kind::Vip).iter().for_each(|vip| bench.api.delete(vip, 0));
    bench.pass(5_000);
    assert_eq!(bench.api.names(Kind::Vip).len(), 2);
    annotate(&mut bench, &pool(), json!({ "closed": "true" }));
    assert_eq!(["a", "b"].map(|name| address_of(&bench, &service(name))), [a, b]);
    assert_quiet(&mut bench);
}

#[test]
fn only_nodes_that_can_serve_announce() {
    let mut bench = with_pool();
    expose(&mut bench, "a", json!({}));
    assert_eq!(announcers(&bench, "a"), ["n-1", "n-2"].map(String::from).into());
    let slice = json!({
        "metadata": { "labels": { "kubernetes.io/service-name": "a" } },
        "ports": [{ "port": 80 }], "endpoints": [{ "addresses": ["10.16.0.9"], "nodeName": "n-2" }],
    });
    bench.api.create(&ObjectRef::namespaced(Kind::EndpointSlice, "web", "a"), slice).unwrap();
    bench.settle();
    change(&mut bench, &service("a"), json!({ "externalTrafficPolicy": "Local" }));
    assert_eq!(
        (announcers(&bench, "a"), last_warning(&bench, &service("a"))),
        (["n-2".into()].into(), "".into())
    );
    annotate(&mut bench, &cluster(Kind::Node, "n-2"), json!({ "load_balancer_subnets": "!lan" }));
    assert_eq!(announcers(&bench, "a"), [].into());
    assert_warning(&bench, &service("a"), "no node announces");
}

#[test]
fn a_restricted_namespace_needs_a_grant_and_cannot_name_another_vip() {
    let mut bench = with_pool();
    let first = expose(&mut bench, "first", json!({}));
    let vip = bench.api.names(Kind::Vip)[0].name.clone();
    change(&mut bench, &subnet("ovn-default"), json!({ "namespaces": ["web"] }));
    let labels = restricted_labels();
    edit(&mut bench, &cluster(Kind::Namespace, "web"), json!({ "metadata": { "labels": labels } }));
    let forged = json!({ "metadata": { "annotations": keys(json!({ "load_balancer_vip": vip })) } });
    assert_eq!(expose(&mut bench, "a", forged), None);
    assert_warning(&bench, &service("a"), "no pool is granted to namespace web");
    annotate(&mut bench, &pool(), json!({ "namespaces": "other, web" }));
    assert!(address_of(&bench, &service("a")).is_some_and(|own| Some(own) != first));
    assert_eq!(address_of(&bench, &service("first")), first);
}

#[test]
fn a_custom_vpc_serves_the_address_on_its_router() {
    let mut bench = tenant();
    let empty = all_rows(&bench);
    add(&mut bench, &pool(), json!({ "subnet": "wan", "ips": ["172.18.0.200"] }));
    annotate(&mut bench, &pool(), json!({ "load_balancer": "router" }));
    let body = json!({
        "metadata": { "annotations": keys(json!({ "vpc": "blue" })) }, "spec": { "loadBalancerSourceRanges": ["0.0.0.0/1"] },
    });
    assert_eq!(expose(&mut bench, "a", body).unwrap(), "172.18.0.200");
    assert_eq!(
        bench.api.get(&service("a")).unwrap()["status"]["loadBalancer"]["ingress"][0]["ipMode"],
        "Proxy"
    );
    assert!(
        columns(&bench, "Load_Balancer", &["name", "vips"])
            .contains(&"service_web_a_tcp 172.18.0.200=,172.18.0.200:80=".into())
    );
    let acls = columns(&bench, "ACL", &["action", "match"]);
    assert!(
        acls.iter().any(|it| it.starts_with("drop ip4.dst == 172.18.0.200") && it.contains("128.0.0.0/1")),
        "{acls:?}"
    );
    assert_quiet(&mut bench);

    change(&mut bench, &service("a"), json!({ "loadBalancerSourceRanges": ["1.2.3.4 || 1"] }));
    assert_warning(&bench, &service("a"), "no client is served");
    assert!(!all_rows(&bench).contains("service_web_a"));
    delete(&mut bench, &service("a"));
    delete(&mut bench, &pool());
    // The port keeps this option after any NAT rule.
    assert_eq!(all_rows(&bench).replace(r#""nat-addresses": "router", "#, ""), empty);
}

#[test]
fn an_address_stays_with_the_node_that_answers() {
    let mut bench = with_pool();
    expose(&mut bench, "a", json!({}));
    let [first, second]: [String; 2] = in_order(&bench, "a").try_into().unwrap();
    let report = |bench: &mut Bench, node: &str, annotations| {
        annotate(bench, &cluster(Kind::Node, node), annotations);
        in_order(bench, "a").remove(0)
    };
    assert_eq!(report(&mut bench, &first, json!({ "load_balancer_subnets": "!lan" })), second);
    assert_eq!(report(&mut bench, &first, json!({ "load_balancer_subnets": "lan" })), second);
    assert_eq!(report(&mut bench, &first, json!({ "load_balancer_replaces": second })), first);
    assert_eq!(report(&mut bench, &second, json!({ "load_balancer_replaces": first })), first);
    assert_quiet(&mut bench);

    let conditions = ["Ready", "NetworkUnavailable"].map(|name| json!({ "type": name, "status": "True" }));
    edit(&mut bench, &cluster(Kind::Node, &first), json!({ "status": { "conditions": conditions } }));
    assert_eq!(in_order(&bench, "a"), [second]);
}

#[test]
fn a_service_neither_gets_nor_keeps_a_tunnel_address() {
    let mut bench = with_pool();
    let node = cluster(Kind::Node, "n-1");
    annotate(&mut bench, &node, json!({ "tunnel_ips": "192.0.2.240" }));
    assert_eq!(expose(&mut bench, "pinned", json!({ "spec": { "loadBalancerIP": "192.0.2.240" } })), None);
    assert_warning(&bench, &service("pinned"), "in use by a node");
    delete(&mut bench, &service("pinned"));
    assert_eq!(expose(&mut bench, "a", json!({})).unwrap(), "192.0.2.241");

    annotate(&mut bench, &node, json!({ "tunnel_ips": "192.0.2.240,192.0.2.241" }));
    bench.pass(5_000);
    assert_eq!(address_of(&bench, &service("a")), None);
    annotate(&mut bench, &node, json!({ "tunnel_ips": "192.0.2.241" }));
    bench.pass(5_000);
    assert_eq!(address_of(&bench, &service("a")).unwrap(), "192.0.2.240");
    assert_quiet(&mut bench);
}

#[test]
fn a_new_address_waits_for_a_probe() {
    let mut bench = with_pool();
    let report = |bench: &mut Bench, results: &str| {
        annotate(bench, &cluster(Kind::Node, "n-1"), json!({ "load_balancer_probes": results }));
        bench.pass(5_000);
        address_of(bench, &service("a"))
    };
    report(&mut bench, "");
    assert_eq!(expose(&mut bench, "a", json!({})), None);
    assert_eq!(announcers(&bench, "a"), [].into());
    assert_eq!(report(&mut bench, "192.0.2.240=02:00:00:00:00:01"), None);
    assert_eq!(report(&mut bench, "192.0.2.240=02:00:00:00:00:01,192.0.2.241").unwrap(), "192.0.2.241");
    assert_eq!(report(&mut bench, "192.0.2.241=02:00:00:00:00:01").unwrap(), "192.0.2.241");
    assert_quiet(&mut bench);
}

#[test]
fn the_annotations_of_metallb_and_cilium_pin_an_address() {
    let mut bench = with_pool();
    for key in [
        "metallb.io/loadBalancerIPs",
        "metallb.universe.tf/loadBalancerIPs",
        "lbipam.cilium.io/ips",
        "io.cilium/lb-ipam-ips",
    ] {
        let annotations = json!({ key: "192.0.2.241", "metallb.io/address-pool": "old" });
        assert_eq!(
            expose(&mut bench, "a", json!({ "metadata": { "annotations": annotations } })).unwrap(),
            "192.0.2.241"
        );
        assert_warning(&bench, &service("a"), "is not one of Weir's pools");
        delete(&mut bench, &service("a"));
    }
}

#[test]
fn a_malformed_address_is_reported_without_an_automatic_pool() {
    let body = json!({ "metadata": { "annotations": { "metallb.io/loadBalancerIPs": "192.0.2.300" } } });
    let mut bench = empty();
    assert_eq!(expose(&mut bench, "a", body.clone()), None);
    assert_eq!(last_warning(&bench, &service("a")), "");

    let mut bench = with_pool();
    annotate(&mut bench, &pool(), json!({ "load_balancer_auto": "false" }));
    assert_eq!(expose(&mut bench, "a", body), None);
    assert_warning(&bench, &service("a"), "is not an IP address, so it selects no pool");
}
