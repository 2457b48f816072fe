//! Settings as spec fields and as annotations, and mistakes in either.

use rstest::rstest;

use super::super::{annotate, assert_warning, edit, keys, pod};
use super::bgp::{peered, routing};
use super::load_balancers::{expose, with_pool};
use super::*;

/// Builds a cluster, patches one object, and describes the result.
type Scenario = fn(Value) -> String;

fn pods_of(object: &ObjectRef, patch: Value) -> String {
    let mut bench = tenant();
    create(&mut bench, Kind::IpPool, "rack", json!({ "subnet": "inside", "ips": ["10.50.0.100"] }));
    edit(&mut bench, object, patch);
    add_pod(&mut bench, "a", 100, json!({}));
    all_rows(&bench)
}

fn pod_subnet(patch: Value) -> String {
    pods_of(&subnet("inside"), patch)
}

fn pod_pool(patch: Value) -> String {
    pods_of(&cluster(Kind::IpPool, "rack"), patch)
}

fn service_pool(patch: Value) -> String {
    let mut bench = with_pool();
    edit(&mut bench, &cluster(Kind::IpPool, "pool"), patch);
    expose(&mut bench, "a", json!({}));
    let vips = bench.api.names(Kind::Vip);
    let annotations = vips.iter().map(|vip| &bench.api.get(vip).unwrap()["metadata"]["annotations"]);
    format!("{}{:?}", all_rows(&bench), Vec::from_iter(annotations))
}

fn bgp_conf(patch: Value) -> String {
    let (mut bench, conf, _) = peered();
    edit(&mut bench, &conf, patch);
    format!("{}{}", all_rows(&bench), routing(&bench, "blue"))
}

fn evpn_conf(patch: Value) -> String {
    let (mut bench, _, gateway) = peered();
    let conf = create(&mut bench, Kind::EvpnConf, "vpn", json!({ "vni": 7 }));
    change(&mut bench, &gateway, json!({ "evpnConf": "vpn" }));
    edit(&mut bench, &conf, patch);
    format!("{}{}", all_rows(&bench), routing(&bench, "blue"))
}

fn nat_gateway(patch: Value) -> String {
    let mut bench = tenant();
    let speaker = json!({ "enabled": true, "asn": 65000, "remoteAsn": 65001, "neighbors": ["172.18.0.1"] });
    let spec = json!({ "vpc": "blue", "subnet": "inside", "lanIp": "10.50.0.254", "externalSubnets": ["wan"],
        "bgpSpeaker": speaker });
    let gateway = create(&mut bench, Kind::VpcNatGateway, "gw", spec);
    edit(&mut bench, &gateway, patch);
    bench.api.get(&system(Kind::ConfigMap, "vpc-nat-gw-gw-gateway")).unwrap()["data"].to_string()
}

fn security_group(patch: Value) -> String {
    let mut bench = tenant();
    change(&mut bench, &vpc("blue"), json!({ "namespaces": ["web"] }));
    let labels = restricted_labels();
    edit(&mut bench, &cluster(Kind::Namespace, "web"), json!({ "metadata": { "labels": labels } }));
    let group = create(&mut bench, Kind::SecurityGroup, "g", json!({ "allowSameGroupTraffic": true }));
    add_pod(&mut bench, "a", 100, keys(json!({ "security_groups": "g" })));
    edit(&mut bench, &group, patch);
    all_rows(&bench)
}

fn rack() -> Value {
    json!({ "matchLabels": { "rack": "9" } })
}

#[rstest]
#[case(pod_subnet, "closed", "true", "allocation.closed", json!(true))]
#[case(pod_subnet, "node_selector", "rack=9", "allocation.nodeSelector", rack())]
#[case(pod_pool, "closed", "true", "allocation.closed", json!(true))]
#[case(pod_pool, "node_selector", "rack=9,", "allocation.nodeSelector", rack())]
#[case(service_pool, "load_balancer", "layer2,bgp,", "loadBalancer.modes", json!(["L2", " BGP"]))]
#[case(service_pool, "load_balancer_auto", "false", "loadBalancer.autoAssign", json!(false))]
#[case(service_pool, "load_balancer_interface", "eth7", "loadBalancer.interface", json!("eth7"))]
#[case(service_pool, "namespaces", "", "loadBalancer.namespaces", json!([]))]
#[case(bgp_conf, "bgp_import", "10.0.0.0/8\n::/0\n", "routeFilters.import", json!(["10.0.0.0/8", "::/0"]))]
#[case(bgp_conf, "bgp_export", "typo", "routeFilters.export", json!(["typo"]))]
#[case(bgp_conf, "vpc", "red", "access.vpcs", json!(["red"]))]
#[case(bgp_conf, "node_selector", "", "access.nodeSelector", json!({}))]
#[case(evpn_conf, "vpc", "red", "access.vpcs", json!(["red"]))]
#[case(nat_gateway, "bgp_import", "10.0.0.0/8", "routeFilters.import", json!(["10.0.0.0/8"]))]
#[case(security_group, "namespaces", "web", "access.namespaces", json!(["web"]))]
fn both_forms_have_the_same_effect(
    #[case] scenario: Scenario,
    #[case] key: &str,
    #[case] text: &str,
    #[case] path: &str,
    #[case] value: Value,
) {
    let (block, field) = path.split_once('.').unwrap();
    let by_field = scenario(json!({ "spec": { block: { field: value } } }));
    assert_eq!(by_field, scenario(json!({ "metadata": { "annotations": keys(json!({ key: text })) } })));
    assert_ne!(by_field, scenario(json!({})));
}

#[test]
fn a_field_overrides_its_annotation_with_a_warning() {
    let (mut bench, conf, _) = peered();
    annotate(&mut bench, &conf, json!({ "bgp_import": "0.0.0.0/0" }));
    change(&mut bench, &conf, json!({ "routeFilters": { "import": ["10.0.0.0/8"] } }));
    assert_eq!(routing(&bench, "blue")["import"], json!(["10.0.0.0/8"]));
    assert_warning(&bench, &conf, "bgp_import has no effect, because spec.routeFilters.import");
    assert_quiet(&mut bench);
}

#[test]
fn stored_typos_get_a_warning_and_leave_the_object_in_force() {
    let (mut bench, conf, _) = peered();
    let before = routing(&bench, "blue");
    change(&mut bench, &conf, json!({ "pasword": "x" }));
    assert_warning(&bench, &conf, "did you mean password?");
    annotate(&mut bench, &conf, json!({ "bgp-import": "10.0.0.0/8" }));
    assert_warning(&bench, &conf, "did you mean ovn.kubernetes.io/bgp_import?");
    add_pod(&mut bench, "a", 100, json!({}));
    annotate(&mut bench, &pod("a"), json!({ "security-groups": "g" }));
    assert_warning(&bench, &pod("a"), "did you mean ovn.kubernetes.io/security_groups?");
    change(&mut bench, &subnet("inside"), json!({ "loadBalancer": true }));
    assert_warning(&bench, &subnet("inside"), "spec.loadBalancer is not an object");
    assert_quiet(&mut bench);
    assert_eq!(routing(&bench, "blue"), before);
}

#[test]
fn a_misspelt_filter_of_a_nat_gateway_lets_nothing_pass() {
    let annotations = keys(json!({ "bgp_import": "0.0.0.0/0" }));
    let spec = json!({ "routeFilter": { "import": ["10.0.0.0/8"] } });
    let misspelt = nat_gateway(json!({ "metadata": { "annotations": annotations }, "spec": spec }));
    assert_eq!(misspelt, nat_gateway(json!({ "spec": { "routeFilters": { "import": [], "export": [] } } })));
}

#[test]
fn a_password_from_a_secret_is_mounted_and_not_copied() {
    let (mut bench, conf, _) = peered();
    change(&mut bench, &conf, json!({ "password": "hunter2", "passwordSecretRef": { "name": "peer" } }));
    assert_eq!(routing(&bench, "blue")["peering"]["password"], "");
    let workload = ObjectRef::namespaced(Kind::Deployment, "web", "blue");
    let template = |bench: &Bench| bench.api.get(&workload).unwrap()["spec"]["template"].clone();
    let mounted = template(&bench);
    assert_eq!(mounted["spec"]["volumes"][0]["projected"]["sources"][1]["secret"]["name"], "peer");
    delete(&mut bench, &conf);
    assert_eq!(template(&bench), mounted, "the pods are not replaced");

    let config = nat_gateway(json!({ "spec": { "bgpPasswordSecretRef": { "name": "uplink" } } }));
    assert!(config.contains("uplink"), "{config}");
}

#[test]
fn several_names_in_one_entry_get_a_warning_and_grant_nothing() {
    let (mut bench, conf, _) = peered();
    change(&mut bench, &conf, json!({ "access": { "vpcs": ["blue, red"] } }));
    assert!(bench.warned(&conf, &["spec.access.vpcs", "one name per entry"]));

    let mut bench = with_pool();
    let pool = cluster(Kind::IpPool, "pool");
    change(&mut bench, &pool, json!({ "loadBalancer": { "namespaces": ["web, other"] } }));
    assert!(bench.warned(&pool, &["spec.loadBalancer.namespaces", "one name per entry"]));
    assert_eq!(expose(&mut bench, "a", json!({})), None);
}

#[test]
fn load_balancer_settings_without_modes_get_a_warning() {
    let mut bench = with_pool();
    let pool = cluster(Kind::IpPool, "pool");
    change(&mut bench, &pool, json!({ "loadBalancer": { "autoAssign": true } }));
    assert!(!bench.warned(&pool, &["without modes"]));

    annotate(&mut bench, &pool, json!({ "load_balancer": null }));
    assert!(bench.warned(&pool, &["without modes"]));
}

#[test]
fn bfd_timers_without_bfd_get_a_warning() {
    let (mut bench, _, egress) = peered();
    let nat = gateways::nat_gateway(&mut bench);

    for gateway in [egress, nat] {
        change(&mut bench, &gateway, json!({ "bfd": { "minRX": 1000, "minTX": 1000, "multiplier": 3 } }));
        assert!(!bench.warned(&gateway, &["timers in spec.bfd"]));

        change(&mut bench, &gateway, json!({ "bfd": { "minRX": 100 } }));
        assert!(bench.warned(&gateway, &["timers in spec.bfd"]));
    }
}

#[test]
fn a_cidr_in_exclude_ips_becomes_a_range() {
    let mut bench = tenant();
    change(&mut bench, &subnet("inside"), json!({ "excludeIps": ["10.50.0.0/28", "10.50.0.16/32"] }));
    let stored = bench.api.get(&subnet("inside")).unwrap()["spec"]["excludeIps"].clone();
    assert_eq!(stored, json!(["10.50.0.0..10.50.0.15", "10.50.0.16"]));

    bench.add_pod_with("a", "n-1", keys(json!({ "logical_switch": "inside" })));
    bench.settle();
    assert_eq!(bench.api.annotation(&pod("a"), crds::keys::IP_ADDRESS), Some("10.50.0.17"));
    assert_quiet(&mut bench);
}
