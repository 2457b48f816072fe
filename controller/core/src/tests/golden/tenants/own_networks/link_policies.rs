//! NetworkPolicies that name the other side of a service link.

use super::super::super::last_warning;
use super::links::{endpoint, linked};
use super::*;

const TO_CLUSTER_IP: &str = "allow-related inport && ip4.dst == {10.96.0.1/32} && tcp.dst == 1";

/// The pods `web/one` and `web/two` serve `web/api` on the port `https`, 6443. The pod `a/client` is behind the link.
fn with_endpoints() -> Bench {
    let (mut bench, _) = linked();
    let mut endpoints = Vec::new();
    for name in ["one", "two"] {
        let pod = ObjectRef::namespaced(Kind::Pod, "web", name);
        let containers = json!([{ "ports": [{ "name": "https", "containerPort": 6443 }] }]);
        add(&mut bench, &pod, json!({ "nodeName": "n-1", "containers": containers }));
        label(&mut bench, &pod, json!({ "app": "api", "name": name }));
        endpoints.push(endpoint(&bench, &pod));
    }

    let slice = json!({
        "metadata": { "labels": { "kubernetes.io/service-name": "api" } },
        "ports": [{ "name": "p1", "port": 6443 }], "endpoints": endpoints,
    });
    bench.api.create(&ObjectRef::namespaced(Kind::EndpointSlice, "web", "api"), slice).unwrap();
    start(&mut bench, "a", "client");
    bench
}

fn label(bench: &mut Bench, object: &ObjectRef, labels: Value) {
    bench.api.edit(object, json!({ "metadata": { "labels": labels } }));
    bench.pass(1_000);
}

fn to_pods(labels: Value) -> Value {
    json!({ "to": [{ "namespaceSelector": {}, "podSelector": { "matchLabels": labels } }] })
}

fn allow_egress(bench: &mut Bench, rules: Value) -> ObjectRef {
    let policy = policy_in("a", "egress");
    add(bench, &policy, json!({ "podSelector": {}, "policyTypes": ["Egress"], "egress": rules }));
    policy
}

#[rstest]
#[case::port(json!([{ "ports": [{ "port": 6443 }] }]), true)]
#[case::named_port(json!([{ "ports": [{ "port": "https" }] }]), true)]
#[case::block(json!([{ "to": [{ "ipBlock": { "cidr": "10.16.0.0/16" } }] }]), true)]
#[case::two_rules(json!([to_pods(json!({ "name": "one" })), to_pods(json!({ "name": "two" }))]), true)]
#[case::other_port(json!([{ "ports": [{ "port": 6444 }, { "port": 6443, "protocol": "UDP" }] }]), false)]
#[case::excepted(json!([{ "to": [{ "ipBlock": { "cidr": "10.16.0.0/16", "except": ["10.16.0.0/24"] } }] }]), false)]
#[case::own_namespace(json!([{ "to": [{ "podSelector": {} }] }]), false)]
fn a_rule_for_the_endpoints_admits_a_shared_service(#[case] rules: Value, #[case] admits: bool) {
    let mut bench = with_endpoints();
    let policy = allow_egress(&mut bench, rules);

    assert_eq!(has_acl(&bench, "client.a", TO_CLUSTER_IP), admits, "{:#?}", acls_of(&bench, "client.a"));
    assert_eq!(last_warning(&bench, &policy), "");
    bench.verify();
}

#[test]
fn a_rule_for_only_some_endpoints_admits_none() {
    let mut bench = with_endpoints();
    let policy = allow_egress(&mut bench, json!([to_pods(json!({ "app": "api" }))]));
    assert!(has_acl(&bench, "client.a", TO_CLUSTER_IP));

    let pod = ObjectRef::namespaced(Kind::Pod, "web", "two");
    label(&mut bench, &pod, json!({ "app": "other" }));
    assert!(!has_acl(&bench, "client.a", TO_CLUSTER_IP));
    assert_warning(&bench, &policy, "only some endpoints of Service web/api");

    delete(&mut bench, &pod);
    assert!(has_acl(&bench, "client.a", TO_CLUSTER_IP));
    assert_quiet(&mut bench);
}

#[rstest]
#[case("a", "web", "169.254.77.2/32")]
#[case("web", "a", "100.65.0.0/16")]
fn a_selector_of_the_other_side_gets_a_warning(#[case] own: &str, #[case] other: &str, #[case] remedy: &str) {
    let (mut bench, _) = linked();
    let selector = json!({ "namespaceSelector": { "matchLabels": { "role": "client" } } });
    let spec =
        |peers| json!({ "podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{ "from": peers }] });
    let [plain, adapted] = ["plain", "adapted"].map(|name| policy_in(own, name));
    add(&mut bench, &plain, spec(json!([selector])));
    add(&mut bench, &adapted, spec(json!([selector, { "ipBlock": { "cidr": remedy } }])));
    assert_eq!(last_warning(&bench, &plain), "");

    label(&mut bench, &cluster(Kind::Namespace, other), json!({ "role": "client" }));
    assert_warning(&bench, &plain, &format!("in namespace {other}, because the service link replaces"));
    assert_eq!(last_warning(&bench, &adapted), "");
    bench.verify();
}
