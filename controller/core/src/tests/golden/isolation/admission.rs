//! Which networks a namespace gets into.

use rstest::rstest;

use super::*;

/// Vpc `red` of another namespace, with a subnet, a pool and a Vip.
fn foreign_vpc() -> Bench {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("red"), json!({ "namespaces": ["red"] }));
    add(&mut bench, &subnet("inside"), json!({ "vpc": "red", "cidrBlock": "10.50.0.0/24" }));
    add(&mut bench, &cluster(Kind::IpPool, "pool"), json!({ "subnet": "inside", "ips": ["10.50.0.64/28"] }));
    add(&mut bench, &cluster(Kind::Vip, "vip"), json!({ "subnet": "inside", "v4ip": "10.50.0.9" }));
    bench
}

fn admit(bench: &mut Bench, namespaces: &[&str]) {
    edit(bench, &vpc("red"), json!({ "spec": { "namespaces": namespaces } }));
}

fn forged(subnet: &str, address: &str) -> Value {
    json!({ "allocated": "true", "routed": "true", "logical_switch": subnet, "ip_address": address, "mac_address": "02:00:00:00:00:01" })
}

#[rstest]
#[case(json!({ "logical_switch": "inside" }))]
#[case(json!({ "logical_switch": "inside", "ip_address": "10.50.0.7" }))]
#[case(json!({ "ip_pool": "pool" }))]
#[case(json!({ "vip": "vip" }))]
#[case(forged("inside", "10.50.0.7"))]
fn a_pod_waits_until_its_namespace_is_listed_and_then_keeps_its_port(#[case] request: Value) {
    let mut bench = foreign_vpc();
    assert_eq!(start(&mut bench, "a", request), None);
    assert!(bench.warned(&pod("a"), &["web is not in spec.namespaces of Vpc red"]));
    restart(&mut bench, Isolation::default());
    assert_eq!(address(&bench, "a"), None);

    admit(&mut bench, &["red", "web"]);
    let given = address(&bench, "a").unwrap();
    assert!(given.starts_with("10.50.0.") && warnings(&bench) == "[]");
    admit(&mut bench, &["red"]);
    restart(&mut bench, Isolation::default());
    assert_eq!(address(&bench, "a"), Some(given));
    assert!(warnings(&bench).contains("keeps its port"));
}

#[test]
fn forged_annotations_take_no_vip_at_a_restart() {
    let mut bench = foreign_vpc();
    let mut request = forged("inside", "10.50.0.9");
    request["vip"] = "vip".into();
    start(&mut bench, "a", request);
    let before = bench.api.get(&cluster(Kind::Vip, "vip")).cloned();
    restart(&mut bench, Isolation::default());
    assert_eq!((address(&bench, "a"), bench.api.get(&cluster(Kind::Vip, "vip")).cloned()), (None, before));
}

#[test]
fn an_attachment_and_a_service_are_refused_too() {
    let mut bench = foreign_vpc();
    add(
        &mut bench,
        &ObjectRef::namespaced(Kind::Nad, "web", "net"),
        json!({ "config": r#"{"type":"kube-ovn"}"# }),
    );
    let annotations =
        json!({ "k8s.v1.cni.cncf.io/networks": "net", "net.web.ovn.kubernetes.io/logical_switch": "inside" });
    bench.add_pod_with("a", "n-1", annotations);
    let service = ObjectRef::namespaced(Kind::Service, "web", "s");
    add(&mut bench, &service, json!({ "clusterIPs": ["10.96.0.9"], "ports": [{ "port": 80 }] }));
    let entered = |bench: &Bench| {
        let vip =
            bench.row("Load_Balancer", "vpc-red-tcp-load").unwrap().map_get("vips", "10.96.0.9:80").is_some();
        [bench.row("Logical_Switch_Port", "a.web.net.web.ovn").is_some(), vip]
    };
    for key in ["vpc", "logical_router"] {
        annotate(&mut bench, &service, json!({ key: "red" }));
        assert_eq!(entered(&bench), [false; 2]);
    }
    assert!(bench.warned(&service, &["Vpc red", "not served"]));
    admit(&mut bench, &[]);
    assert_eq!(entered(&bench), [true; 2]);
}

#[test]
fn the_list_holds_in_a_cluster_that_had_the_mode_warn() {
    let (mut bench, default) = (foreign_vpc(), vpc("ovn-cluster"));
    bench.processes[0].paused = true;
    annotate(&mut bench, &default, json!({ "vpc_namespaces": "warn" }));
    edit(&mut bench, &default, json!({ "spec": { "access": { "vpcNamespaces": "warn" } } }));
    restart(&mut bench, Isolation::default());

    assert_eq!(start(&mut bench, "a", json!({ "logical_switch": "inside" })), None);
    assert!(bench.warned(&default, &["spec.access.vpcNamespaces", "always enforced"]));
    admit(&mut bench, &["red", "web"]);
    assert!(address(&bench, "a").is_some());
}

#[test]
fn no_pod_enters_the_join_subnet() {
    let mut bench = two_nodes();
    for (name, request) in
        [("joiner", json!({ "logical_switch": "join" })), ("forger", forged("join", "100.64.0.77"))]
    {
        assert_eq!(start(&mut bench, name, request), None);
        assert!(bench.warned(&pod(name), &["reserved for nodes"]));
    }
}

#[test]
fn a_restricted_pod_gets_only_granted_addresses() {
    let mut bench = two_nodes();
    restrict(&mut bench);
    let own = json!({ "cidrBlock": "10.60.0.0/24", "namespaces": ["web"], "excludeIps": ["10.60.0.200"] });
    add(&mut bench, &subnet("own"), own);
    add(&mut bench, &cluster(Kind::IpPool, "pool"), json!({ "subnet": "own", "ips": ["10.60.0.64/28"] }));
    add(&mut bench, &cluster(Kind::Vip, "free"), json!({ "subnet": "own" }));
    add(
        &mut bench,
        &cluster(Kind::Vip, "mine"),
        json!({ "subnet": "own", "namespace": "web", "v4ip": "10.60.0.9" }),
    );
    let refused = [
        (json!({ "ip_pool": "pool" }), "IPPool pool"),
        (json!({ "ip_address": "10.60.0.70" }), "address 10.60.0.70"),
        (json!({ "logical_switch": "ovn-default" }), "subnet ovn-default"),
        (json!({ "ip_pool": "10.60.0.200,10.60.0.201" }), "address 10.60.0.200"),
        (forged("own", "10.60.0.200"), "address 10.60.0.200"),
        (json!({ "vip": "free" }), "Vip free"),
    ];
    for (index, (request, what)) in refused.into_iter().enumerate() {
        assert_eq!(start(&mut bench, &format!("p{index}"), request), None, "{what}");
        assert!(bench.warned(&pod(&format!("p{index}")), &[what, "is not granted"]), "{what}");
    }
    assert_eq!(start(&mut bench, "static", json!({ "ip_address": "10.60.0.8" })).unwrap(), "10.60.0.8");
    assert_eq!(start(&mut bench, "carrier", json!({ "vip": "mine" })).unwrap(), "10.60.0.9");

    edit(&mut bench, &cluster(Kind::IpPool, "pool"), json!({ "spec": { "namespaces": ["web"] } }));
    assert_eq!(["p0", "p1"].map(|name| address(&bench, name).unwrap()), ["10.60.0.64", "10.60.0.70"]);
    assert_eq!(start(&mut bench, "beside", json!({ "ip_address": "10.60.0.7" })), None);
}

#[test]
fn a_restricted_pod_bypasses_nothing() {
    let mut bench = two_nodes();
    let group = cluster(Kind::SecurityGroup, "g");
    add(&mut bench, &group, json!({}));
    add(
        &mut bench,
        &cluster(Kind::Vip, "mine"),
        json!({ "subnet": "ovn-default", "namespace": "web", "v4ip": "10.16.0.9" }),
    );
    let request = json!({
        "mac_address": "02:00:00:00:00:01", "port_security": "false", "layer2_forward": "true", "north_gateway": "10.16.7.7",
        "aaps": "mine", "port_vips": "10.16.0.9,10.16.0.10,0.0.0.0/0,10.99.0.1", "security_groups": "g",
    });
    start(&mut bench, "a", request);
    let strings = |bench: &Bench, table, name, column| {
        bench.row(table, name).unwrap().get(column).unwrap().set_strings().collect::<Vec<_>>().join(" ")
    };
    let members = |bench: &Bench| strings(bench, "Address_Set", "ovn.sg.g.associated.v4", "addresses");
    assert_eq!(members(&bench), "10.16.0.10 10.16.0.2 10.16.0.9", "only single addresses of its subnet");
    assert!(all_rows(&bench).contains("10.16.7.7"));

    restrict_in_default_subnet(&mut bench);
    let port = |column| strings(&bench, "Logical_Switch_Port", "a.web", column);
    assert_eq!(
        ["addresses", "port_security"].map(port),
        ["02:00:00:00:00:01 10.16.0.2", "02:00:00:00:00:01 10.16.0.2 10.16.0.9"]
    );
    assert!(!all_rows(&bench).contains("10.16.7.7"));
    assert!(members(&bench).is_empty() && has_acl(&bench, "a.web", "2 drop outport && ip"));
    assert!(bench.warned(&pod("a"), &["layer2_forward", "north_gateway", "port_security", "port_vips"]));
    annotate(&mut bench, &group, json!({ "namespaces": "other, web" }));
    assert_eq!(members(&bench), "10.16.0.2 10.16.0.9");
}

#[test]
fn a_pod_can_only_lower_its_conntrack_limit() {
    let mut bench = two_nodes();
    restart(&mut bench, Isolation { conntrack_limit: 100, ..Isolation::default() });
    start(&mut bench, "a", json!({}));
    for (of_namespace, of_pod, limit) in [
        ("many", "500", Some("100")),
        ("900", "500", Some("500")),
        ("900", "0", Some("900")),
        ("0", "few", None),
    ] {
        annotate(&mut bench, &web(), json!({ "conntrack_limit": of_namespace }));
        annotate(&mut bench, &pod("a"), json!({ "conntrack_limit": of_pod }));
        assert_eq!(
            bench.row("Logical_Switch_Port", "a.web").unwrap().map_get("options", "ct-zone-limit"),
            limit
        );
    }
    assert!(bench.warned(&web(), &["many"]) && bench.warned(&pod("a"), &["few"]));
}

#[rstest]
#[case("lan", true)]
#[case("kube-system/lan", false)]
#[case(r#"[{"name": "lan", "Namespace": "kube-system"}]"#, false)]
#[case("kube-system/missing", false)]
#[case("a/b/c", false)]
fn another_plugins_network_must_be_in_the_restricted_namespace(#[case] networks: &str, #[case] starts: bool) {
    let mut bench = two_nodes();
    restrict_in_default_subnet(&mut bench);
    bench.add_pod_with("a", "n-1", json!({ crds::keys::NETWORKS: networks }));
    bench.settle();
    for namespace in ["web", "kube-system"] {
        let nad = ObjectRef::namespaced(Kind::Nad, namespace, "lan");
        add(&mut bench, &nad, json!({ "config": r#"{"type": "macvlan"}"# }));
    }
    assert_eq!(address(&bench, "a").is_some(), starts);
}
