//! Service links and bandwidth limits of TenantNetworks.

use super::super::backups::Saved;
use super::*;

pub(super) fn service(bench: &mut Bench, namespace: &str, name: &str, ip: &str, ports: u16) -> ObjectRef {
    let object = ObjectRef::namespaced(Kind::Service, namespace, name);
    let ports = Vec::from_iter((1..=ports).map(|port| json!({ "name": format!("p{port}"), "port": port })));
    add(bench, &object, json!({ "clusterIPs": [ip], "ports": ports }));
    object
}

/// The network `a/main`, whose class shares `web/api`, and which exports `a/shop`.
pub(super) fn linked() -> (Bench, ObjectRef) {
    let mut bench = with_class();
    bench.api.log.insert(Kind::Endpoints, Vec::new());
    restart(&mut bench, Families::V4);
    service(&mut bench, "web", "api", "10.96.0.1", 1);
    let link = json!({ "sharedServices": ["web/api"], "exportTo": { "namespaces": ["web"] } });
    change(&mut bench, &class(), json!({ "serviceLink": link }));
    let main = network(&mut bench, "a/main", json!({ "cidr": CIDR, "exportedServices": ["shop"] }));
    service(&mut bench, "a", "shop", "10.96.0.2", 1);
    bench.pass(10_000);
    assert_linked(&bench, &main, "True ReconcileSuccess");
    (bench, main)
}

#[track_caller]
pub(super) fn assert_linked(bench: &Bench, object: &ObjectRef, words: &str) {
    let text = status(bench, object, "ServicesLinked");
    assert!(text.contains(words), "{object}: {text}");
}

fn link_node(bench: &Bench) -> String {
    bench.api.annotation(&bench.api.names(Kind::Vip)[0], crds::keys::SERVICE_LINK_NODE).unwrap().into()
}

#[test]
fn a_link_survives_a_restart_and_its_removal_leaves_nothing() {
    let (mut bench, main) = linked();
    assert_quiet(&mut bench);
    bench.processes.last_mut().unwrap().paused = true;
    bench.api.edit(&class(), json!({ "spec": { "serviceLink": null } }));
    restart(&mut bench, Families::V4);
    bench.pass(60_000);
    assert_linked(&bench, &main, "False NotAllowed exportedServices needs");
    let rows = format!("{:?}", all_rows(&bench));
    assert!(
        ["weir_link", "weir_inner", "weir_shared", "169.254.77"].iter().all(|it| !rows.contains(it)),
        "{rows}"
    );
    assert_eq!(bench.api.names(Kind::Vip), []);
    assert!(bench.api.get(&ObjectRef::namespaced(Kind::Service, "a", "shop-exported")).is_none());
}

#[test]
fn a_restored_vip_is_deleted_unless_its_vpc_can_return() {
    let (mut bench, main) = linked();
    let mut saved = Saved::of(&bench, &bench.api.names(Kind::Vip)[0]);
    delete(&mut bench, &main);
    bench.pass(60_000);
    assert_eq!(bench.api.names(Kind::Vip), []);

    assert_eq!(saved.review(&bench).refusals, [""; 0]);
    saved.restore(&mut bench);
    bench.pass(60_000);
    assert_eq!(bench.api.names(Kind::Vip), []);

    saved.object = cluster(Kind::Vip, "weir-link-red");
    saved.restore(&mut bench);
    assert_eq!(bench.api.names(Kind::Vip), [saved.object]);
    assert_quiet(&mut bench);
}

#[rstest]
#[case("Ready", ["False", "True"])]
#[case("NetworkUnavailable", ["True", "False"])]
fn a_link_leaves_a_failed_node_and_stays_away(#[case] condition: &str, #[case] states: [&str; 2]) {
    let (mut bench, _) = linked();
    let first = link_node(&bench);
    for state in states {
        let mut conditions = vec![json!({ "type": condition, "status": state })];
        conditions.extend((condition != "Ready").then(|| json!({ "type": "Ready", "status": "True" })));
        bench.api.edit(&cluster(Kind::Node, &first), json!({ "status": { "conditions": conditions } }));
        bench.pass(10_000);
        assert_ne!(link_node(&bench), first);
        assert_quiet(&mut bench);
    }
}

#[rstest]
#[case(json!({ "sharedServices": ["web/none"] }), "NotFound Service web/none does not exist")]
#[case(json!({ "sharedServices": ["a/shop"] }), "NotAllowed Service a/shop cannot be shared")]
#[case(json!({ "sharedServices": ["web/api {\n}"] }), "not of the form NAMESPACE/NAME")]
#[case(json!({ "exportTo": { "cidrs": ["1 || 1"] } }), "is not a CIDR")]
#[case(json!({ "exportTo": { "namespaces": [] } }), "names no clients")]
#[case(json!({ "nodeSelector": { "matchLabels": { "no": "node" } } }), "matches serviceLink.nodeSelector")]
fn a_bad_setting_is_a_condition(#[case] settings: Value, #[case] words: &str) {
    let (mut bench, main) = linked();
    let node = link_node(&bench);
    let routers = columns(&bench, "Logical_Router", &["name", "options"]);

    change(&mut bench, &class(), json!({ "serviceLink": settings }));
    bench.pass(10_000);

    assert_linked(&bench, &main, words);
    assert_eq!(link_node(&bench), node);
    assert_eq!(columns(&bench, "Logical_Router", &["name", "options"]), routers);
    assert_quiet(&mut bench);
}

#[test]
fn a_malformed_dns_address_leaves_the_server_reachable() {
    let (mut bench, main) = linked();
    let dns = |address| json!({ "serviceLink": { "dns": { "addresses": [address], "image": "coredns" } } });
    change(&mut bench, &class(), dns("10.96.0.53"));
    change(&mut bench, &main, json!({ "dns": true }));
    bench.pass(10_000);
    let rows = all_rows(&bench);
    assert!(rows.contains("10.96.0.53:53"));

    change(&mut bench, &class(), dns("10.96.0.530"));
    bench.pass(10_000);

    assert_linked(&bench, &main, "is not an IP address");
    assert_eq!(all_rows(&bench), rows);
    assert_quiet(&mut bench);
}

#[test]
fn the_dns_server_follows_the_labelled_coredns() {
    let (mut bench, main) = linked();
    change(&mut bench, &main, json!({ "dns": true }));
    bench.pass(10_000);
    assert_linked(&bench, &main, "no Service in kube-system has the label");

    let labelled = |spec| json!({ "metadata": { "labels": { "k8s-app": "kube-dns" } }, "spec": spec });
    let objects = [
        (Kind::Service, "kube-dns-upstream", json!({ "clusterIPs": ["10.96.0.99"] })),
        (Kind::Service, "rke2-coredns-rke2-coredns", json!({ "clusterIPs": ["10.96.0.53"] })),
        (
            Kind::Deployment,
            "rke2-coredns-rke2-coredns",
            json!({ "template": { "spec": { "containers": [{ "image": "hardened-coredns" }] } } }),
        ),
    ];
    for (kind, name, spec) in objects {
        bench.api.create(&ObjectRef::namespaced(kind, "kube-system", name), labelled(spec)).unwrap();
        bench.pass(10_000);
    }

    let rows = all_rows(&bench);
    assert!(rows.contains("10.96.0.53:53") && !rows.contains("10.96.0.99:53"), "{rows}");
    let settings = json!({ "coredns-vip": "10.96.0.53", "nad-provider": "wan.kube-system.ovn", "k8s-service-host": "192.0.2.1" });
    for (name, data) in [("vpc-dns-config", settings), ("vpc-dns-corefile", json!({}))] {
        bench.api.create(&system(Kind::ConfigMap, name), json!({ "data": data })).unwrap();
    }
    create(&mut bench, Kind::VpcDns, "blue", json!({ "vpc": "blue", "subnet": "inside" }));
    let server = bench.api.get(&system(Kind::Deployment, "vpc-dns-blue")).unwrap();
    assert_eq!(server["spec"]["template"]["spec"]["containers"][0]["image"], "hardened-coredns");
    assert_quiet(&mut bench);
}

pub(super) fn endpoint(bench: &Bench, pod: &ObjectRef) -> Value {
    let target = json!({ "kind": "Pod", "namespace": pod.namespace, "name": pod.name });
    json!({ "addresses": [ip_of(bench, pod)], "targetRef": target })
}

/// Sets the endpoints of `a/shop`.
pub(super) fn set_endpoints(bench: &mut Bench, endpoints: &[Value], ports: u16) {
    let slice = ObjectRef::namespaced(Kind::EndpointSlice, "a", "shop");
    let ports: Value = (1..=ports).map(|port| json!({ "name": format!("p{port}"), "port": port })).collect();
    let metadata = json!({ "labels": { "kubernetes.io/service-name": "shop" } });
    let body = json!({ "metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints });

    if bench.api.get(&slice).is_some() {
        bench.api.edit(&slice, body);
    } else {
        bench.api.create(&slice, body).unwrap();
    }
    bench.pass(60_000);
}

/// Whether one of the link's own rows in a table has the address.
fn link_has(bench: &Bench, table: &str, column: &str, ip: &str) -> bool {
    let rows = columns(bench, table, &["name", column]);
    let mut own = rows.iter().filter(|row| row.contains("weir_link"));
    own.any(|row| row.split(|c: char| !c.is_ascii_digit() && c != '.').any(|word| word == ip))
}

fn is_balanced(bench: &Bench, pod: &ObjectRef) -> bool {
    link_has(bench, "Load_Balancer", "vips", &ip_of(bench, pod).unwrap())
}

#[test]
fn a_former_endpoint_keeps_its_connections_while_its_pod_and_the_export_exist() {
    let (mut bench, main) = linked();
    change(&mut bench, &class(), json!({ "quota": { "addresses": 20 } }));
    let pods = ["red", "blue", "green", "never"].map(|name| start(&mut bench, "a", name));
    let ips = pods.each_ref().map(|pod| ip_of(&bench, pod).unwrap());
    let admitted = |bench: &Bench| ips.each_ref().map(|ip| link_has(bench, "Address_Set", "addresses", ip));

    for pod in &pods[..3] {
        let endpoints = [endpoint(&bench, pod)];
        set_endpoints(&mut bench, &endpoints, 1);
    }
    assert_eq!(pods.each_ref().map(|pod| is_balanced(&bench, pod)), [false, false, true, false]);
    assert_eq!(admitted(&bench), [true, true, true, false]);
    assert_quiet(&mut bench);

    delete(&mut bench, &pods[0]);
    assert_eq!(admitted(&bench), [false, true, true, false]);

    change(&mut bench, &main, json!({ "exportedServices": [] }));
    assert_eq!(admitted(&bench), [false; 4]);
}

#[test]
fn the_port_of_a_removed_export_is_closed_while_another_export_has_the_pod() {
    let (mut bench, main) = linked();
    let pod = start(&mut bench, "a", "both");
    let endpoints = [endpoint(&bench, &pod)];
    set_endpoints(&mut bench, &endpoints, 1);

    service(&mut bench, "a", "admin", "10.96.0.3", 1);
    let metadata = json!({ "labels": { "kubernetes.io/service-name": "admin" } });
    let ports = json!([{ "name": "p1", "port": 9000 }]);
    let slice =
        json!({ "metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints });
    bench.api.create(&ObjectRef::namespaced(Kind::EndpointSlice, "a", "admin"), slice).unwrap();

    let steps: [(&[&str], bool); 3] =
        [(&["shop", "admin"], false), (&["shop"], true), (&["shop", "admin"], false)];
    for (exported, is_closed) in steps {
        change(&mut bench, &main, json!({ "exportedServices": exported }));
        bench.pass(60_000);

        let policies = columns(&bench, "Logical_Router_Policy", &["action", "match"]);
        let closing = policies.iter().find(|row| row.starts_with("drop") && row.contains("9000"));
        assert_eq!(closing.is_some(), is_closed, "{exported:?}: {policies:#?}");
        assert_quiet(&mut bench);
    }
}

#[test]
fn an_export_skips_only_the_endpoints_that_it_cannot_serve() {
    let (mut bench, main) = linked();
    change(&mut bench, &class(), json!({ "quota": { "addresses": 20 } }));
    let pods: Vec<_> = (0..11).map(|index| start(&mut bench, "a", &format!("p{index}"))).collect();
    let endpoints: Vec<_> = pods.iter().map(|pod| endpoint(&bench, pod)).collect();

    set_endpoints(&mut bench, &[endpoints[1].clone(), json!({ "addresses": ["10.200.0.99"] })], 1);
    assert_linked(&bench, &main, "10.200.0.99 is not a pod in this network");
    assert!(is_balanced(&bench, &pods[1]));
    assert!(!link_has(&bench, "Load_Balancer", "vips", "10.200.0.99"));

    set_endpoints(&mut bench, &endpoints[1..], 100);
    assert_linked(&bench, &main, "True");
    set_endpoints(&mut bench, &endpoints, 100);
    assert_linked(&bench, &main, "QuotaExceeded");
    assert!(pods[1..].iter().all(|pod| is_balanced(&bench, pod)));
    assert!(!is_balanced(&bench, &pods[0]));
    assert_quiet(&mut bench);
}

#[test]
fn a_guest_exports_within_what_the_owner_leaves_and_only_while_it_is_a_guest() {
    let (mut bench, main) = linked();
    change(&mut bench, &main, json!({ "sharedWith": ["b"] }));
    let guest =
        network(&mut bench, "b/main", json!({ "join": "a/main", "exportedServices": ["large", "small"] }));
    service(&mut bench, "b", "large", "10.96.0.3", 128);
    service(&mut bench, "b", "small", "10.96.0.4", 1);
    bench.pass(10_000);
    assert_linked(&bench, &guest, "QuotaExceeded Service b/large");
    assert_linked(&bench, &main, "True");
    let is_exported =
        |bench: &Bench| columns(bench, "Load_Balancer", &["vips"]).concat().contains("10.96.0.4:1=100.65.");
    assert!(is_exported(&bench));
    change(&mut bench, &main, json!({ "sharedWith": [] }));
    assert!(!is_exported(&bench));
}

/// The rate of a QoS row, in kbit/s.
fn qos_rate(bench: &Bench, direction: &str, priority: i64) -> Option<i64> {
    let rows = bench.rows("QoS");
    let row = rows
        .iter()
        .find(|row| row.str("direction") == Some(direction) && row.i64("priority") == Some(priority));
    row.unwrap().get("bandwidth")?.as_map()?.get(&ovsdb::Atom::from("rate"))?.as_i64()
}

#[test]
fn limits_follow_the_class_and_the_eip() {
    let mut bench = with_class();
    network(&mut bench, "a/main", json!({ "cidr": CIDR, "external": true }));
    let eip = cluster(Kind::OvnEip, "blue-wan");
    change(&mut bench, &class(), json!({ "externalBandwidth": { "ingress": 20, "egress": 10 } }));
    change(&mut bench, &eip, json!({ "bandwidth": { "egress": 5 } }));
    assert_eq!(
        columns(&bench, "QoS", &["direction", "priority"]),
        [
            "from-lport 2000",
            "from-lport 2001",
            "to-lport 1000",
            "to-lport 1001",
            "to-lport 2000",
            "to-lport 2001"
        ]
    );
    assert_eq!(qos_rate(&bench, "from-lport", 2000), Some(10_000), "the class's egress");
    assert_eq!(qos_rate(&bench, "to-lport", 2000), Some(20_000), "the class's ingress");
    assert_eq!(qos_rate(&bench, "to-lport", 1000), Some(5000), "the EIP's egress");
    assert_eq!(
        qos_rate(&bench, "to-lport", 1001),
        None,
        "ICMP is exempt while a node may have an old Open vSwitch"
    );

    let report = |bench: &mut Bench, version: &str| {
        for node in bench.api.names(Kind::Node) {
            bench
                .api
                .edit(&node, json!({ "metadata": { "annotations": { crds::keys::OVS_VERSION: version } } }));
        }
        bench.settle();
        columns(bench, "QoS", &["direction", "priority"])
    };
    assert_eq!(report(&mut bench, "3.5.0").len(), 6);
    assert_eq!(report(&mut bench, "4.0.0"), ["from-lport 2000", "to-lport 1000", "to-lport 2000"]);
    assert_quiet(&mut bench);
    change(&mut bench, &class(), json!({ "externalBandwidth": null }));
    change(&mut bench, &eip, json!({ "bandwidth": null }));
    assert!(bench.rows("QoS").is_empty());
}
