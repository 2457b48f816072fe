//! The ways in which a policy allows a tenant's DNS queries.

use super::link_dns::network_with_dns;
use super::links::{endpoint, linked, service};
use super::routed::routed;
use super::*;

const TO_ROUTED_SERVER: &str = "allow-related inport && ip4.dst == {10.16.9.9} && udp.dst == 53";
const CACHE: &str = "169.254.25.10";

/// The cluster's DNS is the pod 10.16.0.200, which listens on the port `lookup`, 1053. A node-local cache runs too.
fn add_cluster_dns(bench: &mut Bench) {
    let pod = system(Kind::Pod, "coredns");
    let ports = json!([{ "name": "lookup", "protocol": "UDP", "containerPort": 1053 }]);
    let body = json!({
        "metadata": { "labels": { "app": "coredns" }, "annotations": keys(json!({ "ip_address": "10.16.0.200" })) },
        "spec": { "nodeName": "n-1", "containers": [{ "ports": ports }] },
    });
    bench.api.create(&pod, body).unwrap();
    let port = |number: u16| json!([{ "name": "dns", "protocol": "UDP", "port": number }]);
    change(bench, &system(Kind::Service, "kube-dns"), json!({ "ports": port(53) }));

    let labels = json!({ "kubernetes.io/service-name": "kube-dns" });
    let slice = json!({ "metadata": { "labels": labels }, "ports": port(1053), "endpoints": [endpoint(bench, &pod)] });
    bench.api.create(&system(Kind::EndpointSlice, "kube-dns"), slice).unwrap();
    let corefile = format!("cluster.local:53 {{\n  bind {CACHE}\n  forward . 10.96.0.10\n}}");
    let cache = json!({ "data": { "Corefile": corefile } });
    bench.api.create(&system(Kind::ConfigMap, "nodelocaldns"), cache).unwrap();
    bench.pass(1_000);
}

fn rule(peers: Value, port: Value) -> Value {
    json!({ "to": peers, "ports": [{ "protocol": "UDP", "port": port }] })
}

fn block(cidr: &str) -> Value {
    json!([{ "ipBlock": { "cidr": cidr } }])
}

fn pods(app: &str) -> Value {
    json!([{ "namespaceSelector": {}, "podSelector": { "matchLabels": { "app": app } } }])
}

#[rstest]
#[case::own_labels(rule(pods("coredns"), json!(53)), true)]
#[case::target_port(rule(pods("coredns"), json!(1053)), true)]
#[case::cluster_ip(rule(block("10.96.0.10/32"), json!(53)), true)]
#[case::endpoint(rule(block("10.16.0.200/32"), json!(53)), true)]
#[case::cache(rule(block("169.254.25.10/32"), json!(53)), true)]
#[case::usual_port_name(rule(json!([]), json!("dns")), true)]
#[case::own_port_name(rule(block("10.16.0.0/24"), json!("lookup")), true)]
#[case::other_pods(rule(pods("web"), json!(53)), false)]
#[case::other_block(rule(block("10.96.0.11/32"), json!(53)), false)]
#[case::other_port(rule(block("10.96.0.10/32"), json!(54)), false)]
#[case::excepted(rule(json!([{ "ipBlock": { "cidr": "10.96.0.0/24", "except": ["10.96.0.8/29"] } }]), json!(53)), false)]
fn a_rule_for_the_clusters_dns_allows_that_of_a_routed_tenant(#[case] rule: Value, #[case] allows: bool) {
    let mut bench = routed("10.176.0.0/24");
    add_cluster_dns(&mut bench);
    start(&mut bench, "a", "client");
    add(
        &mut bench,
        &policy_in("a", "dns"),
        json!({ "podSelector": {}, "policyTypes": ["Egress"], "egress": [rule] }),
    );

    assert_eq!(has_acl(&bench, "client.a", TO_ROUTED_SERVER), allows, "{:#?}", acls_of(&bench, "client.a"));
    bench.verify();
}

#[test]
fn tenants_are_served_at_the_address_of_a_node_local_cache() {
    let mut bench = routed("10.176.0.0/24");
    add_cluster_dns(&mut bench);
    add(&mut bench, &vpc("red"), json!({ "serviceLink": { "dns": {} } }));
    add(&mut bench, &subnet("red-net"), json!({ "vpc": "red", "cidrBlock": "10.220.0.0/24" }));
    bench.pass(10_000);

    let balancers = columns(&bench, "Load_Balancer", &["name", "vips"]);
    for name in ["weir_routed_dns_udp", "red"] {
        assert!(balancers.iter().any(|it| it.contains(name) && it.contains(CACHE)), "{balancers:#?}");
    }
}

/// A denial of the cluster's pod range is not meant for a link's own server.
#[rstest]
#[case("Allow", true)]
#[case("Deny", false)]
fn a_cluster_wide_rule_for_the_dns_pods_addresses_reaches_behind_a_link(
    #[case] action: &str,
    #[case] applies: bool,
) {
    let (mut bench, _) = linked();
    service(&mut bench, "kube-system", "kube-dns", "10.96.0.10", 1);
    add_cluster_dns(&mut bench);
    network_with_dns(&mut bench);
    start(&mut bench, "a", "client");

    let egress = json!([{ "action": action, "to": [{ "networks": ["10.16.0.0/16"] }] }]);
    let spec = json!({ "priority": 1, "subject": { "namespaces": {} }, "egress": egress });
    add(&mut bench, &cluster(Kind::AdminNetworkPolicy, "dns"), spec);

    for nameserver in ["10.96.0.10", "10.96.0.53", CACHE] {
        assert_eq!(has_acl(&bench, "client.a", nameserver), applies, "{:#?}", acls_of(&bench, "client.a"));
    }
    bench.verify();
}

#[test]
fn a_rule_for_the_clusters_dns_allows_a_vpc_dns() {
    let mut bench = with_class();
    service(&mut bench, "kube-system", "kube-dns", "10.96.0.10", 1);
    add(&mut bench, &system(Kind::Nad, "dns"), json!({ "config": r#"{"type": "kube-ovn"}"# }));
    let settings = json!({
        "coredns-vip": "10.96.0.10", "coredns-image": "coredns", "nad-provider": "dns.kube-system.ovn", "k8s-service-host": "192.0.2.1",
    });
    for (name, data) in [("vpc-dns-config", settings), ("vpc-dns-corefile", json!({}))] {
        bench.api.create(&system(Kind::ConfigMap, name), json!({ "data": data })).unwrap();
    }
    add(&mut bench, &ObjectRef::namespaced(Kind::TenantNetwork, "a", "main"), json!({ "cidr": CIDR }));
    start(&mut bench, "a", "client");
    let egress = [rule(block("10.96.0.10/32"), json!(53))];
    add(
        &mut bench,
        &policy_in("a", "dns"),
        json!({ "podSelector": {}, "policyTypes": ["Egress"], "egress": egress }),
    );

    let deployment = bench.api.names(Kind::Deployment).remove(0);
    let server = super::super::gateways::start(&mut bench, &deployment, "dns", "n-1");
    let to_server = format!("ip4.dst == {{{}/32}} && udp.dst == 53", ip_of(&bench, &server).unwrap());
    assert!(has_acl(&bench, "client.a", &to_server), "{:#?}", acls_of(&bench, "client.a"));
    bench.verify();
}
