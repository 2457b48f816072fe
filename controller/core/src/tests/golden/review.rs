//! The decisions of the admission webhook.

use rstest::rstest;
use serde_json::{Value, json};

use super::availability::racks;
use super::networks::{add, all_rows, subnet};
use super::{cluster, keys};
use crate::model::compiled::Kind;
use crate::model::watched::Object;
use crate::pipeline::{Missing, Review};
use crate::tests::sim::Bench;
use crate::tests::sim::api::decode;

/// Pod `a` has 10.50.0.2.
fn cluster_with_pod() -> Bench {
    let mut bench = racks();
    bench.add_pod("a", "n-2");
    bench.settle();
    bench
}

fn new(kind: Kind, annotations: Value, spec: Value) -> Object {
    let namespace = if kind == Kind::Pod { "web" } else { "" };
    let metadata = json!({
        "name": "new", "namespace": namespace, "uid": "new", "creationTimestamp": "9999-01-01T00:00:00Z", "annotations": keys(annotations),
    });
    decode(kind, &json!({ "metadata": metadata, "spec": spec }).to_string())
}

#[rstest]
#[case(Kind::Subnet, json!({}), json!({ "cidrBlock": "10.50.0.0/16" }), "overlaps")]
#[case(Kind::Subnet, json!({}), json!({ "cidrBlock": "10.60.0.0/24", "gateway": "10.61.0.1" }), "gateway")]
#[case(Kind::Subnet, json!({ "closed": "perhaps" }), json!({ "cidrBlock": "10.60.0.0/24" }), "closed")]
#[case(Kind::IpPool, json!({}), json!({ "subnet": "s", "ips": ["10.50.0.105"] }), "rack")]
#[case(Kind::Vpc, json!({}), json!({ "staticRoutes": [{ "cidr": "nonsense", "nextHopIP": "10.0.0.1" }] }), "nonsense")]
#[case(Kind::Vip, json!({}), json!({ "subnet": "s", "v4ip": "10.50.0.2" }), "10.50.0.2")]
#[case(Kind::Ip, json!({}), json!({ "subnet": "s", "namespace": "web", "podName": "b", "v4IpAddress": "10.9.9.9" }), "10.9.9.9")]
#[case(Kind::Subnet, json!({}), json!({ "cidrBlock": "10.60.0.0/24", "privat": true }), "did you mean private?")]
#[case(Kind::Vpc, json!({}), json!({ "namespaces": ["a, b"] }), "one name per entry")]
#[case(Kind::Vpc, json!({}), json!({ "policyRoutes": [{ "priority": 9, "match": "ip.dscp == 4", "action": "drop" }] }), "DSCP")]
#[case(Kind::BgpConf, json!({}), json!({ "access": { "vpcs": ["a, b"] } }), "one name per entry")]
#[case(Kind::Vip, json!({}), json!({ "subnet": "s", "attachSubnets": ["s"] }), "only to type switch_lb_vip")]
#[case(Kind::VpcNatGateway, json!({}), json!({ "bgpSpeaker": { "enabled": true, "extraArgs": ["-v"] } }), "extraArgs")]
#[case(Kind::VpcEgressGateway, json!({}), json!({ "evpnConf": "red" }), "no effect without bgpConf")]
#[case(Kind::Pod, json!({ "ip_address": "10.50.0.2" }), json!({}), "10.50.0.2")]
#[case(Kind::Pod, json!({ "ip_address": "10.50.0.999" }), json!({}), "10.50.0.999")]
#[case(Kind::Pod, json!({ "ip_pool": "10.50.0.7,10.9.9.9" }), json!({}), "10.9.9.9")]
fn a_new_problem_is_refused_and_an_old_one_is_not(
    #[case] kind: Kind,
    #[case] annotations: Value,
    #[case] spec: Value,
    #[case] words: &str,
) {
    let (mut bench, object) = (cluster_with_pod(), new(kind, annotations, spec));
    let (rows, review) = (all_rows(&bench), bench.core().review(None, Some(&object)));
    assert!(review.refusals.iter().any(|message| message.contains(words)), "{review:?}");
    assert_eq!(bench.core().review(Some(&object), Some(&object)), Review::default());
    bench.pass(10_000);
    bench.verify();
    assert_eq!(all_rows(&bench), rows);
}

#[rstest]
#[case(Kind::Subnet, json!({}), json!({ "cidrBlock": "10.60.0.0/24" }), 0)]
#[case(Kind::Subnet, json!({}), json!({ "cidrBlock": "10.50.0.0/24", "vpc": "later" }), 1)]
#[case(Kind::Vpc, json!({}), json!({}), 0)]
#[case(Kind::OvnEip, json!({}), json!({ "externalSubnet": "s", "v4Ip": "10.50.0.9" }), 1)]
#[case(Kind::SecurityGroup, json!({}), json!({ "allowSameGroupTraffic": true }), 0)]
#[case(Kind::SecurityGroup, json!({}), json!({ "ingressRules": [{
    "ipVersion": "ipv4", "protocol": "all", "priority": 1, "policy": "allow", "remoteType": "securityGroup", "remoteSecurityGroup": "new",
}] }), 0)]
#[case(Kind::Pod, json!({ "ip_address": "10.50.0.3" }), json!({}), 0)]
#[case(Kind::Pod, json!({ "logical_switch": "later" }), json!({}), 1)]
fn what_can_still_work_is_allowed(
    #[case] kind: Kind,
    #[case] annotations: Value,
    #[case] spec: Value,
    #[case] warnings: usize,
) {
    let review = cluster_with_pod().core().review(None, Some(&new(kind, annotations, spec)));
    assert_eq!((review.refusals.len(), review.warnings.len()), (0, warnings), "{review:?}");
}

#[test]
fn deleting_a_network_with_running_pods_gets_a_warning() {
    let mut bench = cluster_with_pod();
    let warnings = |bench: &Bench, object| {
        let stored = decode(Kind::Subnet, &bench.api.get(&object).unwrap().to_string());
        bench.core().review(Some(&stored), None).warnings
    };
    assert_eq!(warnings(&bench, subnet("s")), ["Subnet s is in use by Pod web/a; delete its users first"]);
    bench.api.delete(&cluster(Kind::Namespace, "web"), 30);
    bench.settle();
    assert_eq!(warnings(&bench, subnet("s")), [""; 0]);
}

#[test]
fn only_a_pod_that_needs_certain_nodes_gets_requirements() {
    let bench = cluster_with_pod();
    let placement = |annotations| {
        json!(bench.core().review(None, Some(&new(Kind::Pod, annotations, json!({})))).placement)
    };
    assert_eq!(placement(json!({})), json!([]));
    for annotations in [json!({ "ip_pool": "rack" }), json!({ "ip_address": "10.50.0.101" })] {
        assert_eq!(
            placement(annotations),
            json!([[[{ "key": "rack", "operator": "In", "values": ["1", "3"] }]]])
        );
    }
}

#[rstest]
#[case(Kind::OvnFip, json!({}), json!({ "ovnEip": "later", "vpc": "ovn-cluster", "v4Ip": "10.50.0.2" }))]
#[case(Kind::OvnEip, json!({}), json!({ "externalSubnet": "later" }))]
#[case(Kind::IptablesEip, json!({}), json!({ "natGwDp": "later" }))]
#[case(Kind::VpcNatGateway, json!({}), json!({ "vpc": "ovn-cluster", "subnet": "later", "lanIp": "10.50.0.9" }))]
#[case(Kind::Vip, json!({}), json!({ "subnet": "later" }))]
#[case(Kind::Ip, json!({}), json!({ "subnet": "later", "namespace": "web", "podName": "b" }))]
#[case(Kind::Pod, json!({ "ip_pool": "later" }), json!({}))]
#[case(Kind::Pod, json!({ "vip": "later" }), json!({}))]
fn in_any_order_a_missing_reference_is_a_warning(
    #[case] kind: Kind,
    #[case] annotations: Value,
    #[case] spec: Value,
) {
    let review = cluster_with_pod().core().review(None, Some(&new(kind, annotations, spec)));
    assert!(
        review.refusals.is_empty() && review.warnings.iter().any(|it| it.contains("later")),
        "{review:?}"
    );
}

#[rstest]
#[case(Kind::Pod, json!({ "ip_address": "it does not exist" }), json!({}))]
#[case(Kind::EvpnConf, json!({}), json!({ "vni": 7, "routeTargets": ["it does not exist"] }))]
fn the_text_of_an_invalid_value_does_not_excuse_it(
    #[case] kind: Kind,
    #[case] annotations: Value,
    #[case] spec: Value,
) {
    let review = cluster_with_pod().core().review(None, Some(&new(kind, annotations, spec)));
    assert_eq!(review.refusals.len(), 1, "{review:?}");
}

#[test]
fn a_subnet_that_waits_for_its_vpc_gets_only_a_warning() {
    let mut bench = cluster_with_pod();
    bench
        .api
        .create(&subnet("early"), json!({ "spec": { "cidrBlock": "10.60.0.0/24", "vpc": "later" } }))
        .unwrap();
    bench.settle();
    let spec = json!({ "vpc": "ovn-cluster", "subnet": "early", "lanIp": "10.60.0.9" });
    let gateway = new(Kind::VpcNatGateway, json!({}), spec);
    let review = bench.core().review(None, Some(&gateway));
    assert_eq!(review.refusals, [""; 0]);
    assert!(review.warnings[0].contains("Subnet early cannot be used"), "{review:?}");
}

#[rstest]
#[case(json!({ "sharedServices": ["kubernetes.default"] }), "NAMESPACE/NAME")]
#[case(json!({ "sharedServices": ["web/later", "kubernetes.default"] }), "NAMESPACE/NAME")]
#[case(json!({ "exportTo": { "namespaces": ["a, b"] } }), "not the name of a namespace")]
#[case(json!({ "exportTo": { "cidrs": ["10.0.0.0/33"] } }), "not a CIDR")]
#[case(json!({ "dns": { "addresses": ["ten"] } }), "not an IP address")]
fn a_malformed_service_link_is_refused(
    #[case] link: Value,
    #[case] words: &str,
    #[values(Kind::Vpc, Kind::TenantNetworkClass)] kind: Kind,
) {
    let object = new(kind, json!({}), json!({ "serviceLink": link }));
    let bench = cluster_with_pod();
    let review = bench.core().review(None, Some(&object));
    assert!(review.refusals.iter().any(|message| message.contains(words)), "{review:?}");
    assert_eq!(bench.core().review(Some(&object), Some(&object)), Review::default());
}

#[test]
fn a_vpc_may_share_a_service_that_comes_later_but_not_export_a_malformed_name() {
    let bench = cluster_with_pod();
    let review = |exported: &str| {
        let spec =
            json!({ "serviceLink": { "sharedServices": ["web/later"] }, "exportedServices": [exported] });
        bench.core().review(None, Some(&new(Kind::Vpc, json!({}), spec)))
    };
    assert_eq!(review("web/shop").refusals, [""; 0]);
    assert_eq!(review("shop").refusals, [r#"exportedServices: "shop" is not of the form NAMESPACE/NAME"#]);
}

/// The Subnet `early` waits for the Vpc `later`.
#[rstest]
#[case(Kind::Subnet, json!({}), json!({ "cidrBlock": "10.61.0.0/24", "vpc": "later" }), Kind::Vpc)]
#[case(Kind::IpPool, json!({}), json!({ "subnet": "later", "ips": ["10.61.0.9"] }), Kind::Subnet)]
#[case(Kind::IpPool, json!({}), json!({ "subnet": "early", "ips": ["10.60.0.9"] }), Kind::Vpc)]
#[case(Kind::Vip, json!({}), json!({ "subnet": "later" }), Kind::Subnet)]
#[case(Kind::OvnEip, json!({}), json!({ "externalSubnet": "later" }), Kind::Subnet)]
#[case(Kind::IptablesEip, json!({}), json!({ "natGwDp": "later", "externalSubnet": "s" }), Kind::VpcNatGateway)]
#[case(Kind::OvnFip, json!({}), json!({ "ovnEip": "later", "vpc": "ovn-cluster", "v4Ip": "10.50.0.2" }), Kind::OvnEip)]
#[case(Kind::VpcNatGateway, json!({}), json!({ "vpc": "ovn-cluster", "subnet": "early", "lanIp": "10.60.0.9" }), Kind::Vpc)]
#[case(Kind::SecurityGroup, json!({}), json!({ "ingressRules": [{
    "ipVersion": "ipv4", "protocol": "all", "priority": 1, "policy": "allow", "remoteType": "securityGroup", "remoteSecurityGroup": "later",
}] }), Kind::SecurityGroup)]
#[case(Kind::Pod, json!({ "logical_switch": "later" }), json!({}), Kind::Subnet)]
#[case(Kind::Pod, json!({ "logical_switch": "early" }), json!({}), Kind::Vpc)]
#[case(Kind::Pod, json!({ "ip_pool": "later" }), json!({}), Kind::IpPool)]
#[case(Kind::Pod, json!({ "vip": "later" }), json!({}), Kind::Vip)]
fn a_finding_names_the_missing_object(
    #[case] kind: Kind,
    #[case] annotations: Value,
    #[case] spec: Value,
    #[case] missing: Kind,
) {
    let mut bench = cluster_with_pod();
    add(&mut bench, &subnet("early"), json!({ "cidrBlock": "10.60.0.0/24", "vpc": "later" }));
    let review = bench.core().review(None, Some(&new(kind, annotations, spec)));

    let named: Vec<_> = review.warnings.iter().map(|message| review.missing.get(message)).collect();
    assert_eq!(named, [Some(&Missing::object(missing, "later"))], "{review:?}");
}

#[test]
fn a_missing_label_is_named_and_the_words_of_an_invalid_value_are_not() {
    let bench = cluster_with_pod();
    let metadata = json!({ "name": "main", "namespace": "web", "uid": "new" });
    let text = json!({ "metadata": metadata, "spec": { "cidr": "10.200.0.0/24" } }).to_string();
    let review = bench.core().review(None, Some(&decode(Kind::TenantNetwork, &text)));
    let missing = &review.missing[&review.warnings[0]];
    assert_eq!(missing.object, cluster(Kind::Namespace, "web"));
    assert_eq!(missing.label, Some((crds::keys::ISOLATION_LABEL, "restricted")));

    let pod = new(Kind::Pod, json!({ "ip_address": "a Subnet s does not exist" }), json!({}));
    let review = bench.core().review(None, Some(&pod));
    assert_eq!((review.refusals.len(), review.missing.len()), (1, 0), "{review:?}");
}
