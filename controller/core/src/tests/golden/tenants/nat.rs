//! NAT on the router: rules, pod annotations and the external gateway's ConfigMap.

use ovsdb::{Operation, Value as Column};

use super::*;
use crate::tests::golden::{edit, pod};

fn nat(bench: &Bench) -> Vec<String> {
    columns(bench, "NAT", &["type", "external_ip", "logical_ip", "logical_port"])
}

fn with_eip() -> Bench {
    let mut bench = tenant();
    create(&mut bench, Kind::OvnEip, "e", json!({ "externalSubnet": "wan", "v4Ip": "172.18.0.20" }));
    bench
}

#[test]
fn a_floating_ip_moves_between_pods_with_exactly_one_row() {
    let mut bench = with_eip();
    let fip = create(
        &mut bench,
        Kind::OvnFip,
        "f",
        json!({ "ovnEip": "e", "ipName": "a.web", "type": "distributed" }),
    );
    assert_problem(&bench, &fip, "NotFound", "IP a.web");
    add_pod(&mut bench, "a", 5, json!({}));
    add_pod(&mut bench, "b", 6, json!({}));
    for (name, host) in [("b", 6), ("a", 5)].into_iter().cycle().take(100) {
        change(&mut bench, &fip, json!({ "ipName": format!("{name}.web") }));
        assert_eq!(nat(&bench), [format!("dnat_and_snat 172.18.0.20 10.50.0.{host} {name}.web")]);
    }
    assert_ready(&bench, &fip);
    assert_quiet(&mut bench);

    // The rule's deletion does not depend on its row.
    bench.processes.iter_mut().for_each(|process| process.paused = true);
    bench.transact(&[Operation::update("Logical_Router")
        .by("name", "blue")
        .column("nat", Column::empty_set())
        .build()]);
    bench.api.delete(&fip, 0);
    restart(&mut bench, Families::V4);
    assert_eq!((nat(&bench), bench.api.get(&fip)), (vec![], None));
}

#[test]
fn an_eip_has_one_floating_ip_and_one_vpc() {
    let mut bench = with_eip();
    let spec = |vpc: &str| json!({ "ovnEip": "e", "vpc": vpc, "v4Ip": "10.50.0.5" });
    let first = create(&mut bench, Kind::OvnFip, "z", spec("blue"));
    let second = create(&mut bench, Kind::OvnFip, "a", spec("blue"));
    assert_problem(&bench, &second, "Conflict", "OvnFip z");
    add(&mut bench, &vpc("red"), json!({}));
    change(&mut bench, &second, spec("red"));
    assert_problem(&bench, &second, "Conflict", "OvnFip z already uses OvnEip e in Vpc blue");
    delete(&mut bench, &first);
    assert_problem(&bench, &second, "ExternalNetworkNotReady", "Vpc red is not connected to Subnet wan");
    change(&mut bench, &vpc("red"), json!({ "extraExternalSubnets": ["wan"] }));
    assert_ready(&bench, &second);
    assert_eq!(bench.row("Logical_Router", "red").unwrap().set("nat").unwrap().len(), 1);
}

#[test]
fn chosen_addresses_appear_in_specs_and_labels() {
    let mut bench = tenant();
    let ovn = create(&mut bench, Kind::OvnEip, "e", json!({ "externalSubnet": "wan" }));
    let iptables = create(&mut bench, Kind::IptablesEip, "e", json!({ "externalSubnet": "wan" }));
    let rule = create(&mut bench, Kind::OvnSnatRule, "s", json!({ "ovnEip": "e", "vpcSubnet": "inside" }));
    assert_eq!(
        bench.api.get(&rule).unwrap()["metadata"]["labels"][crds::keys::EIP_V4_IP_LABEL],
        "172.18.0.2"
    );
    for (eip, field, chosen) in [(&ovn, "v4Ip", "172.18.0.2"), (&iptables, "v4ip", "172.18.0.3")] {
        assert_eq!(bench.api.get(eip).unwrap()["spec"], json!({ "externalSubnet": "wan", field: chosen }));
        for (written, kept) in [("172.18.0.99", "172.18.0.99"), ("", chosen)] {
            change(&mut bench, eip, json!({ field: written }));
            assert_eq!(bench.api.get(eip).unwrap()["spec"][field], kept);
        }
    }
    assert_quiet(&mut bench);
}

#[test]
fn a_rule_names_what_its_vpc_lacks() {
    let mut bench = with_eip();
    for node in ["n-1", "n-2"] {
        let unlabelled = json!({ "metadata": { "labels": { crds::keys::EXTERNAL_GW_LABEL: null } } });
        bench.api.edit(&ObjectRef::cluster(Kind::Node, node), unlabelled);
    }
    add(&mut bench, &vpc("red"), json!({}));
    change(&mut bench, &vpc("red"), json!({ "extraExternalSubnets": ["wan"] }));
    let fip =
        create(&mut bench, Kind::OvnFip, "f", json!({ "ovnEip": "e", "vpc": "red", "v4Ip": "10.50.0.5" }));
    assert_problem(
        &bench,
        &fip,
        "ExternalNetworkNotReady",
        "Vpc red is not connected to Subnet wan: no node has label",
    );
}

#[test]
fn the_last_gateway_node_can_leave_before_another_ones_row_is_deleted() {
    let mut bench = with_eip();
    for node in ["n-1", "n-2"] {
        let unlabelled = json!({ "metadata": { "labels": { crds::keys::EXTERNAL_GW_LABEL: null } } });
        bench.api.edit(&ObjectRef::cluster(Kind::Node, node), unlabelled);
        bench.watch(0, Kind::Node);
        assert_eq!(bench.core().verify().first, Vec::<String>::new(), "without {node}");
    }

    bench.settle();
    assert_quiet(&mut bench);
}

#[test]
fn kube_ovns_rows_are_adopted_and_others_stay() {
    let mut bench = with_eip();
    for (number, logical) in [(1, "10.50.0.0/24"), (2, "10.70.0.0/24")] {
        let uuid = ovsdb::Uuid::from_u128(number);
        let columns = [("type", "snat"), ("external_ip", "172.18.0.20"), ("logical_ip", logical)];
        bench.transact(&[
            Operation::insert("NAT")
                .uuid(uuid)
                .columns(columns.map(|(name, text)| (name, Column::string(text))))
                .build(),
            Operation::mutate("Logical_Router")
                .by("name", "blue")
                .insert_set("nat", Column::uuids([uuid]))
                .build(),
        ]);
    }
    bench.settle();
    let finalizers = json!({ "finalizers": [crds::keys::FINALIZER] });
    let rule = cluster(Kind::OvnSnatRule, "s");
    bench
        .api
        .create(&rule, json!({ "metadata": finalizers, "spec": { "ovnEip": "e", "vpcSubnet": "inside" } }))
        .unwrap();
    bench.settle();
    assert_eq!(nat(&bench).len(), 2);
    delete(&mut bench, &rule);
    assert_eq!((nat(&bench), bench.api.get(&rule)), (vec!["snat 172.18.0.20 10.70.0.0/24".into()], None));
}

#[test]
fn pod_annotations_use_the_network_of_the_config_map() {
    let mut bench = empty();
    let add_pod = |bench: &mut Bench, name: &str, key: &str, ip: &str| {
        bench.pass(1_000);
        bench.add_pod_with(name, "n-1", json!({ format!("ovn.kubernetes.io/{key}"): ip }));
        bench.settle();
    };
    add_pod(&mut bench, "z", "eip", "172.18.0.50");
    assert!(bench.warned(&pod("z"), &["Vpc ovn-cluster is not connected to Subnet external"]));
    let settings = system(Kind::ConfigMap, "ovn-external-gw-config");
    let data = json!({
        "enable-external-gw": "true", "external-gw-nodes": "n-2", "external-gw-addr": "172.18.0.1/24", "nic-ip": "172.18.0.9/24",
        "external-gw-switch": "other",
    });
    bench.api.create(&settings, json!({ "data": data })).unwrap();
    for (name, key, ip) in [
        ("a", "eip", "172.18.0.50"),
        ("b", "snat", "172.18.0.9"),
        ("c", "eip", "172.18.0.9"),
        ("d", "eip", "10.0.0.1"),
    ] {
        add_pod(&mut bench, name, key, ip);
    }
    assert!(bench.warned(&settings, &["--external-gateway-switch=other"]));
    assert_eq!(columns(&bench, "Gateway_Chassis", &["chassis_name"]), ["chassis-n-2"]);
    assert_eq!(nat(&bench), ["dnat_and_snat 172.18.0.50 10.16.0.2", "snat 172.18.0.9 10.16.0.4"]);
    let policies = columns(&bench, "Logical_Router_Policy", &["priority", "match", "nexthops"]);
    assert!(policies.contains(&"29250 ip4.src == 10.16.0.2 172.18.0.1".into()), "{policies:?}");
    for (name, words) in
        [("a", "the EIP of Pod web/z"), ("c", "OvnEip ovn-cluster-external"), ("d", "Subnet external")]
    {
        assert!(bench.warned(&pod(name), &[words]), "{name}");
    }
    assert_quiet(&mut bench);

    bench.api.remove(&pod("z"));
    bench.settle();
    assert_eq!(nat(&bench)[0], "dnat_and_snat 172.18.0.50 10.16.0.3");
    edit(&mut bench, &settings, json!({ "data": { "enable-external-gw": "false" } }));
    assert_eq!(
        (nat(&bench), bench.api.names(Kind::OvnEip), bench.rows("Gateway_Chassis").len()),
        (vec![], vec![], 0)
    );
}

#[test]
fn an_external_subnet_leaves_floating_ips_to_the_router() {
    let mut bench = tenant();
    change(&mut bench, &vpc("ovn-cluster"), json!({ "extraExternalSubnets": ["wan"] }));
    create(&mut bench, Kind::OvnEip, "e", json!({ "externalSubnet": "wan" }));
    let spec = json!({ "ovnEip": "e", "vpc": "ovn-cluster", "v4Ip": "10.16.0.9" });
    let rule = create(&mut bench, Kind::OvnFip, "f", spec);
    assert_ready(&bench, &rule);
    let count = |switch| {
        bench.row("Logical_Switch", switch).unwrap().get("load_balancer").unwrap().set_uuids().count()
    };
    assert_eq!(count("ovn-default"), count("wan") + 1);
}

#[test]
fn a_pod_annotation_takes_no_address_of_a_node_or_of_another_port() {
    let mut bench = tenant();
    super::super::restart_with(&mut bench, |config| config.external_gateway_switch = "wan".into());
    change(&mut bench, &vpc("ovn-cluster"), json!({ "enableExternal": true }));
    bench.add_node("n-3", "172.18.0.33");
    let vip = create(&mut bench, Kind::Vip, "held", json!({ "subnet": "wan", "v4ip": "172.18.0.34" }));
    for (name, ip, words) in [("a", "172.18.0.33", "node n-3"), ("b", "172.18.0.34", "in use by held")] {
        bench.add_pod_with(name, "n-1", json!({ "ovn.kubernetes.io/eip": ip }));
        bench.settle();
        assert!(nat(&bench).is_empty() && bench.warned(&pod(name), &[words]), "{name}");
    }
    delete(&mut bench, &vip);
    assert_eq!(nat(&bench), ["dnat_and_snat 172.18.0.34 10.16.0.3"]);
}

#[test]
fn the_config_map_takes_back_only_its_own_labels() {
    let mut bench = two_nodes();
    bench.add_namespace("kube-system");
    label(&mut bench, &["n-1"]);
    bench.settle();
    let nodes = ["n-1", "n-2"].map(|name| cluster(Kind::Node, name));
    let labels = |bench: &Bench| {
        nodes.each_ref().map(|node| {
            bench.api.get(node).unwrap()["metadata"]["labels"][crds::keys::EXTERNAL_GW_LABEL].clone()
        })
    };
    let settings = system(Kind::ConfigMap, "ovn-external-gw-config");
    let data = json!({ "enable-external-gw": "true", "external-gw-nodes": "n-1,n-2" });
    bench.api.create(&settings, json!({ "data": data })).unwrap();
    bench.settle();
    assert_eq!(labels(&bench), ["true", "true"]);
    assert_quiet(&mut bench);
    delete(&mut bench, &settings);
    assert_eq!(labels(&bench), ["true", "false"]);
    assert_eq!(bench.api.annotation(&nodes[1], crds::keys::EXTERNAL_GW_CONFIG), None);
}
