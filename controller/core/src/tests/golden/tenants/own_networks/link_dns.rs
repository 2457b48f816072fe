//! The DNS server of a service link.

use super::links::linked;
use super::*;

/// Creates `b/main`, and returns the pod template of its DNS server.
pub(super) fn network_with_dns(bench: &mut Bench) -> Value {
    let dns = json!({ "addresses": ["10.96.0.53"], "image": "coredns" });
    change(bench, &class(), json!({ "serviceLink": { "dns": dns } }));
    add(bench, &ObjectRef::namespaced(Kind::TenantNetwork, "b", "main"), json!({ "cidr": CIDR }));
    bench.pass(10_000);

    let server = bench.api.names(Kind::Deployment).into_iter().find(|it| it.name.starts_with("weir-dns-"));
    bench.api.get(&server.unwrap()).unwrap()["spec"]["template"].clone()
}

#[test]
fn only_the_first_pods_wait_for_the_dns_server() {
    let (mut bench, _) = linked();
    let first = start(&mut bench, "b", "first");
    let mut template = network_with_dns(&mut bench);
    assert_quiet(&mut bench);
    assert_eq!(subnet_of(&bench, &first), None);
    assert_warning(&bench, &first, "DNS server of TenantNetwork b/main");

    let server = ObjectRef::namespaced(Kind::Pod, "kube-system", "dns");
    template["spec"]["nodeName"] = "n-1".into();
    template["status"] = json!({ "conditions": [{ "type": "Ready", "status": "True" }] });
    bench.api.create(&server, template).unwrap();
    bench.pass(1_000);
    assert!(subnet_of(&bench, &first).is_some());

    delete(&mut bench, &server);
    assert_quiet(&mut bench);
    let later = start(&mut bench, "b", "later");
    assert!(subnet_of(&bench, &later).is_some());
}

#[rstest]
#[case(json!({}), false)]
#[case(json!({ "natOutgoing": true }), true)]
#[case(json!({ "dns": { "outsideNames": true } }), true)]
#[case(json!({ "natOutgoing": true, "dns": { "outsideNames": false } }), false)]
fn two_servers_resolve_outside_names_only_with_a_way_out(#[case] link: Value, #[case] resolves: bool) {
    let (mut bench, _) = linked();
    network_with_dns(&mut bench);
    change(&mut bench, &class(), json!({ "serviceLink": link }));

    let spec = &bench.api.get(&bench.api.names(Kind::Deployment)[0]).unwrap()["spec"];
    assert_eq!(spec["replicas"], 2);
    let outside = format!("--outside-names={resolves}");
    let arguments = json!(["link", "--namespaces=b", "--shared-services=web/api", outside]);
    assert_eq!(spec["template"]["spec"]["containers"][0]["args"], arguments);
}
