//! Service links and bandwidth limits of TenantNetworks.

use super::*;

fn service(bench: &mut Bench, namespace: &str, name: &str, ip: &str, ports: u16) -> ObjectRef {
    let object = ObjectRef::namespaced(Kind::Service, namespace, name);
    let ports = Vec::from_iter((1..=ports).map(|port| json!({ "name": format!("p{port}"), "port": port })));
    add(bench, &object, json!({ "clusterIPs": [ip], "ports": ports }));
    object
}

/// The network `a/main`, whose class shares `web/api`, and which exports `a/shop`.
fn linked() -> (Bench, ObjectRef) {
    let mut bench = with_class();
    bench.api.log.insert(Kind::ENDPOINTS, Vec::new());
    restart(&mut bench, Families::V4);
    service(&mut bench, "web", "api", "10.96.0.1", 1);
    let link = json!({ "sharedServices": ["web/api"], "exportTo": { "namespaces": ["web"] } });
    change(&mut bench, &class(), json!({ "serviceLink": link }));
    let main = network(&mut bench, "a/main", json!({ "cidr": CIDR, "exportedServices": ["shop"] }));
    service(&mut bench, "a", "shop", "10.96.0.2", 1);
    bench.pass(10_000);
    assert_linked(&bench, &main, "True ReconcileSuccess");
    (bench, main)
}

#[track_caller]
fn assert_linked(bench: &Bench, object: &ObjectRef, words: &str) {
    let text = status(bench, object, "ServicesLinked");
    assert!(text.contains(words), "{object}: {text}");
}

fn link_node(bench: &Bench) -> String {
    bench.api.annotation(&bench.api.names(Kind::Vip)[0], crds::keys::SERVICE_LINK_NODE).unwrap().into()
}

#[test]
fn a_link_survives_a_restart_and_its_removal_leaves_nothing() {
    let (mut bench, main) = linked();
    assert_quiet(&mut bench);
    bench.processes.last_mut().unwrap().paused = true;
    bench.api.edit(&class(), json!({ "spec": { "serviceLink": null } }));
    restart(&mut bench, Families::V4);
    bench.pass(60_000);
    assert_linked(&bench, &main, "False NotAllowed exportedServices needs");
    let rows = format!("{:?}", all_rows(&bench));
    assert!(
        ["weir_link", "weir_inner", "weir_shared", "169.254.77"].iter().all(|it| !rows.contains(it)),
        "{rows}"
    );
    assert_eq!(bench.api.names(Kind::Vip), []);
    assert!(bench.api.get(&ObjectRef::namespaced(Kind::Service, "a", "shop-exported")).is_none());
}

#[test]
fn a_link_leaves_a_failed_node_and_stays_away() {
    let (mut bench, _) = linked();
    let first = link_node(&bench);
    for ready in ["False", "True"] {
        bench.api.edit(
            &cluster(Kind::Node, &first),
            json!({ "status": { "conditions": [{ "type": "Ready", "status": ready }] } }),
        );
        bench.pass(10_000);
        assert_ne!(link_node(&bench), first);
        assert_quiet(&mut bench);
    }
}

#[rstest]
#[case(json!({ "sharedServices": ["web/none"] }), "NotFound Service web/none does not exist")]
#[case(json!({ "sharedServices": ["a/shop"] }), "NotAllowed Service a/shop cannot be shared")]
#[case(json!({ "sharedServices": ["web/api {\n}"] }), "not of the form NAMESPACE/NAME")]
#[case(json!({ "exportTo": { "cidrs": ["1 || 1"] } }), "is not a CIDR")]
#[case(json!({ "exportTo": { "namespaces": [] } }), "names no clients")]
#[case(json!({ "nodeSelector": { "matchLabels": { "no": "node" } } }), "matches serviceLink.nodeSelector")]
fn a_bad_setting_is_a_condition(#[case] settings: Value, #[case] words: &str) {
    let (mut bench, main) = linked();
    change(&mut bench, &class(), json!({ "serviceLink": settings }));
    bench.pass(10_000);
    assert_linked(&bench, &main, words);
    assert_quiet(&mut bench);
}

#[test]
fn a_guest_exports_within_what_the_owner_leaves_and_only_while_it_is_a_guest() {
    let (mut bench, main) = linked();
    change(&mut bench, &main, json!({ "sharedWith": ["b"] }));
    let guest =
        network(&mut bench, "b/main", json!({ "join": "a/main", "exportedServices": ["large", "small"] }));
    service(&mut bench, "b", "large", "10.96.0.3", 128);
    service(&mut bench, "b", "small", "10.96.0.4", 1);
    bench.pass(10_000);
    assert_linked(&bench, &guest, "QuotaExceeded Service b/large");
    assert_linked(&bench, &main, "True");
    let is_exported =
        |bench: &Bench| columns(bench, "Load_Balancer", &["vips"]).concat().contains("10.96.0.4:1=100.65.");
    assert!(is_exported(&bench));
    change(&mut bench, &main, json!({ "sharedWith": [] }));
    assert!(!is_exported(&bench));
}

#[test]
fn limits_follow_the_class_and_the_eip() {
    let mut bench = with_class();
    network(&mut bench, "a/main", json!({ "cidr": CIDR, "external": true }));
    let eip = cluster(Kind::OvnEip, "blue-wan");
    change(&mut bench, &class(), json!({ "externalBandwidth": { "ingress": 20, "egress": 10 } }));
    change(&mut bench, &eip, json!({ "bandwidth": { "egress": 5 } }));
    assert_eq!(
        columns(&bench, "QoS", &["direction", "priority"]),
        ["from-lport 2000", "to-lport 1000", "to-lport 2000"]
    );
    assert_quiet(&mut bench);
    change(&mut bench, &class(), json!({ "externalBandwidth": null }));
    change(&mut bench, &eip, json!({ "bandwidth": null }));
    assert!(bench.rows("QoS").is_empty());
}
