//! Underlay subnets through the whole pipeline.

use serde_json::{Value, json};

use super::networks::{add, all_rows, status, subnet, two_nodes, vpc};
use super::{cluster, edit, pod, restart_with};
use crate::compile::tests::fake::Families;
use crate::model::compiled::Kind;
use crate::model::config::DefaultUnderlay;
use crate::tests::sim::Bench;

/// Subnet `lan` on VLAN 7, with pod `a`.
fn underlay(mut spec: Value) -> Bench {
    let mut bench = two_nodes();
    add(&mut bench, &cluster(Kind::ProviderNetwork, "provider"), json!({}));
    add(&mut bench, &cluster(Kind::Vlan, "v"), json!({ "id": 7 }));
    spec["vlan"] = "v".into();
    add(&mut bench, &subnet("lan"), spec);
    bench.add_pod_with("a", "n-1", json!({ "ovn.kubernetes.io/logical_switch": "lan" }));
    bench.settle();
    bench
}

fn u2o() -> Bench {
    underlay(json!({ "cidrBlock": "172.18.0.0/24", "u2oInterconnection": true }))
}

fn annotation<'a>(bench: &'a Bench, name: &str, key: &str) -> &'a str {
    bench.api.annotation(&pod(name), &format!("ovn.kubernetes.io/{key}")).unwrap_or_default()
}

fn router_address(bench: &Bench, port: &str) -> Option<String> {
    Some(bench.row("Logical_Router_Port", port)?.get("networks")?.set_strings().collect())
}

fn assert_restart_is_silent(bench: &mut Bench) {
    bench.api.writes.clear();
    let next = super::restart(bench, Families::V4);
    assert_eq!((bench.writes_of(next), &bench.api.writes), (0, &Vec::new()));
}

#[test]
fn each_gateway_mode_replaces_the_one_before() {
    let mut bench = underlay(json!({ "cidrBlock": "172.18.0.0/24" }));
    let annotations =
        ["routed", "vlan_id", "provider_network", "logical_router"].map(|key| annotation(&bench, "a", key));
    assert_eq!(annotations, ["true", "7", "provider", ""]);
    let physical = all_rows(&bench);
    for (spec, router) in [
        (json!({ "logicalGateway": true }), Some("172.18.0.1/24")),
        (json!({ "logicalGateway": false, "u2oInterconnection": true }), Some("172.18.0.3/24")),
        (json!({ "u2oFeatures": { "overlayOnlyRouting": true }, "enableLb": false }), Some("172.18.0.3/24")),
        (json!({ "u2oInterconnection": false, "u2oFeatures": null, "enableLb": true }), None),
    ] {
        edit(&mut bench, &subnet("lan"), json!({ "spec": spec }));
        assert_eq!(router_address(&bench, "ovn-cluster-lan").as_deref(), router, "{spec}");
        assert!(status(&bench, &subnet("lan"), "Ready").starts_with("True"), "{spec}");
        assert_restart_is_silent(&mut bench);
    }
    assert_eq!(all_rows(&bench), physical);
    assert!(bench.api.get(&cluster(Kind::Ip, "u2o-interconnection.ovn-cluster.lan")).is_none());
}

#[test]
fn the_tag_follows_the_vlan_and_pods_wait_for_a_missing_one() {
    let mut bench = u2o();
    let tag = |bench: &Bench| bench.row("Logical_Switch_Port", "localnet.lan").unwrap().i64("tag");
    for (id, expected) in [(0, None), (9, Some(9))] {
        edit(&mut bench, &cluster(Kind::Vlan, "v"), json!({ "spec": { "id": id } }));
        assert_eq!(tag(&bench), expected);
    }
    edit(&mut bench, &subnet("lan"), json!({ "spec": { "vlan": "w" } }));
    bench.add_pod_with("b", "n-1", json!({ "ovn.kubernetes.io/logical_switch": "lan" }));
    bench.settle();
    assert!(bench.warned(&pod("b"), &["Vlan w does not exist"]));
    assert_eq!((tag(&bench), annotation(&bench, "b", "routed")), (Some(9), ""));
    add(&mut bench, &cluster(Kind::Vlan, "w"), json!({ "id": 11 }));
    assert_eq!((tag(&bench), annotation(&bench, "b", "routed")), (Some(11), "true"));
}

#[test]
fn the_u2o_address_follows_the_spec_unless_it_is_in_use() {
    let mut bench = u2o();
    for (asked, router, ready) in
        [("172.18.0.9", "172.18.0.9/24", "True"), ("172.18.0.3", "172.18.0.9/24", "False")]
    {
        edit(&mut bench, &subnet("lan"), json!({ "spec": { "u2oInterconnectionIP": asked } }));
        bench.succeed();
        assert_eq!(router_address(&bench, "ovn-cluster-lan").unwrap(), router);
        assert!(status(&bench, &subnet("lan"), "Ready").starts_with(ready), "{asked}");
    }
    bench.api.remove(&pod("a"));
    bench.settle();
    assert_eq!(bench.api.get(&subnet("lan")).unwrap()["status"]["u2oInterconnectionIP"], "172.18.0.3");

    add(&mut bench, &vpc("blue"), json!({}));
    edit(&mut bench, &subnet("lan"), json!({ "spec": { "vpc": "blue" } }));
    assert_eq!(router_address(&bench, "ovn-cluster-lan"), None);
    assert_eq!(router_address(&bench, "blue-lan").unwrap(), "172.18.0.3/24");
}

#[test]
fn a_deleted_subnet_serves_its_last_pod_and_leaves_nothing() {
    for mut bench in [u2o(), underlay(json!({}))] {
        let before = all_rows(&bench);
        bench.api.delete(&subnet("lan"), 0);
        bench.settle();
        assert_eq!(all_rows(&bench), before);
        bench.api.remove(&pod("a"));
        bench.settle();
        assert_eq!(all_rows(&bench), all_rows(&two_nodes()));
        assert_eq!(bench.api.names(Kind::Ip).len(), 2, "those of the nodes");
    }
}

#[test]
fn without_load_balancers_every_service_cidr_goes_to_kube_proxy() {
    let mut bench = u2o();
    edit(&mut bench, &subnet("lan"), json!({ "spec": { "enableLb": false } }));
    add(&mut bench, &cluster(Kind::ServiceCidr, "more"), json!({ "cidrs": ["10.200.0.0/16"] }));
    assert_eq!(bench.ports_of(&bench.row("Port_Group", "lan.n.1").unwrap()), ["a.web"]);
    for cidr in ["10.96.0.0/12", "10.200.0.0/16"] {
        assert!(all_rows(&bench).contains(&format!("29400 ip4.src == $lan.n.1_ip4 && ip4.dst == {cidr}")));
    }
}

#[test]
fn a_subnet_without_cidr_allocates_only_macs() {
    let mut bench = underlay(json!({}));
    assert_eq!(["routed", "ip_address"].map(|key| annotation(&bench, "a", key)), ["true", ""]);
    let port = bench.row("Logical_Switch_Port", "a.web").unwrap();
    assert_eq!(port.str("addresses"), Some(annotation(&bench, "a", "mac_address")));
    assert_restart_is_silent(&mut bench);
}

#[test]
fn network_type_vlan_makes_the_default_subnet_an_underlay() {
    let mut bench = super::bench(Families::V4);
    bench.add_pod("a", "n-1");
    restart_with(&mut bench, |config| {
        config.network_type = "vlan".into();
        config.underlay = DefaultUnderlay {
            interface: "eth1".into(),
            vlan: "ovn-vlan".into(),
            vlan_id: 100,
            ..config.underlay.clone()
        };
    });
    assert_eq!(
        bench.api.get(&cluster(Kind::ProviderNetwork, "provider")).unwrap()["spec"]["defaultInterface"],
        "eth1"
    );
    assert_eq!(["logical_switch", "vlan_id"].map(|key| annotation(&bench, "a", key)), ["ovn-default", "100"]);
    assert_eq!(router_address(&bench, "ovn-cluster-ovn-default"), None);
}

#[test]
fn a_u2o_subnet_is_not_ready_before_it_shows_the_routers_address() {
    let mut bench = two_nodes();
    add(&mut bench, &cluster(Kind::ProviderNetwork, "floor"), json!({ "defaultInterface": "eth2" }));
    add(&mut bench, &cluster(Kind::Vlan, "floor"), json!({ "id": 100, "provider": "floor" }));
    let spec = json!({ "vlan": "floor", "cidrBlock": "198.51.100.0/24", "u2oInterconnection": true });
    bench.api.create(&subnet("floor"), json!({ "spec": spec })).unwrap();
    while bench.api.get(&subnet("floor")).unwrap()["metadata"]["finalizers"][0].is_null() {
        assert!(bench.step());
    }
    // Nothing is allocated until the watch has shown the finalizer.
    bench.processes[0].lagging.insert(Kind::Subnet);
    bench.run_without_timers();
    let ready = |bench: &Bench| status(bench, &subnet("floor"), "Ready").starts_with("True");
    assert!(!ready(&bench));
    bench.processes[0].lagging.clear();
    bench.settle();
    assert!(ready(&bench));
    assert_eq!(bench.api.get(&subnet("floor")).unwrap()["status"]["u2oInterconnectionIP"], "198.51.100.2");
}
