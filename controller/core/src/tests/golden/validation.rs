//! Rejected specs, tolerated problems and warnings.

use rstest::rstest;
use serde_json::{Value, json};

use super::networks::{add, all_rows, names, status, subnet, two_nodes, vpc};
use super::{cluster, pod, restart};
use crate::compile::tests::fake::Families;
use crate::model::compiled::{Kind, ObjectRef};
use crate::tests::sim::Bench;

fn acl(matching: &str) -> Value {
    json!({ "direction": "to-lport", "priority": 1002, "action": "drop", "match": matching })
}

fn policy(matching: &str) -> Value {
    json!({ "priority": 100, "action": "drop", "match": matching })
}

fn accepted(bench: &Bench, object: &ObjectRef) -> Value {
    bench.api.get(object).unwrap()["status"]["acceptedSpec"].clone()
}

/// The address that a new pod gets in a subnet.
fn new_pod(bench: &mut Bench, name: &str, subnet: &str) -> Option<String> {
    bench.add_pod_with(name, "n-1", json!({ "ovn.kubernetes.io/logical_switch": subnet }));
    bench.settle();
    bench.api.annotation(&pod(name), "ovn.kubernetes.io/ip_address").map(str::to_owned)
}

fn matches(bench: &Bench, table: &str) -> Vec<String> {
    bench.rows(table).iter().map(|row| row.str("match").unwrap().to_owned()).collect()
}

#[track_caller]
fn assert_false(bench: &Bench, object: &ObjectRef, condition: &str, words: &str) {
    let said = status(bench, object, condition);
    assert!(said.starts_with("False") && said.contains(words), "{said}");
}

fn stop(bench: &mut Bench) {
    bench.processes.iter_mut().for_each(|process| process.paused = true);
}

#[rstest]
#[case(json!({ "cidrBlock": "10.78.0.0/16" }), "overlaps that of subnet other")]
#[case(json!({ "cidrBlock": "10.78.1.0" }), "not a CIDR")]
#[case(json!({ "cidrBlock": "192.0.2.0/24", "gateway": "" }), "of node n-1")]
#[case(json!({ "gateway": "10.78.1.255" }), "broadcast")]
#[case(json!({ "acls": [acl("ip4.src = 10.78.1.5")] }), "acls[0]")]
#[case(json!({ "acls": [acl("ip4 && ct.inv")] }), "use !ct.inv")]
#[case(json!({ "enableDHCP": true, "dhcpV4Options": "lease_time=1h" }), "lease_time")]
#[case(json!({ "allowSubnets": ["10.0.0.0"] }), "allowSubnets")]
fn a_rejected_edit_has_no_effect(
    #[case] mut edit: Value,
    #[case] named: &str,
    #[values(false, true)] offline: bool,
) {
    let mut bench = two_nodes();
    let good =
        json!({ "cidrBlock": "10.78.1.0/24", "natOutgoing": true, "acls": [acl("ip4.src == 10.78.1.5")] });
    add(&mut bench, &subnet("s"), good);
    add(&mut bench, &subnet("other"), json!({ "cidrBlock": "10.78.2.0/24" }));
    let before = (all_rows(&bench), accepted(&bench, &subnet("s")));
    let spec = bench.api.get(&subnet("s")).unwrap()["spec"].clone();
    assert_eq!(before.1["natOutgoing"], true);

    edit["private"] = true.into();
    if offline {
        stop(&mut bench);
    }
    bench.api.edit(&subnet("s"), json!({ "spec": edit }));
    let edited = bench.api.get(&subnet("s")).unwrap()["spec"].clone();
    bench.settle();
    restart(&mut bench, Families::V4);
    assert_false(&bench, &subnet("s"), "Validated", named);
    assert_eq!((all_rows(&bench), accepted(&bench, &subnet("s"))), before);
    assert_eq!(bench.api.get(&subnet("s")).unwrap()["spec"], edited, "the edit stays for its author to fix");
    assert_eq!(new_pod(&mut bench, "a", "s").unwrap(), "10.78.1.2");

    // The accepted CIDR is still taken.
    add(&mut bench, &subnet("copy"), json!({ "cidrBlock": "10.78.1.0/24", "natOutgoing": true }));
    assert_eq!(accepted(&bench, &subnet("copy")), json!({}));

    bench.api.edit(&subnet("s"), json!({ "spec": null }));
    bench.api.edit(&subnet("s"), json!({ "spec": spec }));
    bench.api.edit(&subnet("s"), json!({ "spec": { "acls": null } }));
    bench.settle();
    assert!(status(&bench, &subnet("s"), "Ready").starts_with("True"));
    assert!(accepted(&bench, &subnet("s")).get("acls").is_none());
}

#[rstest]
#[case("s", json!({ "cidrBlock": "10.78.1.0/31" }), "/30")]
#[case("s", json!({ "acls": [acl("ip4"), acl("ip4.source == 10.0.0.1")] }), "acls[1]")]
#[case("s", json!({ "excludeIps": vec!["10.78.1.9x"] }), "10.16.0.2..10.16.0.9")]
#[case("s", json!({ "excludeIps": vec!["10.78.1.9/24"] }), "use 10.78.1.9 or 10.78.1.0/24")]
#[case("blue", json!({ "vpc": "blue" }), "same name")]
#[case(&"s".repeat(64), json!({}), "longer than 63")]
fn a_subnet_that_was_never_accepted_serves_nothing(
    #[case] name: &str,
    #[case] mut spec: Value,
    #[case] named: &str,
) {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("blue"), json!({}));
    spec.as_object_mut().unwrap().entry("cidrBlock").or_insert("10.78.1.0/24".into());
    add(&mut bench, &subnet(name), spec);
    restart(&mut bench, Families::V4);
    assert_false(&bench, &subnet(name), "Validated", named);
    assert_eq!(accepted(&bench, &subnet(name)), json!({}));
    assert_eq!(new_pod(&mut bench, "a", name), None);
    assert_eq!(names(&bench, "Logical_Switch"), ["join", "ovn-default"]);
}

#[test]
fn what_an_earlier_release_served_is_reported_and_stays() {
    let (mut bench, name) = (two_nodes(), "s".repeat(64));
    let object = subnet(&name);
    let spec = json!({ "cidrBlock": "10.78.1.0/24", "acls": [acl("ip4.src = 10.78.1.5")] });
    let served = json!({ "conditions": [{ "type": "Validated", "status": "True" }] });
    bench.api.create(&object, json!({ "spec": spec, "status": served })).unwrap();
    bench.settle();
    restart(&mut bench, Families::V4);
    assert!(status(&bench, &object, "Validated").starts_with("True"));
    assert_false(&bench, &object, "Ready", "longer than 63");
    assert_false(&bench, &object, "Ready", "acls[0]");
    assert!(new_pod(&mut bench, "a", &name).is_some());
    let labels = bench.api.get(&cluster(Kind::Ip, "a.web")).unwrap()["metadata"]["labels"].to_string();
    assert!(!labels.contains(&name), "{labels}");

    // An edit may keep the old problems, but not add one.
    let edit = |bench: &mut Bench, first: &str| {
        bench.api.edit(&object, json!({ "spec": { "acls": [acl(first), acl("ip4.src = 10.78.1.5")] } }));
        bench.settle();
    };
    edit(&mut bench, "udp");
    edit(&mut bench, "udp and tcp");
    assert_false(&bench, &object, "Validated", "acls[0]");
    let acls = matches(&bench, "ACL");
    let mut acls: Vec<_> = acls.iter().filter_map(|text| text.split(" && ").next()).collect();
    acls.sort_unstable();
    assert_eq!(acls, ["ct.est", "ct.est", &*format!("outport == \"{name}-ovn-cluster\""), "udp"]);
}

#[test]
fn long_lists_are_not_copied_into_the_status() {
    let mut bench = two_nodes();
    let mut acls: Vec<Value> = (1..=1000).map(|port| acl(&format!("tcp.dst == {port}"))).collect();
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "10.78.1.0/24", "acls": acls }));
    assert!(accepted(&bench, &subnet("s")).to_string().len() < 1000);
    bench.api.edit(&subnet("s"), json!({ "spec": { "cidrBlock": "wrong" } }));
    restart(&mut bench, Families::V4);
    assert!(new_pod(&mut bench, "a", "s").is_some());

    // The accepted list can't be rebuilt now, so the rows stay as they are.
    let before = (all_rows(&bench), accepted(&bench, &subnet("s")));
    acls[0] = acl("tcp.dst = 1");
    stop(&mut bench);
    bench.api.edit(&subnet("s"), json!({ "spec": { "cidrBlock": "10.78.1.0/24", "acls": acls } }));
    restart(&mut bench, Families::V4);
    assert_false(&bench, &subnet("s"), "Validated", "acls[0]");
    assert_eq!((all_rows(&bench), accepted(&bench, &subnet("s"))), before);
}

#[test]
fn a_bad_policy_route_leaves_the_previous_ones_in_force() {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("blue"), json!({ "policyRoutes": [policy("ip4.src = 10.78.1.5")] }));
    add(&mut bench, &subnet("s"), json!({ "vpc": "blue", "cidrBlock": "10.78.1.0/24" }));
    assert_false(&bench, &vpc("blue"), "Ready", "policyRoutes[0]");
    assert_false(&bench, &subnet("s"), "Ready", "Vpc blue was rejected");
    assert_eq!(names(&bench, "Logical_Router"), ["ovn-cluster"]);

    bench.api.edit(&vpc("blue"), json!({ "spec": { "policyRoutes": [policy("ip4.src == 10.78.1.5\n")] } }));
    bench.settle();
    assert!(matches(&bench, "Logical_Router_Policy").contains(&"ip4.src == 10.78.1.5".to_owned()));
    let before = all_rows(&bench);
    bench.api.edit(
        &vpc("blue"),
        json!({ "spec": { "policyRoutes": [policy("udp"), policy("ip4.src == $a-b")] } }),
    );
    bench.settle();
    restart(&mut bench, Families::V4);
    assert_false(&bench, &vpc("blue"), "Validated", "policyRoutes[1]");
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn rules_that_ovn_would_ignore_are_not_ready_until_they_work() {
    let mut bench = two_nodes();
    let reroute = json!({ "priority": 100, "action": "reroute", "match": "ip4", "nextHopIP": "10.78.1.8" });
    let route = json!({ "cidr": "10.9.0.0/16", "nextHopIP": "10.78.1.9" });
    add(&mut bench, &vpc("blue"), json!({ "policyRoutes": [reroute], "staticRoutes": [route] }));
    assert_false(&bench, &vpc("blue"), "Ready", "policyRoutes[0]: next hop 10.78.1.8");
    assert_false(&bench, &vpc("blue"), "Ready", "staticRoutes[0]: next hop 10.78.1.9");
    add(
        &mut bench,
        &subnet("s"),
        json!({ "vpc": "blue", "cidrBlock": "10.78.1.0/24", "acls": [acl("ip4.src == $my.pool")] }),
    );
    assert_false(&bench, &subnet("s"), "Ready", "acls[0]: address set $my.pool does not exist");
    let pool = json!({ "subnet": "s", "ips": ["10.78.1.64/28"], "enableAddressSet": true });
    add(&mut bench, &cluster(Kind::IpPool, "my-pool"), pool);
    for object in [vpc("blue"), subnet("s")] {
        assert!(status(&bench, &object, "Ready").starts_with("True"), "{object}");
    }
}

#[rstest]
#[case(json!({ "Private": true, "excludeIPs": [] }), &["spec.Private", "did you mean private?", "excludeIps?"])]
#[case(json!({ "provider": "OVN" }), &["provider \"OVN\""])]
#[case(json!({ "namespaces": ["x, y"] }), &["\"x, y\""])]
#[case(json!({ "gatewayType": "centralized", "gatewayNode": "n-22,n-2:198.18.1" }), &["n-22 not found", "198.18.1"])]
fn values_without_effect_get_a_warning(#[case] mut spec: Value, #[case] words: &[&str]) {
    let mut bench = two_nodes();
    spec["cidrBlock"] = "10.78.1.0/24".into();
    add(&mut bench, &subnet("s"), spec);
    assert!(bench.warned(&subnet("s"), words), "{:?}", bench.processes[0].events);
    assert!(status(&bench, &subnet("s"), "Validated").starts_with("True"));
}

#[test]
fn input_that_kube_ovn_takes_is_accepted() {
    let mut bench = two_nodes();
    let pass =
        json!({ "direction": "from-lport", "priority": 5, "action": "pass", "match": "udp &&\n ip4\n" });
    let spec = json!({
        "cidrBlock": " 10.78.1.0/24\n", "protocol": "", "excludeIps": ["10.78.1.1-10.78.1.10"], "acls": [pass],
        "private": true, "allowSubnets": [" 10.71.0.0/24\n"],
        "enableDHCP": true, "dhcpV4Options": "dns_server={10.0.0.1;10.0.0.2}, domain_name=lab.test",
    });
    add(&mut bench, &subnet("s"), spec);
    assert!(status(&bench, &subnet("s"), "Ready").starts_with("True"));
    assert_eq!(new_pod(&mut bench, "a", "s").unwrap(), "10.78.1.11");
    let dhcp = &bench.rows("DHCP_Options")[0];
    assert_eq!(dhcp.map_get("options", "dns_server"), Some("{10.0.0.1,10.0.0.2}"));
    assert_eq!(dhcp.map_get("options", "domain_name"), Some("\"lab.test\""));

    let pool = cluster(Kind::IpPool, "p");
    add(&mut bench, &pool, json!({ "subnet": "s", "ips": ["10.78.1.254..10.78.2.5"] }));
    assert!(bench.warned(&pool, &["10.78.2.0 is outside"]));
    for name in ["b", "c"] {
        bench.add_pod_with(name, "n-1", json!({ "ovn.kubernetes.io/ip_pool": "p" }));
        bench.settle();
    }
    assert_eq!(bench.api.annotation(&pod("b"), "ovn.kubernetes.io/ip_address"), Some("10.78.1.254"));
    assert!(bench.warned(&pod("c"), &["NoAvailableAddress"]));
}

#[rstest]
#[case("True", "10.16.0.50, 10.16.0.64/28", " 10.16.0.50 10.16.0.64/28", None)]
#[case("true\n", "10.16.0.50-10.16.0.52,10.16.0.9", " 10.16.0.9", Some("10.16.0.50-10.16.0.52"))]
#[case("enabled", "", "", Some("neither true nor false"))]
fn port_security_gets_only_parsed_values(
    #[case] flag: &str,
    #[case] vips: &str,
    #[case] added: &str,
    #[case] warning: Option<&str>,
) {
    let mut bench = two_nodes();
    bench.add_pod_with(
        "a",
        "n-1",
        json!({ "ovn.kubernetes.io/port_security": flag, "ovn.kubernetes.io/port_vips": vips }),
    );
    bench.settle();
    let port = bench.row("Logical_Switch_Port", "a.web").unwrap();
    let only = |column: &str| port.get(column).unwrap().set_strings().collect::<String>();
    assert_eq!(only("port_security"), only("addresses") + added);
    assert_eq!(bench.warned(&pod("a"), warning.as_slice()), warning.is_some());
}

#[test]
fn conditions_follow_the_generation_where_a_status_write_leaves_it_alone() {
    let mut bench = two_nodes();
    let (pool, vip) = (cluster(Kind::IpPool, "p"), cluster(Kind::Vip, "v"));
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "10.78.1.0/24" }));
    add(&mut bench, &pool, json!({ "subnet": "s", "ips": ["10.78.1.64/28"] }));
    add(&mut bench, &vip, json!({ "subnet": "s" }));
    for object in [vpc("blue"), subnet("s"), pool, vip] {
        bench.api.edit(&object, json!({ "spec": { "namespaces": ["other"] } }));
        bench.settle();
        let stored = bench.api.get(&object).unwrap();
        let generation =
            if object.kind == Kind::Vip { &Value::Null } else { &stored["metadata"]["generation"] };
        for condition in stored["status"]["conditions"].as_array().unwrap() {
            assert_eq!(condition["observedGeneration"], *generation, "{object}");
        }
    }
}

#[rstest]
#[case("10.16.7.4..x", "not an IP address")]
#[case("10.16.8.1", "also in IPPool q")]
fn a_rejected_edit_leaves_a_pool_its_addresses(#[case] ips: &str, #[case] named: &str) {
    let mut bench = two_nodes();
    let [p, q, r] = ["p", "q", "r"].map(|name| cluster(Kind::IpPool, name));
    add(&mut bench, &p, json!({ "subnet": "ovn-default", "ips": ["10.16.0.2"] }));
    add(&mut bench, &q, json!({ "subnet": "ovn-default", "ips": ["10.16.8.1"] }));
    bench.api.edit(&p, json!({ "spec": { "ips": [ips] } }));
    add(&mut bench, &r, json!({ "subnet": "ovn-default", "ips": ["10.16.0.2"] }));
    restart(&mut bench, Families::V4);
    assert_false(&bench, &p, "Ready", named);
    assert_false(&bench, &r, "Ready", "also in IPPool p");
    assert_eq!(new_pod(&mut bench, "a", "ovn-default").unwrap(), "10.16.0.3");
    bench.add_pod_with("b", "n-1", json!({ "ovn.kubernetes.io/ip_pool": "p" }));
    bench.settle();
    assert_eq!(bench.api.annotation(&pod("b"), "ovn.kubernetes.io/ip_address"), Some("10.16.0.2"));
}

#[test]
fn namespaces_of_a_vpc_restrict_its_subnets() {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("blue"), json!({ "namespaces": ["web"] }));
    add(
        &mut bench,
        &subnet("s"),
        json!({ "vpc": "blue", "cidrBlock": "10.78.1.0/24", "namespaces": ["web", "shop"] }),
    );
    assert_false(&bench, &subnet("s"), "Validated", "namespace shop is not in spec.namespaces of Vpc blue");
    assert_eq!(new_pod(&mut bench, "a", "s"), None);
    for (namespaces, validated) in [(json!(["web", "shop"]), "True"), (json!(["web"]), "False")] {
        bench.api.edit(&vpc("blue"), json!({ "spec": { "namespaces": namespaces } }));
        bench.settle();
        assert!(status(&bench, &subnet("s"), "Validated").starts_with(validated));
        assert!(bench.row("Logical_Switch", "s").is_some());
    }
}

#[test]
fn a_pod_whose_ip_object_could_not_be_named_is_refused() {
    let (mut bench, name) = (two_nodes(), "p".repeat(250));
    assert_eq!(new_pod(&mut bench, &name, "ovn-default"), None);
    assert!(bench.warned(&pod(&name), &["254 characters"]));
}
