//! NAT and egress gateways: their workloads, configuration and policies.

use crds::keys;

use super::*;
use crate::model::io::Input;
use crate::tests::golden::edit;

pub(super) fn config(bench: &Bench, workload: &str) -> Value {
    file(bench, workload, "config.json")
}

/// An entry of a gateway's ConfigMap; `null` if it has none.
pub(super) fn file(bench: &Bench, workload: &str, key: &str) -> Value {
    let map = bench
        .api
        .names(Kind::ConfigMap)
        .into_iter()
        .find(|map| map.name.starts_with(workload))
        .expect(workload);
    serde_json::from_str(bench.api.get(&map).unwrap()["data"][key].as_str().unwrap_or("null")).unwrap()
}

/// Starts a ready pod from a workload's template.
pub(super) fn start(bench: &mut Bench, workload: &ObjectRef, name: &str, node: &str) -> ObjectRef {
    bench.pass(1_000);
    let metadata = bench.api.get(workload).expect("the workload")["spec"]["template"]["metadata"].clone();
    let status = json!({ "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] });
    let pod = ObjectRef::namespaced(Kind::Pod, workload.namespace.clone(), name);
    bench
        .api
        .create(&pod, json!({ "metadata": metadata, "spec": { "nodeName": node }, "status": status }))
        .unwrap();
    bench.settle();
    pod
}

pub(super) fn set_ready(bench: &mut Bench, pod: &ObjectRef, ready: &str) {
    edit(bench, pod, json!({ "status": { "conditions": [{ "type": "Ready", "status": ready }] } }));
}

fn policies(bench: &Bench) -> Vec<String> {
    let mut all = columns(bench, "Logical_Router_Policy", &["priority", "match", "action", "nexthops"]);
    all.retain(|policy| policy.starts_with("291") || policy.starts_with("292"));
    all
}

pub(super) fn nat_gateway(bench: &mut Bench) -> ObjectRef {
    let spec =
        json!({ "vpc": "blue", "subnet": "inside", "lanIp": "10.50.0.254", "externalSubnets": ["wan"] });
    create(bench, Kind::VpcNatGateway, "gw", spec)
}

fn dnat(ip: &str, kind: &str) -> Value {
    json!({ "eip": "e", "protocol": "TCP", "externalPort": "80", "internalIp": ip, "internalPort": "8080", "type": kind })
}

#[test]
fn rules_reach_the_gateways_configuration() {
    let mut bench = tenant();
    let eip = create(
        &mut bench,
        Kind::IptablesEip,
        "e",
        json!({ "natGwDp": "gw", "externalSubnet": "wan", "qosPolicy": "q" }),
    );
    let first = create(&mut bench, Kind::IptablesDnatRule, "z", dnat("10.50.0.5", "share"));
    assert_problem(&bench, &first, "NotFound", "VpcNatGateway gw");
    let gateway = nat_gateway(&mut bench);
    assert_problem(&bench, &first, "Pending", "VpcNatGateway gw has no running pod");
    let pod = start(&mut bench, &system(Kind::StatefulSet, "vpc-nat-gw-gw"), "vpc-nat-gw-gw-0", "n-1");
    assert_problem(&bench, &eip, "NotFound", "QoSPolicy q");
    let limit = json!({ "name": "in", "direction": "ingress", "rateMax": "1.5" });
    let qos = create(
        &mut bench,
        Kind::QosPolicy,
        "q",
        json!({ "bindingType": "EIP", "bandwidthLimitRules": [limit] }),
    );
    let second = create(&mut bench, Kind::IptablesDnatRule, "a", dnat("10.50.0.6", "exclusive"));
    let fip =
        create(&mut bench, Kind::IptablesFipRule, "f", json!({ "eip": "e", "internalIp": "10.50.0.7" }));
    assert_problem(&bench, &second, "Conflict", "IptablesDnatRule z");
    assert_problem(&bench, &fip, "Conflict", "IptablesDnatRule z");
    let hash = bench.api.annotation(&pod, keys::GATEWAY_CONFIG).unwrap().to_owned();
    change(&mut bench, &second, json!({ "type": "share" }));
    assert_ne!(bench.api.annotation(&pod, keys::GATEWAY_CONFIG).unwrap(), hash);
    [&gateway, &eip, &qos, &first, &second].into_iter().for_each(|object| assert_ready(&bench, object));
    assert_eq!(bench.api.get(&eip).unwrap()["status"]["ip"], "172.18.0.2");
    let made = config(&bench, "vpc-nat-gw-gw");
    assert_eq!((&made["eips"], &made["fips"]), (&json!(["172.18.0.2/24"]), &json!([])));
    assert_eq!(
        made["dnats"],
        json!([{ "protocol": "tcp", "external": "172.18.0.2:80", "backends": ["10.50.0.5:8080", "10.50.0.6:8080"] }])
    );
    assert_eq!(
        (&made["limits"][0]["destination"], &made["limits"][0]["bitsPerSecond"]),
        (&json!("172.18.0.2/32"), &json!(1_500_000))
    );
    assert_quiet(&mut bench);

    edit(
        &mut bench,
        &system(Kind::ConfigMap, "vpc-nat-gw-gw-gateway"),
        json!({ "data": { "config.json": "{}" } }),
    );
    assert_eq!(config(&bench, "vpc-nat-gw-gw"), made, "a manual change is undone");

    for object in [&qos, &eip, &first, &second] {
        delete(&mut bench, object);
    }
    assert_problem(&bench, &qos, "InUse", "IptablesEIP e");
    assert_problem(&bench, &eip, "InUse", "IptablesFIPRule f");
    assert_eq!(
        config(&bench, "vpc-nat-gw-gw")["fips"],
        json!([{ "eip": "172.18.0.2", "internal": "10.50.0.7" }])
    );
    delete(&mut bench, &fip);
    assert_eq!((bench.api.get(&eip), bench.api.get(&qos)), (None, None));
}

/// A running gateway, after the controller has restarted with a new image.
fn upgraded(replicas: u32) -> (Bench, ObjectRef) {
    let mut bench = tenant();
    let gateway = nat_gateway(&mut bench);
    change(&mut bench, &gateway, json!({ "replicas": replicas, "internalSubnets": ["inside"] }));

    let workload = system(if replicas > 1 { Kind::Deployment } else { Kind::StatefulSet }, "vpc-nat-gw-gw");
    start(&mut bench, &workload, "vpc-nat-gw-gw-0", "n-1");
    assert!(!is_held(&bench, &workload));
    crate::tests::golden::restart_with(&mut bench, |config| config.image = "weir:next".into());
    (bench, workload)
}

fn is_held(bench: &Bench, workload: &ObjectRef) -> bool {
    let spec = &bench.api.get(workload).unwrap()["spec"];
    let holds_pods = spec["paused"] == true || spec["updateStrategy"]["rollingUpdate"]["partition"] == 1;
    assert_eq!(bench.api.annotation(workload, keys::AWAITS_UPGRADE).is_some(), holds_pods);
    holds_pods
}

#[rstest::rstest]
fn a_new_image_waits_for_the_gateways_turn(#[values(1, 2)] replicas: u32) {
    let (mut bench, workload) = upgraded(replicas);
    let template = &bench.api.get(&workload).unwrap()["spec"]["template"];
    assert_eq!(template["spec"]["containers"][0]["image"], "weir:next");
    assert!(is_held(&bench, &workload));

    edit(&mut bench, &workload, json!({ "metadata": { "annotations": { keys::AWAITS_UPGRADE: null } } }));
    assert!(!is_held(&bench, &workload));
}

#[test]
fn an_edited_or_unready_gateway_does_not_wait() {
    let (mut bench, workload) = upgraded(1);
    change(&mut bench, &cluster(Kind::VpcNatGateway, "gw"), json!({ "lanIp": "10.50.0.253" }));
    assert!(!is_held(&bench, &workload));

    let (mut bench, workload) = upgraded(1);
    set_ready(&mut bench, &system(Kind::Pod, "vpc-nat-gw-gw-0"), "False");
    assert!(!is_held(&bench, &workload));
}

#[test]
fn a_deleted_gateway_works_until_its_last_eip_is_gone() {
    let mut bench = tenant();
    let gateway = nat_gateway(&mut bench);
    start(&mut bench, &system(Kind::StatefulSet, "vpc-nat-gw-gw"), "vpc-nat-gw-gw-0", "n-1");
    let eip = create(&mut bench, Kind::IptablesEip, "e", json!({ "natGwDp": "gw", "externalSubnet": "wan" }));
    let before = config(&bench, "vpc-nat-gw-gw");
    delete(&mut bench, &gateway);
    restart(&mut bench, Families::V4);
    assert_problem(&bench, &gateway, "InUse", "IptablesEIP e");
    assert_ready(&bench, &eip);
    assert_eq!(config(&bench, "vpc-nat-gw-gw"), before);
    delete(&mut bench, &eip);
    assert_eq!(bench.api.get(&gateway), None);
}

#[test]
fn an_eip_of_another_subnet_has_its_own_prefix() {
    let mut bench = tenant();
    nat_gateway(&mut bench);
    add(&mut bench, &subnet("more"), json!({ "cidrBlock": "172.19.0.0/28", "provider": "more.kube-system" }));
    create(&mut bench, Kind::IptablesEip, "e", json!({ "natGwDp": "gw", "externalSubnet": "more" }));
    assert_eq!(config(&bench, "vpc-nat-gw-gw")["eips"], json!(["172.19.0.2/28"]));
    let inner =
        create(&mut bench, Kind::IptablesEip, "f", json!({ "natGwDp": "gw", "externalSubnet": "inside" }));
    assert_problem(&bench, &inner, "InvalidSpec", "overlay Subnet inside");
}

#[test]
fn kube_ovns_workload_is_replaced_and_an_invalid_edit_keeps_weirs() {
    let mut bench = tenant();
    let workload = system(Kind::StatefulSet, "vpc-nat-gw-gw");
    let old = json!({ "metadata": { "labels": { keys::VPC_NAT_GW_LABEL: "true" } }, "spec": { "serviceName": "old" } });
    bench.api.create(&workload, old).unwrap();
    let gateway = nat_gateway(&mut bench);
    let made = bench.api.get(&workload).unwrap().clone();
    assert_eq!((&made["spec"]["serviceName"], &made["spec"]["replicas"]), (&Value::Null, &json!(1)));
    change(&mut bench, &gateway, json!({ "lanIp": "10.51.0.1" }));
    assert_problem(&bench, &gateway, "InvalidSpec", "lanIp");
    assert_eq!(bench.api.get(&workload), Some(&made));
}

#[test]
fn one_replica_of_a_nat_gateway_is_active() {
    let mut bench = tenant();
    let gateway = nat_gateway(&mut bench);
    change(
        &mut bench,
        &gateway,
        json!({ "replicas": 2, "internalSubnets": ["inside"], "bfd": { "enabled": true } }),
    );
    assert_eq!(bench.api.names(Kind::StatefulSet), []);
    assert!(status(&bench, &gateway, "Degraded").starts_with("False"));
    let workload = system(Kind::Deployment, "vpc-nat-gw-gw");
    let first = start(&mut bench, &workload, "z", "n-1");
    start(&mut bench, &workload, "a", "n-2");
    for active in ["10.50.0.2", "10.50.0.3"] {
        assert_eq!(policies(&bench), [format!("29200 ip4.src == {{10.50.0.0/24}} reroute {active}")]);
        assert_eq!(config(&bench, "vpc-nat-gw-gw")["active"], active);
        set_ready(&mut bench, &first, "False");
    }
}

pub(super) fn egress(bench: &mut Bench, name: &str, policies: Value) -> ObjectRef {
    bench.pass(1_000);
    let selectors = json!([{ "podSelector": { "matchLabels": { "egress": "yes" } } }]);
    let spec = json!({ "vpc": "blue", "internalSubnet": "inside", "externalSubnet": "wan", "selectors": selectors, "policies": policies });
    let object = ObjectRef::namespaced(Kind::VpcEgressGateway, "web", name);
    add(bench, &object, spec);
    object
}

#[test]
fn egress_follows_the_live_replicas_and_fails_closed() {
    let mut bench = tenant();
    let gateway = egress(&mut bench, "out", json!([{ "ipBlocks": ["10.50.0.128/25"] }]));
    let hops = |bench: &Bench| {
        let all = policies(bench);
        let shares =
            all.iter().filter_map(|policy| policy.strip_prefix("29100 ip4.src == {10.50.0.128/25} "));
        shares.filter_map(|share| share.rsplit("} ").next()).collect::<Vec<_>>().join(", ")
    };
    assert_eq!(hops(&bench), "drop");
    assert_eq!(config(&bench, "out")["egress"], json!({ "noSnat": ["10.50.0.128/25"] }));
    let workload = ObjectRef::namespaced(Kind::Deployment, "web", "out");
    let [a, b] = [("a", "n-1"), ("b", "n-2")].map(|(name, node)| start(&mut bench, &workload, name, node));
    assert_ready(&bench, &gateway);
    assert_eq!(hops(&bench), "reroute 10.50.0.2, reroute 10.50.0.3");
    assert_quiet(&mut bench);

    let sent = bench.processes.last().unwrap().transactions.len();
    set_ready(&mut bench, &a, "False");
    assert_eq!(hops(&bench), "reroute 10.50.0.3");
    assert_eq!(
        bench.processes.last().unwrap().transactions.len(),
        sent + 1,
        "no source is ever without a policy"
    );
    bench.input(bench.processes.len() - 1, Input::Silent(std::sync::Arc::new(["n-2".into()].into())));
    bench.settle();
    assert_eq!(hops(&bench), "reroute 10.50.0.2", "a restarting container still forwards");
    bench.api.delete(&a, 30);
    bench.settle();
    assert_eq!(hops(&bench), "drop");
    assert!(bench.api.get(&b).is_some());
}

#[test]
fn the_oldest_egress_gateway_of_its_vpc_gets_a_source() {
    let mut bench = tenant();
    let first = egress(&mut bench, "z", json!([{ "ipBlocks": ["10.50.0.0/25"] }]));
    let second = egress(&mut bench, "a", json!([{ "subnets": ["inside"] }]));
    assert_problem(&bench, &second, "Conflict", "VpcEgressGateway web/z");
    add_pod(&mut bench, "inside", 5, json!({}));
    bench.add_pod("outside", "n-1");
    for name in ["inside", "outside"] {
        edit(
            &mut bench,
            &crate::tests::golden::pod(name),
            json!({ "metadata": { "labels": { "egress": "yes" } } }),
        );
    }
    let members = |bench: &Bench, gateway: &str| {
        let groups = bench.rows("Port_Group");
        bench.ports_of(
            groups
                .iter()
                .find(|row| row.map_get("external_ids", "vpc-egress-gateway") == Some(gateway))
                .unwrap(),
        )
    };
    assert_eq!((members(&bench, "web/z"), members(&bench, "web/a")), (vec!["inside.web".into()], vec![]));
    assert_eq!(
        policies(&bench)[..2],
        ["29100 ip4.src == {10.50.0.0/25} drop", "29100 ip4.src == {10.50.0.128/25} drop"]
    );
    delete(&mut bench, &first);
    assert_eq!(members(&bench, "web/a"), ["inside.web"]);
    assert_eq!(policies(&bench)[0], "29100 ip4.src == {10.50.0.0/24} drop");
    bench.verify();
}

#[test]
fn only_a_gateways_own_program_in_its_namespace_enters_a_closed_vpc() {
    let mut bench = tenant();
    bench.add_namespace("stranger");
    change(&mut bench, &vpc("blue"), json!({ "namespaces": ["blue"] }));
    let spec = json!({ "vpc": "blue", "internalSubnet": "inside", "externalSubnet": "wan" });
    add(&mut bench, &ObjectRef::namespaced(Kind::VpcEgressGateway, "web", "out"), spec);
    let workload = bench.api.get(&ObjectRef::namespaced(Kind::Deployment, "web", "out")).unwrap().clone();
    for (namespace, name, change, enters) in [
        ("web", "real", json!({}), true),
        ("stranger", "copy", json!({}), false),
        ("web", "shell", json!({ "command": ["sh"] }), false),
        ("web", "image", json!({ "image": "other" }), false),
        ("web", "probe", json!({ "readinessProbe": { "exec": { "command": ["sh"] } } }), false),
    ] {
        let mut pod = workload["spec"]["template"].clone();
        pod["spec"]["nodeName"] = "n-1".into();
        json_patch::merge(&mut pod["spec"]["containers"][0], &change);
        let object = ObjectRef::namespaced(Kind::Pod, namespace, name);
        bench.api.create(&object, pod).unwrap();
        bench.settle();
        assert_eq!(
            bench.row("Logical_Switch_Port", &format!("{name}.{namespace}")).is_some(),
            enters,
            "{name}"
        );
        assert_eq!(bench.warned(&object, &["Vpc blue"]), !enters, "{name}");
    }
}

#[test]
fn a_gateway_pod_is_marked_once_it_is_ready() {
    let mut bench = tenant();
    nat_gateway(&mut bench);
    let workload = bench.api.get(&system(Kind::StatefulSet, "vpc-nat-gw-gw")).unwrap();
    let metadata = &workload["spec"]["template"]["metadata"];
    let body =
        json!({ "metadata": metadata, "spec": { "nodeName": "n-1" }, "status": { "phase": "Running" } });
    let pod = system(Kind::Pod, "vpc-nat-gw-gw-0");
    bench.api.create(&pod, body).unwrap();
    for (ready, mark) in [("False", None), ("True", Some("true")), ("False", Some("true"))] {
        set_ready(&mut bench, &pod, ready);
        assert_eq!(bench.api.annotation(&pod, "ovn.kubernetes.io/vpc_nat_gw_init"), mark);
    }
    assert_quiet(&mut bench);
}

#[test]
fn gateways_eips_and_rules_can_be_selected_by_label() {
    let mut bench = tenant();
    let gateway = nat_gateway(&mut bench);
    let spec = json!({ "natGwDp": "gw", "externalSubnet": "wan", "qosPolicy": "q" });
    let eip = create(&mut bench, Kind::IptablesEip, "e", spec);
    let rule = create(&mut bench, Kind::IptablesDnatRule, "d", dnat("10.50.0.5", "share"));
    let value = |bench: &Bench, object: &ObjectRef, key: &str| {
        bench.api.get(object).unwrap()["metadata"]["labels"][format!("ovn.kubernetes.io/{key}")].clone()
    };
    assert_eq!(["vpc", "subnet", "qos"].map(|key| value(&bench, &gateway, key)), ["blue", "inside", ""]);
    assert_eq!(value(&bench, &eip, "qos"), "q");
    let of_rule = ["vpc-nat-gw-name", "eip_v4_ip", "vpc_dnat_eport"];
    assert_eq!(of_rule.map(|key| value(&bench, &rule, key)), ["gw", "172.18.0.2", "80"]);
    assert_eq!(bench.api.annotation(&rule, "ovn.kubernetes.io/vpc_eip"), Some("e"));
    assert_quiet(&mut bench);

    change(&mut bench, &rule, json!({ "eip": "missing", "externalPort": "80:90" }));
    assert_eq!(of_rule.map(|key| value(&bench, &rule, key)), [""; 3]);
}
