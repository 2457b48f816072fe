//! Cluster-wide policies through the whole pipeline.

use rstest::rstest;
use serde_json::{Value, json};

use super::networks::{add, all_rows, status, two_nodes};
use super::{cluster, edit, pod, restart_with};
use crate::model::compiled::{Kind, ObjectRef};
use crate::tests::sim::Bench;

const READY: &str = "True ReconcileSuccess ";

/// Pod `db` (10.16.0.2), whose port 5432 is called `sql`.
fn with_database() -> Bench {
    let mut bench = two_nodes();
    let containers = json!([{ "ports": [{ "name": "sql", "containerPort": 5432 }] }]);
    bench.api.create(&pod("db"), json!({ "spec": { "nodeName": "n-1", "containers": containers } })).unwrap();
    bench.settle();
    bench
}

fn create(bench: &mut Bench, kind: Kind, mut spec: Value) -> ObjectRef {
    spec["subject"] = json!({ "namespaces": {} });
    add(bench, &cluster(kind, "p"), spec);
    cluster(kind, "p")
}

/// The ACLs of rules by precedence, with the addresses in place of each address set's name.
fn acls(bench: &Bench) -> Vec<String> {
    let mut rows = bench.rows("ACL");
    rows.retain(|acl| acl.str("name").is_some_and(|name| name.contains("np/p/")));
    rows.sort_by_key(|acl| {
        (acl.i64("tier"), -acl.i64("priority").unwrap(), acl.str("match").map(str::to_owned))
    });
    let lines = rows.iter().map(|acl| {
        let mut matching = acl.str("match").unwrap().split_once(" && ").unwrap().1.to_owned();
        for set in bench.rows("Address_Set") {
            let addresses: Vec<_> = set.get("addresses").unwrap().set_strings().collect();
            matching = matching.replace(&format!("${}", set.str("name").unwrap()), &addresses.join(", "));
        }
        let [name, action] = ["name", "action"].map(|column| acl.str(column).unwrap());
        format!("{} {name} {action} {matching}", acl.i64("tier").unwrap())
    });
    lines.filter(|line| !line.contains("{}")).collect()
}

#[test]
fn the_three_kinds_apply_by_tier_priority_and_rule_order() {
    let mut bench = with_database();
    let before = all_rows(&bench);
    let pods = json!([{ "pods": { "namespaceSelector": {}, "podSelector": {} } }]);
    let range = json!([{ "portRange": { "protocol": "UDP", "start": 5, "end": 9 } }]);
    let protocols = json!([
        { "tcp": { "destinationPort": { "number": 80 } } },
        { "tcp": { "destinationPort": { "range": { "start": 90, "end": 99 } } } },
        { "udp": {} },
    ]);
    let specs = [
        json!({ "priority": 1000, "ingress": [
            { "action": "Pass", "from": pods, "ports": [{ "namedPort": "sql" }] },
            { "action": "Deny", "from": pods, "ports": range },
        ] }),
        json!({ "egress": [{ "action": "Deny", "to": [{ "networks": ["0.0.0.0/0"] }] }] }),
        json!({ "tier": "Baseline", "priority": 1000, "egress": [
            { "action": "Pass", "to": [{ "networks": ["10.1.2.3/8"] }], "protocols": protocols },
        ] }),
    ];
    let policies: Vec<_> = Kind::ADMIN_POLICIES
        .into_iter()
        .zip(specs)
        .map(|(kind, spec)| create(&mut bench, kind, spec))
        .collect();
    assert_eq!(
        acls(&bench),
        [
            "1 anp/p/ingress/0 pass ip4.src == {10.16.0.2} && ip4.dst == {10.16.0.2} && tcp.dst == 5432",
            "1 anp/p/ingress/1 drop ip4.src == {10.16.0.2} && 5 <= udp.dst <= 9",
            "3 cnp/p/egress/0 allow-related ip4.dst == {10.0.0.0/8} && (tcp.dst == 80 || 90 <= tcp.dst <= 99)",
            "3 cnp/p/egress/0 allow-related ip4.dst == {10.0.0.0/8} && udp",
            "3 banp/p/egress/0 drop ip4",
        ]
    );
    let (rows, writes) = (all_rows(&bench), bench.api.writes.len());
    restart_with(&mut bench, |_| {});
    assert_eq!((all_rows(&bench), bench.api.writes.len()), (rows, writes));
    for policy in policies {
        assert_eq!(status(&bench, &policy, "Ready"), READY);
        bench.api.remove(&policy);
    }
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn a_node_peer_follows_labels_and_addresses() {
    let mut bench = with_database();
    let rule = json!({ "action": "Deny", "to": [{ "nodes": { "matchLabels": { "role": "db" } } }] });
    create(&mut bench, Kind::AdminNetworkPolicy, json!({ "egress": [rule] }));
    assert_eq!(acls(&bench), [""; 0]);
    let node = cluster(Kind::Node, "n-1");
    edit(&mut bench, &node, json!({ "metadata": { "labels": { "role": "db" } } }));
    let addresses = json!([{ "type": "InternalIP", "address": "192.0.2.7" }, { "type": "ExternalIP", "address": "203.0.113.7" }]);
    edit(&mut bench, &node, json!({ "status": { "addresses": addresses } }));
    assert_eq!(acls(&bench), ["1 anp/p/egress/0 drop ip4.dst == {100.64.0.2, 192.0.2.7, 203.0.113.7}"]);
    bench.verify();
}

#[test]
fn a_domain_name_allows_what_its_resolver_lists() {
    let mut bench = with_database();
    let before = all_rows(&bench);
    let rule = |name: &str| json!({ "egress": [{ "action": "Allow", "to": [{ "domainNames": [name] }] }] });
    let policy = create(&mut bench, Kind::AdminNetworkPolicy, rule("*.Example.com"));
    let resolvers = |bench: &Bench| bench.api.names(Kind::DnsNameResolver);
    let [resolver] = &resolvers(&bench)[..] else { panic!("{:?}", resolvers(&bench)) };
    assert_eq!(bench.api.get(resolver).unwrap()["spec"]["name"], "*.example.com.");
    assert_eq!((acls(&bench), status(&bench, &policy, "Ready")), (vec![], READY.into()));

    let addresses =
        json!([{ "ip": "192.0.2.9", "ttlSeconds": 60, "lastLookupTime": "2026-01-01T00:00:00Z" }]);
    let names = json!([{ "dnsName": "a.example.com.", "resolvedAddresses": addresses }]);
    edit(&mut bench, resolver, json!({ "status": { "resolvedNames": names } }));
    assert_eq!(acls(&bench), ["1 anp/p/egress/0 allow-related ip4.dst == {192.0.2.9}"]);
    bench.verify();

    edit(&mut bench, &policy, json!({ "spec": rule("example.org") }));
    assert_eq!(acls(&bench), [""; 0]);
    assert!(resolvers(&bench).len() == 1 && !resolvers(&bench).contains(resolver));
    resolvers(&bench).iter().chain([&policy]).for_each(|object| bench.api.remove(object));
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}

#[rstest]
#[case("true", 0)]
#[case("false", 2)]
#[case("perhaps", 2)]
fn a_policy_in_audit_mode_neither_allows_nor_denies(#[case] audit: &str, #[case] count: usize) {
    let mut bench = with_database();
    let rule = |action, cidr| json!({ "action": action, "to": [{ "networks": [cidr] }] });
    let rules = [rule("Allow", "10.1.0.0/16"), rule("Deny", "10.0.0.0/8")];
    let policy = create(&mut bench, Kind::AdminNetworkPolicy, json!({ "egress": rules }));
    super::annotate(&mut bench, &policy, json!({ "audit": audit }));
    assert_eq!(acls(&bench).len(), count);
    assert_eq!(status(&bench, &policy, "Ready") == READY, audit != "perhaps");
    bench.verify();
}

#[rstest]
#[case("Accept", json!({ "to": [{ "domainNames": ["*.com"] }] }), None, "domainNames")]
#[case(
    "Accept",
    json!({ "to": [{ "domainNames": ["a.b || 1"] }, { "networks": ["10.0.0.0/8"] }] }),
    Some("allow-related ip4.dst == {10.0.0.0/8}"),
    "domainNames"
)]
#[case("Accept", json!({ "to": [{ "namespaces": {} }], "protocols": [{ "quic": {} }] }), None, "port")]
#[case("Deny", json!({ "to": [{ "domainNames": ["example.com"] }] }), Some("drop ip"), "denies all")]
#[case("Pass", json!({ "to": [{ "serviceAccounts": {} }] }), Some("drop ip"), "no known field")]
#[case("Deny", json!({ "to": [{ "networks": ["1 || 1"] }] }), Some("drop ip"), "not a CIDR")]
#[case("Log", json!({ "to": [{ "namespaces": {} }] }), Some("drop ip"), "unknown")]
fn a_rule_that_cannot_be_enforced_fails_closed(
    #[case] action: &str,
    #[case] mut rule: Value,
    #[case] expected: Option<&str>,
    #[case] words: &str,
) {
    let mut bench = with_database();
    rule["action"] = action.into();
    let policy = create(&mut bench, Kind::ClusterNetworkPolicy, json!({ "tier": "Admin", "egress": [rule] }));
    assert_eq!(acls(&bench), Vec::from_iter(expected.map(|acl| format!("1 cnp/p/egress/0 {acl}"))));
    let ready = status(&bench, &policy, "Ready");
    assert!(ready.starts_with("False InvalidNetworkPolicy egress[0]: ") && ready.contains(words), "{ready}");
}

#[rstest]
#[case(4, 100, true)]
#[case(1, 32, true)]
#[case(1, 33, false)]
fn long_policies_keep_their_order_or_fail_closed(
    #[case] run: usize,
    #[case] count: usize,
    #[case] fits: bool,
) {
    let mut bench = with_database();
    let action = |index: usize| [("Allow", "allow-related"), ("Deny", "drop")][index / run % 2];
    let rule = |index| json!({ "action": action(index).0, "to": [{ "networks": [format!("10.{}.0.0/16", index + 100)] }] });
    let rules: Vec<_> = (0..count).map(rule).collect();
    let policy = create(&mut bench, Kind::AdminNetworkPolicy, json!({ "egress": rules }));
    let acl = |index| {
        format!("1 anp/p/egress/{index} {} ip4.dst == {{10.{}.0.0/16}}", action(index).1, index + 100)
    };
    let mut expected: Vec<_> = (0..count).map(acl).collect();
    if !fits {
        expected.splice(31.., ["1 anp/p/egress/31 drop ip".into()]);
    }
    assert_eq!(acls(&bench), expected);
    assert_eq!(status(&bench, &policy, "Ready") == READY, fits);
}

#[test]
fn a_policy_is_enforced_with_the_default_settings() {
    let mut bench = two_nodes();
    let before = all_rows(&bench);

    let rules = json!([{ "action": "Deny", "to": [{ "nodes": {} }] }]);
    let policy = create(&mut bench, Kind::BaselineAdminNetworkPolicy, json!({ "egress": rules }));
    assert_eq!((acls(&bench).len(), &*status(&bench, &policy, "Ready")), (1, READY));

    bench.api.remove(&policy);
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}
