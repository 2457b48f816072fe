//! What one tenant's objects, and its edits of them, cost the others.

use super::*;
use crate::compile::tests::fake::config;
use crate::model::isolation::Isolation;

/// The namespaces `a` and `b`, each with a network and the pod `web`.
fn neighbors() -> Bench {
    let mut bench = with_class();
    change(&mut bench, &class(), json!({ "quota": { "addresses": 250 } }));
    for namespace in ["a", "b"] {
        network(&mut bench, &format!("{namespace}/main"), json!({ "cidr": CIDR }));
        start(&mut bench, namespace, "web");
    }
    bench.pass(60_000);
    bench
}

/// The same without the tenants' budget, which would refuse the objects that reach the other limits.
fn large_neighbors() -> Bench {
    let mut bench = neighbors();
    restart_with(&mut bench, Isolation { tenant_flow_budget: 0, ..Isolation::default() });
    bench.pass(60_000);
    bench
}

fn restart_with(bench: &mut Bench, isolation: Isolation) {
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let process =
        bench.start_with(Core::new(crate::model::config::Config { isolation, ..config(Families::V4) }));
    bench.elect(process);
    bench.settle();
}

fn selectors(count: u32) -> Value {
    let peer = |index| {
        let absent = json!([{ "key": format!("k{index}"), "operator": "DoesNotExist" }]);
        json!({
            "namespaceSelector": { "matchLabels": keys(json!({ "isolation": "restricted" })) },
            "podSelector": { "matchExpressions": absent },
        })
    };
    json!({ "podSelector": {}, "ingress": [{ "from": Vec::from_iter((0..count).map(peer)) }] })
}

fn ports(count: u16) -> Value {
    (0..count).map(|index| json!({ "name": format!("p{index}"), "port": 10_000 + index })).collect()
}

fn service(bench: &mut Bench, host: u8, count: u16) -> ObjectRef {
    let object = ObjectRef::namespaced(Kind::Service, "b", format!("s{host}"));
    add(bench, &object, json!({ "clusterIPs": [format!("10.96.0.{host}")], "ports": ports(count) }));
    object
}

/// The backends of each VIP.
fn vips(bench: &Bench) -> Vec<String> {
    let rows = bench.rows("Load_Balancer");
    rows.iter().flat_map(|row| row.get("vips").unwrap().map_strings()).map(|(_, to)| to.to_owned()).collect()
}

#[test]
fn selectors_are_limited_and_never_touch_an_unconnected_pod() {
    let mut bench = large_neighbors();
    start(&mut bench, "web", "outsider");
    let facts = |bench: &Bench| bench.core().explain(&ObjectRef::namespaced(Kind::Pod, "a", "web"));
    let before = facts(&bench);
    add(&mut bench, &policy_in("b", "few"), selectors(20));
    assert!(has_acl(&bench, "web.b", "10.200.0.2"));
    assert_eq!(facts(&bench), before);
    add(&mut bench, &policy_in("b", "many"), selectors(200));
    assert_warning(&bench, &policy_in("b", "many"), "--flow-budget");
}

#[test]
fn services_count_alone_and_together() {
    let mut bench = large_neighbors();
    let large = service(&mut bench, 9, 2000);
    assert_warning(&bench, &large, "--flow-budget");
    delete(&mut bench, &large);
    let [first, _, third] = [1, 2, 3].map(|host| service(&mut bench, host, 300));
    assert_warning(&bench, &third, "--namespace-flow-budget");
    assert_eq!(vips(&bench).len(), 600);
    delete(&mut bench, &first);
    assert!(all_rows(&bench).contains("10.96.0.3:10299"));
}

#[test]
fn under_a_lower_budget_what_is_in_force_stays_and_does_not_grow() {
    let mut bench = neighbors();
    for index in 0..7 {
        start(&mut bench, "b", &format!("p{index}"));
    }
    let endpoints = |hosts: std::ops::Range<u8>| -> Value {
        hosts.map(|host| json!({ "addresses": [format!("10.200.0.{host}")] })).collect()
    };
    let object = service(&mut bench, 1, 1);
    let slice = ObjectRef::namespaced(Kind::EndpointSlice, "b", "s1");
    let metadata = json!({ "labels": { "kubernetes.io/service-name": "s1" } });
    let body = json!({ "metadata": metadata, "ports": ports(2), "endpoints": endpoints(2..7) });
    bench.api.create(&slice, body).unwrap();
    add(&mut bench, &policy_in("b", "p"), selectors(3));
    let rows = all_rows(&bench);
    restart_with(&mut bench, Isolation { flow_budget: 10, ..Isolation::default() });
    assert_eq!(all_rows(&bench), rows);
    change(&mut bench, &object, json!({ "ports": ports(2) }));
    bench.api.edit(&slice, json!({ "endpoints": endpoints(3..10) }));
    bench.settle();
    assert_eq!(vips(&bench), [Vec::from_iter((3..8).map(|host| format!("10.200.0.{host}:10000"))).join(",")]);
    assert_warning(&bench, &object, "--flow-budget=10");
}

fn hosts(network: u8, count: u8) -> Value {
    let peer = |host| json!({ "ipBlock": { "cidr": format!("172.{network}.{host}.1/32") } });
    json!({ "podSelector": {}, "ingress": [{ "from": Vec::from_iter((0..count).map(peer)) }] })
}

#[test]
fn a_tenants_budget_paces_rewritten_lists() {
    for (tenant_flow_budget, is_paced) in [(0, false), (8000, true)] {
        let mut bench = neighbors();
        restart_with(&mut bench, Isolation { tenant_flow_budget, ..Isolation::default() });
        let policy = policy_in("b", "list");
        add(&mut bench, &policy, hosts(16, 250));

        for network in 17..=31 {
            bench.api.edit(&policy, json!({ "spec": hosts(network, 250) }));
            bench.later(10);
        }
        assert_eq!(has_acl(&bench, "web.b", "172.31.9.1"), !is_paced);

        bench.settle();
        assert!(has_acl(&bench, "web.b", "172.31.9.1"));
    }
}

#[test]
fn a_tenants_budget_limits_each_object_and_the_lists_of_all_policies() {
    let mut bench = neighbors();
    let isolation = Isolation { tenant_flow_budget: 500, ..Isolation::default() };
    restart_with(&mut bench, isolation);

    let large = service(&mut bench, 1, 6);
    assert_warning(&bench, &large, "--tenant-flow-budget=500");
    add(&mut bench, &policy_in("b", "large"), hosts(16, 255));
    assert_warning(&bench, &policy_in("b", "large"), "--tenant-flow-budget=500");
    add(&mut bench, &policy_in("web", "unrestricted"), hosts(17, 255));

    add(&mut bench, &policy_in("a", "first"), hosts(18, 35));
    add(&mut bench, &policy_in("a", "second"), hosts(19, 35));
    assert_warning(&bench, &policy_in("a", "second"), "the CIDRs and ports in the policies of namespace a");
    let written = |bench: &Bench| {
        [16, 17, 18, 19].map(|network| all_rows(bench).contains(&format!("172.{network}.9.1")))
    };
    assert_eq!(written(&bench), [false, true, true, false]);

    delete(&mut bench, &policy_in("a", "first"));
    assert_eq!(written(&bench), [false, true, false, true]);

    bench.pass(10_000);
    bench.verify();
    let rows = all_rows(&bench);
    let writes = bench.api.writes.len();
    restart_with(&mut bench, isolation);
    bench.pass(10_000);
    assert_eq!(all_rows(&bench), rows);
    assert_eq!(bench.api.writes.len(), writes);
}

fn allow_ports(ports: impl IntoIterator<Item = u32>) -> Value {
    let rules = ports.into_iter().map(|port| json!({ "ports": [{ "port": port }] }));
    json!({ "podSelector": {}, "ingress": Vec::from_iter(rules) })
}

#[test]
fn endless_edits_are_paced_but_delay_neither_a_restriction_nor_another_tenant() {
    let mut bench = large_neighbors();
    let noisy = policy_in("b", "noisy");
    let door = policy_in("b", "door");
    add(&mut bench, &door, allow_ports([22, 23]));
    add(&mut bench, &noisy, allow_ports([1]));
    let media = service(&mut bench, 1, 1);
    let before = bench.core().counters().commit.operations;
    for round in 1..=30 {
        bench.api.edit(&noisy, json!({ "spec": allow_ports(round * 1000..round * 1000 + 100) }));
        bench.api.edit(&media, json!({ "spec": { "ports": ports(if round % 2 == 0 { 300 } else { 1 }) } }));
        bench.later(10);
    }
    let operations = bench.core().counters().commit.operations - before;
    assert!(operations < 1000, "{operations} operations for 3,000 rules");

    bench.api.edit(&door, json!({ "spec": allow_ports([23, 24]) }));
    let isolate = json!({ "spec": { "podSelector": {}, "policyTypes": ["Egress"] } });
    bench.api.create(&policy_in("b", "egress"), isolate).unwrap();
    let other = ObjectRef::namespaced(Kind::Pod, "a", "late");
    bench.api.create(&other, json!({ "spec": { "nodeName": "n-1" } })).unwrap();
    bench.later(0);
    let is_open = |bench: &Bench, port: u32| {
        acls_of(bench, "web.b").iter().any(|acl| acl.ends_with(&format!("tcp.dst == {port}")))
    };
    assert_eq!([22, 23, 24].map(|port| is_open(&bench, port)), [false, true, false]);
    assert!(has_acl(&bench, "web.b", "drop inport") && subnet_of(&bench, &other).is_some());
    bench.api.remove(&door);
    bench.later(0);
    assert!(!is_open(&bench, 23) && !bench.core().quiet());
    assert!(bench.warned(&door, &["--namespace-change-rate"]));

    bench.settle();
    assert!(is_open(&bench, 30_099) && bench.row("Port_Group", "door.b").is_none());
    assert_eq!(vips(&bench).len(), 300);
    assert_quiet(&mut bench);
}

/// Uses up the allowances of namespace `b`.
fn run_into_debt(bench: &mut Bench) {
    let noisy = policy_in("b", "noisy");
    add(bench, &noisy, allow_ports([1]));
    let media = service(bench, 9, 1);
    for round in 1..=30 {
        bench.api.edit(&noisy, json!({ "spec": allow_ports(round * 1000..round * 1000 + 100) }));
        bench.api.edit(&media, json!({ "spec": { "ports": ports(if round % 2 == 0 { 300 } else { 1 }) } }));
        bench.later(10);
    }
}

fn one_rule(cidr: &str, ports: &Value) -> Value {
    json!({ "podSelector": {}, "ingress": [{ "from": [{ "ipBlock": { "cidr": cidr } }], "ports": ports }] })
}

#[test]
fn a_paced_policy_keeps_what_both_versions_allow() {
    let mut bench = large_neighbors();
    let door = policy_in("b", "door");
    add(&mut bench, &door, one_rule("192.0.2.0/24", &json!([{ "port": 80 }, { "port": 443 }])));
    run_into_debt(&mut bench);

    bench
        .api
        .edit(&door, json!({ "spec": one_rule("192.0.2.0/25", &json!([{ "port": 80 }, { "port": 22 }])) }));
    bench.later(0);
    let mut acls = acls_of(&bench, "web.b");
    acls.retain(|acl| acl.contains("192.0.2.0/"));
    assert!(matches!(&acls[..], [acl] if acl.ends_with("{192.0.2.0/25} && tcp.dst == 80")), "{acls:?}");

    // Isolating its pods until its turn would cut what the policy allowed.
    bench.api.remove(&door);
    bench.later(0);
    assert!(bench.row("Port_Group", "door.b").is_none());
}

#[test]
fn narrowing_a_policy_again_and_again_does_not_evade_pacing() {
    let mut bench = large_neighbors();
    let door = policy_in("b", "door");
    let up_to = |last: u16| one_rule("192.0.2.0/24", &json!([{ "port": 1, "endPort": last }]));
    add(&mut bench, &door, up_to(200));
    run_into_debt(&mut bench);

    let before = bench.core().counters().commit.operations;
    for last in (100..200).rev() {
        bench.api.edit(&door, json!({ "spec": up_to(last) }));
        bench.later(0);
        assert!(!has_acl(&bench, "web.b", &format!("tcp.dst <= {}", last + 1)));
    }
    let operations = bench.core().counters().commit.operations - before;
    assert!(operations < 50, "{operations} operations for 100 edits");

    bench.settle();
    assert!(has_acl(&bench, "web.b", "tcp.dst <= 100"));
}

#[test]
fn a_paced_service_loses_a_removed_endpoint_at_once() {
    let mut bench = large_neighbors();
    for name in ["second", "third"] {
        start(&mut bench, "b", name);
    }
    let endpoints = |hosts: &[u8]| -> Value {
        hosts.iter().map(|host| json!({ "addresses": [format!("10.200.0.{host}")] })).collect()
    };
    service(&mut bench, 1, 1);
    let slice = ObjectRef::namespaced(Kind::EndpointSlice, "b", "s1");
    let metadata = json!({ "labels": { "kubernetes.io/service-name": "s1" } });
    let body = json!({ "metadata": metadata, "ports": ports(1), "endpoints": endpoints(&[2, 3]) });
    bench.api.create(&slice, body).unwrap();
    run_into_debt(&mut bench);

    // A new endpoint waits, unless no other would be left.
    for (hosts, expected) in [(&[3, 4][..], "10.200.0.3:10000"), (&[4], "10.200.0.4:10000")] {
        bench.api.edit(&slice, json!({ "endpoints": endpoints(hosts) }));
        bench.later(0);
        assert_eq!(vips(&bench).concat(), expected);
    }
}
