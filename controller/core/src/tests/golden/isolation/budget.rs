//! Flow budgets.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use super::*;

const ISOLATED: &str = "2 drop outport && ip";
const FROM_NODE: &str = "2 allow-related outport && ip4.src == 192.0.2.11";

fn budgets(flow_budget: u64, namespace_flow_budget: u64) -> Isolation {
    Isolation { flow_budget, namespace_flow_budget, ..Isolation::default() }
}

fn with_pod(isolation: Isolation) -> Bench {
    let mut bench = two_nodes();
    restart(&mut bench, isolation);
    start(&mut bench, "a", json!({}));
    bench
}

fn block_list(count: u32) -> Value {
    let except = (1..=count).map(|index| format!("{}/32", Ipv4Addr::from(index.wrapping_mul(2_654_435_761))));
    json!({ "from": [{ "ipBlock": { "cidr": "0.0.0.0/0", "except": except.collect::<Vec<_>>() } }] })
}

fn from_pods(port: u16) -> Value {
    json!({ "from": [{ "podSelector": {} }], "ports": [{ "port": port }] })
}

fn ingress(rules: &[Value]) -> Value {
    json!({ "podSelector": {}, "ingress": rules })
}

/// The priorities and actions of the policies' ACLs, highest first and without repetition.
fn ranks(bench: &Bench) -> Vec<String> {
    let acls = bench.rows("ACL");
    let named = acls.iter().filter(|acl| acl.str("name").is_some());
    let ranks = named.map(|acl| format!("{} {}", acl.i64("priority").unwrap(), acl.str("action").unwrap()));
    BTreeSet::from_iter(ranks).into_iter().rev().collect()
}

#[test]
fn the_default_budget_holds_ten_thousand_exceptions_but_not_thirty_thousand() {
    let mut bench = with_pod(Isolation::default());
    bench.verify_every = 1000;
    add(&mut bench, &policy("p"), ingress(&[block_list(30_000)]));
    assert!(has_acl(&bench, "a.web", ISOLATED));
    assert!(
        acls_of(&bench, "a.web").iter().all(|acl| acl == FROM_NODE || !acl.contains("allow-related outport"))
    );
    assert!(bench.warned(&policy("p"), &["--flow-budget=60000", "ingress[0]"]));

    let except =
        (1..=1000_u128).map(|index| format!("{}/128", Ipv6Addr::from(index.wrapping_mul(u128::MAX / 1009))));
    let v6 = json!({ "from": [{ "ipBlock": { "cidr": "::/0", "except": except.collect::<Vec<_>>() } }] });
    for (rule, count) in [(block_list(10_000), 10_000), (v6, 1000)] {
        edit(&mut bench, &policy("p"), json!({ "spec": ingress(&[rule]) }));
        let acls = acls_of(&bench, "a.web");
        let dropped = acls.iter().filter(|acl| acl.starts_with("2 drop")).map(|acl| acl.matches('/').count());
        assert!(dropped.clone().all(|size| size <= 1024));
        assert_eq!(dropped.sum::<usize>(), count);
        assert_eq!(warnings(&bench), "[]");
    }
}

#[test]
fn only_the_longest_block_list_of_a_namespace_is_an_address_set() {
    let mut bench = with_pod(Isolation::default());
    let before = all_rows(&bench);
    add(&mut bench, &policy("deny"), ingress(&[]));
    add(&mut bench, &policy("short"), ingress(&[block_list(100)]));
    assert_eq!(ranks(&bench), ["1998 drop", "1997 allow-related", "1996 drop"]);
    add(&mut bench, &policy("long"), ingress(&[block_list(200)]));
    assert_eq!(ranks(&bench), ["2001 allow-related", "1998 drop", "1997 allow-related", "1996 drop"]);
    assert_eq!(acls_of(&bench, "a.web").iter().map(|acl| acl.matches('/').count()).max(), Some(512));
    let operations =
        edit(&mut bench, &policy("long"), json!({ "spec": ingress(&[block_list(201)]) })).concat();
    assert!(operations.len() == 1 && operations[0].contains("Address_Set"), "{operations:?}");

    let rows = all_rows(&bench);
    restart(&mut bench, budgets(200, 0));
    assert_eq!(all_rows(&bench), rows);
    edit(&mut bench, &policy("long"), json!({ "spec": ingress(&[block_list(2000)]) }));
    assert_eq!(ranks(&bench).iter().find(|rank| rank.starts_with("1997")), None);
    ["deny", "short", "long"].iter().for_each(|name| bench.api.remove(&policy(name)));
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn over_the_budget_rules_in_force_stay_and_others_allow_nothing() {
    let mut bench = with_pod(Isolation::default());
    add(&mut bench, &policy("p"), ingress(&[from_pods(80), from_pods(81), block_list(30)]));
    let before = all_rows(&bench);
    restart(&mut bench, budgets(500, 500));
    assert_eq!((all_rows(&bench), &*warnings(&bench)), (before, "[]"));

    edit(
        &mut bench,
        &policy("p"),
        json!({ "spec": ingress(&[from_pods(80), from_pods(82), block_list(3000)]) }),
    );
    start(&mut bench, "b", json!({}));
    let mut allowed = acls_of(&bench, "b.web");
    allowed.retain(|acl| acl != FROM_NODE && acl.contains("allow-related outport && ip4"));
    assert_eq!(allowed, ["2 allow-related outport && ip4.src == {10.16.0.2 10.16.0.3} && tcp.dst == 80"]);
    assert!(
        bench.warned(&policy("p"), &["ingress[1]", "ingress[2]"]) && !warnings(&bench).contains("ingress[0]")
    );
}

#[test]
fn a_policy_that_kube_ovn_enforces_is_taken_over_whole() {
    let mut bench = with_pod(Isolation::default());
    add(&mut bench, &policy("p"), ingress(&[block_list(10)]));
    let before = all_rows(&bench);
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    let theirs = "outport == @p.web && ip && (ip4.src == 0.0.0.0/0 && ip4.src != {10.0.0.1/32})";
    bench.transact(&[ovsdb::Operation::update("ACL")
        .by("priority", 2001_i64)
        .column("match", theirs)
        .build()]);
    restart(&mut bench, budgets(200, 200));
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn policies_beyond_a_namespaces_budget_add_no_rows_and_affect_no_other() {
    let mut bench = with_pod(budgets(700, 700));
    restrict_in_default_subnet(&mut bench);
    let before = all_rows(&bench);
    let names = ["p0", "p1", "p2", "p3", "p4"];
    let mut counts = Vec::new();
    for (port, name) in (80..).zip(names) {
        add(&mut bench, &policy(name), ingress(&[from_pods(port)]));
        counts.push(bench.rows("ACL").len());
    }
    let open =
        |bench: &Bench| [80, 81, 82].map(|port| has_acl(bench, "a.web", &format!("tcp.dst == {port}")));
    assert_eq!((open(&bench), counts[4]), ([true, true, false], counts[2]));
    assert!(
        bench.warned(&policy("p2"), &["--namespace-flow-budget=700"]) && !bench.warned(&policy("p1"), &[])
    );
    edit(&mut bench, &policy("p4"), json!({ "spec": { "policyTypes": ["Egress"] } }));
    assert!(has_acl(&bench, "a.web", "2 drop inport && ip"));

    let other = ObjectRef::namespaced(Kind::NetworkPolicy, "other", "p");
    add(&mut bench, &other, ingress(&[from_pods(90)]));
    assert!(all_rows(&bench).contains("tcp.dst == 90"));
    [policy("p0"), policy("p3"), policy("p4"), other].iter().for_each(|object| bench.api.remove(object));
    bench.settle();
    assert_eq!((open(&bench), &*warnings(&bench)), ([false, true, true], "[]"));
    ["p1", "p2"].iter().for_each(|name| bench.api.remove(&policy(name)));
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn a_policy_whose_first_write_is_under_way_is_not_reported_as_refused() {
    for steps in 1..12 {
        let mut bench = with_pod(budgets(700, 700));
        restrict_in_default_subnet(&mut bench);
        for port in 80..85 {
            let spec = json!({ "spec": ingress(&[from_pods(port)]) });
            bench.api.create(&policy(&format!("p{port}")), spec).unwrap();
            (0..steps).take_while(|_| bench.step()).for_each(drop);
        }
        bench.settle();

        for port in 80..85 {
            let is_in_force = has_acl(&bench, "a.web", &format!("tcp.dst == {port}"));
            assert_ne!(
                bench.warned(&policy(&format!("p{port}")), &[]),
                is_in_force,
                "{steps} steps, p{port}"
            );
        }
    }
}

#[test]
fn a_trusted_namespace_over_its_budget_gets_a_warning_and_all_its_rules() {
    let mut bench = with_pod(Isolation::default());
    bench.verify_every = 1000;
    for port in 1..=70 {
        let rule = json!({ "from": [{ "namespaceSelector": {} }], "ports": [{ "port": port }] });
        add(&mut bench, &policy(&format!("p{port}")), ingress(&[rule]));
    }

    assert!(has_acl(&bench, "a.web", "tcp.dst == 70"));
    assert!(bench.warned(&web(), &["--namespace-flow-budget=80000", "enforced"]));
    assert!(!bench.warned(&policy("p70"), &[]));
}

#[test]
fn a_tenant_has_a_budget_by_default_and_a_larger_policy_in_force_blocks_nothing_else() {
    let mut bench = with_pod(Isolation::default());
    let hosts = |network: u32| {
        let cidrs = (0..2000).map(|host| format!("{}/32", Ipv4Addr::from((network << 24) + 2 * host)));
        ingress(&[
            json!({ "from": cidrs.map(|cidr| json!({ "ipBlock": { "cidr": cidr } })).collect::<Vec<_>>() }),
        ])
    };
    add(&mut bench, &policy("old"), hosts(11));
    restrict_in_default_subnet(&mut bench);

    add(&mut bench, &policy("large"), hosts(12));
    add(&mut bench, &policy("small"), ingress(&[from_pods(80)]));
    let is_in_force =
        ["11.0.0.2/32", "12.0.0.2/32", "tcp.dst == 80"].map(|words| has_acl(&bench, "a.web", words));
    assert_eq!(is_in_force, [true, false, true]);
    assert!(bench.warned(&policy("large"), &["--tenant-flow-budget=8000"]));
}

#[test]
fn many_numbers_of_a_port_name_cost_their_own_namespace() {
    let mut bench = with_pod(budgets(10_000, 0));
    let named = json!([{ "ports": [{ "port": "http" }] }]);
    let other = ObjectRef::namespaced(Kind::NetworkPolicy, "other", "p");
    add(&mut bench, &other, json!({ "podSelector": {}, "egress": named }));
    add(&mut bench, &policy("p"), json!({ "podSelector": {}, "ingress": named }));
    let containers = (1..=200).map(|port| json!({ "ports": [{ "name": "http", "containerPort": port }] }));
    add(&mut bench, &pod("many"), json!({ "nodeName": "n-1", "containers": containers.collect::<Vec<_>>() }));
    let rules = |name: &str| bench.rows("ACL").iter().filter(|acl| acl.str("name") == Some(name)).count();
    assert_eq!(["np/p.other/egress/IPv4/0", "np/p.web/ingress/IPv4/0"].map(rules), [32, 0]);
    assert!(
        bench.warned(&pod("many"), &["more than 32 numbers"])
            && bench.warned(&policy("p"), &["--flow-budget"])
    );
    assert!(!bench.warned(&other, &[]));
}

#[test]
fn cluster_scoped_objects_get_a_warning_and_apply() {
    let mut bench = with_pod(budgets(1, 1));
    let acl =
        json!({ "direction": "to-lport", "priority": 5, "match": "ip4.src == 10.9.0.1", "action": "drop" });
    let rule = json!({ "policy": "drop", "priority": 1, "ipVersion": "ipv4", "remoteType": "address", "remoteAddress": "10.9.0.2" });
    let deny = json!({ "action": "Deny", "to": [{ "networks": ["10.9.0.3/32"] }] });
    let objects = [
        (Kind::Subnet, json!({ "cidrBlock": "10.60.0.0/24", "acls": [acl] })),
        (Kind::SecurityGroup, json!({ "ingressRules": [rule] })),
        (
            Kind::AdminNetworkPolicy,
            json!({ "priority": 1, "subject": { "namespaces": {} }, "egress": [deny] }),
        ),
    ];
    for (host, (kind, spec)) in (1..).zip(objects) {
        add(&mut bench, &cluster(kind, "large"), spec);
        assert!(bench.warned(&cluster(kind, "large"), &["--flow-budget=1", "enforced"]), "{kind:?}");
        assert!(all_rows(&bench).contains(&format!("10.9.0.{host}")), "{kind:?}");
    }
}

#[test]
fn every_log_has_a_meter_and_a_restricted_namespace_shares_one() {
    let mut bench = with_pod(Isolation { control_plane_rate: 70, ..Isolation::default() });
    add(&mut bench, &subnet("walled"), json!({ "cidrBlock": "10.60.0.0/24", "private": true }));
    add(&mut bench, &policy("p"), ingress(&[]));
    annotate(&mut bench, &policy("p"), json!({ "enable_log": "true" }));
    let meter = |bench: &Bench, acl| {
        let name = bench.row("ACL", acl).unwrap().str("meter").unwrap().to_owned();
        assert!(
            bench.row("Meter", &name).is_some()
                && bench.rows("Meter_Band").iter().all(|band| band.i64("rate") == Some(70))
        );
        name
    };
    assert_eq!(
        [meter(&bench, "walled"), meter(&bench, "web/p")],
        ["weir_limit_log_subnet_walled", "p.web_to-lport_meter"]
    );
    restrict(&mut bench);
    annotate(&mut bench, &policy("p"), json!({ "acl_log_meter_rate": "1000000" }));
    assert_eq!(meter(&bench, "web/p"), "weir_limit_log_namespace_web");
}
