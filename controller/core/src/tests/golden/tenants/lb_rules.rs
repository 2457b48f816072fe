//! SwitchLBRules, RouterLBRules and VpcDns.

use super::*;

fn spec() -> Value {
    json!({ "vip": "10.60.0.1", "namespace": "web", "selector": ["app: a"], "ports": [{ "port": 80, "targetPort": 8080 }] })
}

fn service(name: &str) -> ObjectRef {
    ObjectRef::namespaced(Kind::Service, "web", name)
}

fn balancers(bench: &Bench) -> Vec<String> {
    let mut all = columns(bench, "Load_Balancer", &["name", "vips", "ip_port_mappings"]);
    all.retain(|line| line.contains("lr-"));
    all
}

#[test]
fn a_vip_attaches_the_rules_of_its_address_and_vpc_to_further_subnets() {
    let mut bench = tenant();
    let annotations =
        json!({ "metadata": { "annotations": { "ovn.kubernetes.io/logical_router": "blue" } } });
    for (name, vip) in [("r", "10.50.0.99"), ("other", "10.50.0.98")] {
        let rule = create(&mut bench, Kind::SwitchLbRule, name, spec());
        crate::tests::golden::edit(&mut bench, &rule, annotations.clone());
        change(&mut bench, &rule, json!({ "vip": vip }));
    }
    let attached = |bench: &Bench| {
        let switches = bench.rows("Logical_Switch");
        let switch = switches.iter().find(|row| row.str("name") == Some("ovn-default")).unwrap();
        let held =
            |row: &ovsdb::Row| switch.get("load_balancer").unwrap().set_uuids().any(|it| it == row.uuid);
        let balancers = bench.rows("Load_Balancer");
        let names = balancers.iter().filter(|row| held(row)).filter_map(|row| row.str("name"));
        Vec::from_iter(names.filter(|name| name.starts_with("slr-")).map(str::to_owned))
    };
    let vip = |subnet| json!({ "type": "switch_lb_vip", "subnet": subnet, "v4ip": "10.50.0.99", "attachSubnets": ["ovn-default"] });
    create(&mut bench, Kind::Vpc, "red", json!({}));
    create(&mut bench, Kind::Subnet, "twin", json!({ "vpc": "red", "cidrBlock": "10.50.0.0/24" }));
    create(&mut bench, Kind::Vip, "of-red", vip("twin"));
    assert_eq!(attached(&bench), [""; 0]);
    let of_blue = create(&mut bench, Kind::Vip, "of-blue", vip("inside"));
    assert_eq!(attached(&bench), ["slr-r_tcp"]);
    assert_quiet(&mut bench);
    delete(&mut bench, &of_blue);
    assert_eq!(attached(&bench), [""; 0]);
}

#[test]
fn ready_pods_are_backends_with_health_checks() {
    let mut bench = tenant();
    add_pod(&mut bench, "a", 5, json!({}));
    add_pod(&mut bench, "b", 6, json!({}));
    let before = all_rows(&bench);
    let rule = create(&mut bench, Kind::SwitchLbRule, "r", spec());
    assert_eq!(bench.api.get(&service("slr-r")).unwrap()["spec"]["selector"], json!({ "app": "a" }));
    let endpoint = |name, ip, ready| json!({ "addresses": [ip], "conditions": { "ready": ready }, "targetRef": { "kind": "Pod", "name": name } });
    let slice = json!({
        "metadata": { "labels": { "kubernetes.io/service-name": "slr-r" } },
        "endpoints": [endpoint("a", "10.50.0.5", true), endpoint("b", "10.50.0.6", false)],
    });
    bench.api.create(&ObjectRef::namespaced(Kind::EndpointSlice, "web", "s"), slice).unwrap();
    bench.settle();
    assert_ready(&bench, &rule);
    assert_eq!(balancers(&bench), ["slr-r_tcp 10.60.0.1:80=10.50.0.5:8080 10.50.0.5=a.web:10.50.0.2"]);
    assert_eq!(columns(&bench, "Load_Balancer_Health_Check", &["vip"]), ["10.60.0.1:80"]);
    assert_quiet(&mut bench);

    // OVN would leave out a backend that has no port to probe.
    change(&mut bench, &rule, json!({ "endpoints": ["10.50.0.6", "10.50.0.77"] }));
    assert_eq!(balancers(&bench), ["slr-r_tcp 10.60.0.1:80=10.50.0.6:8080,10.50.0.77:8080"]);
    change(&mut bench, &rule, json!({ "endpoints": ["10.50.0.6"] }));
    assert_eq!(balancers(&bench), ["slr-r_tcp 10.60.0.1:80=10.50.0.6:8080 10.50.0.6=b.web:10.50.0.2"]);
    crate::tests::golden::edit(
        &mut bench,
        &rule,
        json!({ "metadata": { "annotations": { "ovn.kubernetes.io/service_health_check": "false" } } }),
    );
    assert_eq!((bench.api.names(Kind::Vip), bench.rows("Load_Balancer_Health_Check").len()), (vec![], 0));
    delete(&mut bench, &rule);
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn a_vip_and_a_service_name_have_one_owner() {
    let mut bench = tenant();
    let first = create(&mut bench, Kind::SwitchLbRule, "z", spec());
    let second = create(&mut bench, Kind::SwitchLbRule, "r", spec());
    assert_problem(&bench, &second, "Conflict", "SwitchLBRule z");
    add(&mut bench, &service("slr-r"), json!({ "clusterIP": "None" }));
    delete(&mut bench, &first);
    assert_problem(&bench, &second, "Conflict", "Service web/slr-r");
    assert_eq!(bench.api.get(&service("slr-r")).unwrap()["spec"], json!({ "clusterIP": "None" }));
    delete(&mut bench, &service("slr-r"));
    assert_ready(&bench, &second);
}

#[test]
fn a_router_rule_and_a_dnat_rule_do_not_share_a_port() {
    let mut bench = tenant();
    create(&mut bench, Kind::OvnEip, "e", json!({ "externalSubnet": "wan", "v4Ip": "172.18.0.20" }));
    let dnat = json!({ "ovnEip": "e", "vpc": "blue", "v4Ip": "10.50.0.5", "externalPort": "80", "internalPort": "80" });
    let dnat = create(&mut bench, Kind::OvnDnatRule, "d", dnat);
    let spec = json!({ "ovnEip": "e", "vpc": "blue", "namespace": "web", "endpoints": ["10.50.0.9"], "ports": [{ "port": 80 }] });
    let rule = create(&mut bench, Kind::RouterLbRule, "r", spec);
    assert_problem(&bench, &rule, "Conflict", "OvnDnatRule d");
    delete(&mut bench, &dnat);
    assert_ready(&bench, &rule);
    assert_eq!(balancers(&bench), ["rlr-r_tcp 172.18.0.20:80=10.50.0.9:80"]);
    assert_eq!(bench.row("Logical_Router", "blue").unwrap().set("load_balancer").unwrap().len(), 1);
    assert_eq!(bench.api.annotation(&service("rlr-r"), crds::keys::VPC), Some("blue"));
}

#[test]
fn the_router_tracks_all_packets_of_a_udp_backend() {
    let mut bench = tenant();
    create(&mut bench, Kind::OvnEip, "e", json!({ "externalSubnet": "wan", "v4Ip": "172.18.0.20" }));
    let nat = |bench: &Bench| columns(bench, "NAT", &["type", "external_ip", "logical_ip", "match"]);

    let spec = json!({ "ovnEip": "e", "vpc": "blue", "v4Ip": "10.50.0.5", "externalPort": "53", "internalPort": "53" });
    let rule = create(&mut bench, Kind::OvnDnatRule, "d", spec);
    assert_eq!(nat(&bench), [""; 0]);

    change(&mut bench, &rule, json!({ "protocol": "udp" }));
    assert_eq!(nat(&bench), ["dnat 172.18.0.20 10.50.0.5 0"]);
    assert_quiet(&mut bench);

    delete(&mut bench, &rule);
    assert_eq!(nat(&bench), [""; 0]);
}

#[test]
fn a_vpc_has_one_dns() {
    let mut bench = tenant();
    let first = create(&mut bench, Kind::VpcDns, "z", json!({ "vpc": "blue", "subnet": "inside" }));
    assert_problem(&bench, &first, "NotFound", "ConfigMap kube-system/vpc-dns-config");
    let settings = json!({
        "coredns-vip": "10.96.0.10", "coredns-image": "coredns", "nad-provider": "wan.kube-system.ovn", "k8s-service-host": "192.0.2.1",
    });
    for (name, data) in [("vpc-dns-config", settings), ("vpc-dns-corefile", json!({}))] {
        bench.api.create(&system(Kind::ConfigMap, name), json!({ "data": data })).unwrap();
    }
    let second = create(&mut bench, Kind::VpcDns, "a", json!({ "vpc": "blue", "subnet": "inside" }));
    assert_problem(&bench, &second, "Conflict", "VpcDns z");
    assert_eq!(bench.api.names(Kind::Deployment), [system(Kind::Deployment, "vpc-dns-z")]);
    assert_quiet(&mut bench);
    delete(&mut bench, &first);
    assert_eq!(bench.api.names(Kind::Deployment), [system(Kind::Deployment, "vpc-dns-a")]);
    assert_eq!(
        balancers(&bench),
        ["slr-vpc-dns-a_tcp 10.96.0.10:53=,10.96.0.10:9153=", "slr-vpc-dns-a_udp 10.96.0.10:53="]
    );
}

#[rstest::rstest]
#[case("kubernetes cluster.local in-addr.arpa {\n  pods insecure\n}", true)]
#[case("kubernetes cluster.local # namespaces web", true)]
#[case("kubernetes cluster.local {\n  import /etc/vpc-dns/namespaces\n}", false)]
#[case("kubernetes cluster.local {\n  namespaces web shop\n}", false)]
fn dns_shows_only_the_namespaces_of_its_vpc(#[case] directive: &str, #[case] is_rewritten: bool) {
    let mut bench = tenant();
    add_pod(&mut bench, "a", 7, json!({}));
    let settings = json!({
        "coredns-vip": "10.96.0.10", "coredns-image": "coredns", "nad-provider": "wan.kube-system.ovn", "k8s-service-host": "192.0.2.1",
    });
    let corefile = json!({ "Corefile": format!(".:53 {{\n{directive}\n}}\n") });
    for (name, data) in [("vpc-dns-config", settings), ("vpc-dns-corefile", corefile)] {
        bench.api.create(&system(Kind::ConfigMap, name), json!({ "data": data })).unwrap();
    }
    create(&mut bench, Kind::VpcDns, "a", json!({ "vpc": "blue", "subnet": "inside" }));

    let template = &bench.api.get(&system(Kind::Deployment, "vpc-dns-a")).unwrap()["spec"]["template"];
    assert_eq!(template["metadata"]["annotations"][crds::keys::DNS_NAMESPACES], "namespaces web\n");
    let mounted = template["spec"]["volumes"][0]["configMap"]["name"].as_str().unwrap();
    assert_eq!(mounted != "vpc-dns-corefile", is_rewritten);
    let text = bench.api.get(&system(Kind::ConfigMap, mounted)).unwrap()["data"]["Corefile"].to_string();
    assert!(!is_rewritten || text.contains(r"{\n        import /etc/vpc-dns/namespaces\n"), "{text}");
    assert_quiet(&mut bench);
}

#[test]
fn dns_uses_the_default_subnet_unless_one_has_its_provider() {
    let mut bench = tenant();
    add(&mut bench, &system(Kind::Nad, "dns"), json!({ "config": r#"{"type": "kube-ovn"}"# }));
    let settings = json!({
        "coredns-vip": "10.96.0.10", "coredns-image": "coredns", "nad-provider": "dns.kube-system.ovn", "k8s-service-host": "192.0.2.1",
        "coredns-template": "coredns.yaml",
    });
    for (name, data) in [("vpc-dns-config", settings), ("vpc-dns-corefile", json!({}))] {
        bench.api.create(&system(Kind::ConfigMap, name), json!({ "data": data })).unwrap();
    }
    let dns = create(&mut bench, Kind::VpcDns, "a", json!({ "vpc": "blue", "subnet": "inside" }));
    assert!(bench.warned(&dns, &["no effect: coredns-template"]));
    let pod = gateways::start(&mut bench, &system(Kind::Deployment, "vpc-dns-a"), "dns", "n-1");
    let annotation = |key| bench.api.annotation(&pod, &crds::keys::pod_key("dns.kube-system.ovn", key));
    assert_eq!((annotation("logical_switch"), annotation("routed")), (Some("ovn-default"), Some("true")));
}

#[test]
fn a_rule_accepts_kubectls_selector_and_any_case() {
    let mut bench = tenant();
    let spec = json!({
        "vip": "10.60.0.1", "namespace": "web", "selector": ["app=web"], "sessionAffinity": "clientip", "ports": [{ "port": 80 }],
    });
    let rule = create(&mut bench, Kind::SwitchLbRule, "a", spec);
    assert_ready(&bench, &rule);
    let service = bench.api.get(&ObjectRef::namespaced(Kind::Service, "web", "slr-a")).unwrap();
    assert_eq!(service["spec"]["selector"], json!({ "app": "web" }));
    for selector in ["app!=web", "app=web,tier=a", "app"] {
        change(&mut bench, &rule, json!({ "selector": [selector] }));
        assert_problem(&bench, &rule, "InvalidSpec", "selector");
    }
}

fn listing(ip: &str) -> Value {
    let mut spec = spec();
    spec["endpoints"] = json!([ip]);
    spec
}

fn subsets(ip: &str) -> Value {
    json!([{ "addresses": [{ "ip": ip }], "ports": [{ "name": "tcp-80", "protocol": "TCP", "port": 8080 }] }])
}

#[test]
fn listed_backends_are_published_once_endpoints_can_be_listed() {
    let mut bench = tenant();
    let endpoints = ObjectRef::namespaced(Kind::Endpoints, "web", "slr-r");
    let rule = create(&mut bench, Kind::SwitchLbRule, "r", listing("10.50.0.5"));
    assert_ready(&bench, &rule);
    assert_eq!(bench.api.get(&endpoints), None);
    bench.api.log.insert(Kind::Endpoints, Vec::new());
    bench.settle();
    assert_eq!(bench.api.get(&endpoints).unwrap()["subsets"], subsets("10.50.0.5"));
    assert_quiet(&mut bench);

    let mirrored = json!({
        "metadata": { "labels": { "kubernetes.io/service-name": "slr-r" } },
        "endpoints": [{ "addresses": ["10.50.0.5"] }],
    });
    bench.api.create(&ObjectRef::namespaced(Kind::EndpointSlice, "web", "s"), mirrored).unwrap();
    change(&mut bench, &rule, json!({ "endpoints": null }));
    assert_eq!(bench.api.get(&endpoints), None);
    assert_eq!(balancers(&bench), ["slr-r_tcp 10.60.0.1:80="]);

    // Kubernetes writes the object for a selector.
    bench.api.create(&endpoints, json!({ "subsets": subsets("10.50.0.6") })).unwrap();
    bench.settle();
    assert_eq!(bench.api.get(&endpoints).unwrap()["subsets"], subsets("10.50.0.6"));
    change(&mut bench, &rule, listing("10.50.0.7"));
    assert_eq!(bench.api.get(&endpoints).unwrap()["subsets"], subsets("10.50.0.7"));
    delete(&mut bench, &rule);
    assert_eq!(bench.api.get(&endpoints), None);
}

#[test]
fn endpoints_are_adopted_only_with_their_service() {
    let mut bench = tenant();
    let kube_ovn = json!({ crds::keys::SWITCH_LB_VIP: "10.60.0.1" });
    for (annotations, ip) in [(json!({}), "10.50.0.5"), (kube_ovn, "10.50.0.6")] {
        let endpoints = ObjectRef::namespaced(Kind::Endpoints, "web", "slr-r");
        let body = json!({ "metadata": { "annotations": annotations }, "spec": { "clusterIP": "None" } });
        bench.api.create(&service("slr-r"), body).unwrap();
        bench.api.create(&endpoints, json!({ "subsets": subsets("10.50.0.5") })).unwrap();
        bench.settle();
        let rule = create(&mut bench, Kind::SwitchLbRule, "r", listing("10.50.0.6"));
        assert_eq!(bench.api.get(&endpoints).unwrap()["subsets"], subsets(ip));
        for object in [rule, service("slr-r"), endpoints] {
            delete(&mut bench, &object);
        }
    }
}
