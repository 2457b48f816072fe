//! The DNS server of a service link.

use super::links::linked;
use super::*;

/// Creates `b/main`, and returns the pod template of its DNS server.
fn network_with_dns(bench: &mut Bench) -> Value {
    let dns = json!({ "addresses": ["10.96.0.53"], "image": "coredns" });
    change(bench, &class(), json!({ "serviceLink": { "dns": dns } }));
    add(bench, &ObjectRef::namespaced(Kind::TENANT_NETWORK, "b", "main"), json!({ "cidr": CIDR }));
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
