//! Rules that one namespace's objects must not weaken.

use super::*;

#[test]
fn the_own_node_is_exempt_only_on_ports_that_it_does_not_forward() {
    let mut bench = two_nodes();
    add(&mut bench, &policy("p"), json!({ "podSelector": {}, "policyTypes": ["Egress"] }));
    let containers = json!([{ "ports": [{ "containerPort": 80, "hostPort": 65535 }] }]);
    add(&mut bench, &pod("a"), json!({ "nodeName": "n-1", "containers": containers }));
    add(&mut bench, &pod("b"), json!({ "nodeName": "n-2" }));
    let service = ObjectRef::namespaced(Kind::Service, "web", "s");
    add(
        &mut bench,
        &service,
        json!({ "externalIPs": ["192.0.2.11"], "ports": [{ "port": 80, "nodePort": 29_999 }] }),
    );
    assert!(has_acl(
        &bench,
        "a.web",
        "(0 <= tcp.dst <= 79 || 81 <= tcp.dst <= 29998 || 32768 <= tcp.dst <= 65534)"
    ));
    assert!(has_acl(&bench, "b.web", "(0 <= tcp.dst <= 29998 || 32768 <= tcp.dst <= 65535)"));
    assert!(has_acl(&bench, "a.web", "(0 <= udp.dst <= 29999 || 32768 <= udp.dst <= 65535)"));
}

#[test]
fn a_pod_does_not_stand_for_its_address_in_another_vpc() {
    let mut bench = two_nodes();
    restart(&mut bench, Isolation::default());
    for name in ["web", "other"] {
        add(&mut bench, &vpc(name), json!({}));
        add(
            &mut bench,
            &subnet(&format!("{name}-net")),
            json!({ "vpc": name, "cidrBlock": "10.50.0.0/24", "namespaces": [name] }),
        );
        let spec = json!({ "podSelector": {}, "ingress": [{ "from": [{ "namespaceSelector": {} }] }] });
        add(&mut bench, &ObjectRef::namespaced(Kind::NetworkPolicy, name, "p"), spec);
    }
    bench.add_namespace("other");
    add(&mut bench, &ObjectRef::namespaced(Kind::Pod, "other", "a"), json!({ "nodeName": "n-1" }));
    start(&mut bench, "a", json!({ "ip_address": "10.50.0.77" }));
    let all = json!({ "namespaces": {} });
    let deny = json!({ "priority": 1, "subject": all, "ingress": [{ "action": "Deny", "from": [all] }] });
    add(&mut bench, &cluster(Kind::AdminNetworkPolicy, "p"), deny);
    let naming = |bench: &Bench| {
        ["a.web", "a.other"]
            .map(|port| acls_of(bench, port).iter().filter(|acl| acl.contains("10.50.0.77")).count())
    };
    let before = all_rows(&bench);
    assert_eq!(naming(&bench), [2, 0]);
    restrict(&mut bench);
    assert_eq!(naming(&bench), [2, 0]);
    edit(&mut bench, &web(), json!({ "metadata": { "labels": null } }));
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn a_baseline_policy_does_not_outrank_the_second_tier_of_security_groups() {
    let mut bench = two_nodes();
    restart(&mut bench, Isolation::default());
    let pass = json!({ "policy": "pass", "priority": 1, "ipVersion": "ipv4", "remoteType": "address", "remoteAddress": "0.0.0.0/0" });
    add(&mut bench, &cluster(Kind::SecurityGroup, "g"), json!({ "ingressRules": [pass] }));
    start(&mut bench, "grouped", json!({ "security_groups": "g" }));
    start(&mut bench, "plain", json!({}));
    let all = json!({ "namespaces": {} });
    let spec = json!({
        "tier": "Baseline", "priority": 1, "subject": all,
        "ingress": [{ "action": "Accept", "from": [all] }], "egress": [{ "action": "Deny", "to": [all] }],
    });
    add(&mut bench, &cluster(Kind::ClusterNetworkPolicy, "p"), spec);
    let rules = |port| {
        ["3 allow-related outport && ip4.src", "3 drop inport && ip4.dst"]
            .map(|acl| has_acl(&bench, port, acl))
    };
    assert_eq!(["plain.web", "grouped.web"].map(rules), [[true, true], [false, true]]);
}

#[test]
fn a_subnets_rules_come_first_for_restricted_pods() {
    let mut bench = two_nodes();
    restrict_in_default_subnet(&mut bench);
    start(&mut bench, "a", json!({}));
    let before = all_rows(&bench);
    edit(&mut bench, &subnet("ovn-default"), json!({ "spec": { "private": true } }));
    assert!(has_acl(&bench, "a.web", "0 drop outport && flags.loopback == 0 && (ip)"));
    assert!(has_acl(&bench, "a.web", "0 pass outport") && !has_acl(&bench, "a.web", "0 allow"));
    edit(&mut bench, &subnet("ovn-default"), json!({ "spec": { "private": false } }));
    assert_eq!(all_rows(&bench), before);
}
