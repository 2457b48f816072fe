//! User errors must not disconnect running pods.

use serde_json::json;

use super::{cluster, condition, lead, pod, restart};
use crate::compile::tests::fake::Families;
use crate::model::compiled::{Kind, ObjectRef};
use crate::tests::sim::Bench;

fn with_pods() -> Bench {
    let mut bench = super::bench(Families::V4);
    lead(&mut bench, Families::V4);
    for name in ["a-0", "a-1"] {
        bench.add_pod(name, "n-1");
    }
    bench.settle();
    bench
}

/// The database without the epoch token, which every leader writes.
fn rows(bench: &Bench) -> String {
    let text = super::database::render(&bench.db.replica());
    text.lines().filter(|line| !line.contains("weir-epoch")).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_typo_in_a_subnet_tears_nothing_down_even_after_a_restart() {
    for (subnet, good) in [("ovn-default", "10.16.0.0/16"), ("join", "100.64.0.0/16")] {
        let mut bench = with_pods();
        let before = rows(&bench);
        let object = cluster(Kind::Subnet, subnet);
        bench.api.edit(&object, json!({ "spec": { "cidrBlock": "10.16.0.0/99" } }));
        bench.settle();
        assert_eq!(rows(&bench), before, "{subnet}");
        let (status, reason, message) = condition(&bench, &object, "Validated").unwrap();
        assert_eq!((&*status, &*reason), ("False", "ValidateLogicalSwitchFailed"));
        assert!(message.contains(subnet) && message.contains("10.16.0.0/99"), "{message}");
        restart(&mut bench, Families::V4);
        bench.pass(120_000);
        assert_eq!(rows(&bench), before, "{subnet} after a restart");
        assert_eq!(bench.api.names(Kind::Ip).len(), 3, "{subnet}: IP objects stay");
        bench.api.edit(&object, json!({ "spec": { "cidrBlock": good } }));
        bench.settle();
        assert_eq!(rows(&bench), before, "{subnet} repaired");
        assert_eq!(condition(&bench, &object, "Validated").unwrap().0, "True");
        bench.add_pod("later", "n-1");
        bench.settle();
        assert_eq!(bench.api.annotation(&pod("later"), "ovn.kubernetes.io/routed"), Some("true"), "{subnet}");
    }
}

#[test]
fn a_new_overlapping_subnet_is_rejected_and_disables_nothing() {
    let mut bench = with_pods();
    let before = rows(&bench);
    let newcomer = cluster(Kind::Subnet, "a-newcomer");
    let spec = json!({ "vpc": "ovn-cluster", "cidrBlock": "10.16.128.0/24", "provider": "ovn" });
    bench.api.create(&newcomer, json!({ "spec": spec })).unwrap();
    bench.settle();
    assert_eq!(rows(&bench), before);
    let (status, _, message) = condition(&bench, &newcomer, "Validated").unwrap();
    assert_eq!(status, "False");
    assert!(message.contains("ovn-default"), "{message}");
    let ours = cluster(Kind::Subnet, "ovn-default");
    assert_eq!(condition(&bench, &ours, "Validated").unwrap().0, "True");
}

#[test]
fn the_default_objects_are_recreated() {
    let mut bench = with_pods();
    let before = rows(&bench);
    for (kind, name) in [(Kind::Vpc, "ovn-cluster"), (Kind::Subnet, "ovn-default"), (Kind::Subnet, "join")] {
        let object = cluster(kind, name);
        // Finalizers block the deletion while the subnet is in use.
        bench.api.delete(&object, 0);
        bench.settle();
        assert!(bench.api.get(&object).is_some(), "{name} is in use");
        // … and one by force.
        bench.api.remove(&object);
        bench.settle();
        assert!(bench.api.get(&object).is_some(), "{name} is made again");
        assert_eq!(rows(&bench), before, "{name}");
    }
    assert!(bench.core().quiet());
}

#[test]
fn users_changes_to_default_objects_stay() {
    let mut bench = with_pods();
    let object = cluster(Kind::Subnet, "ovn-default");
    bench
        .api
        .edit(&object, json!({ "spec": { "natOutgoing": false, "excludeIps": ["10.16.0.9..10.16.0.12"] } }));
    bench.settle();
    restart(&mut bench, Families::V4);
    let spec = &bench.api.get(&object).unwrap()["spec"];
    assert_eq!(spec["natOutgoing"], false);
    assert_eq!(
        spec["excludeIps"],
        json!(["10.16.0.1", "10.16.0.9..10.16.0.12"]),
        "the gateway is always in it"
    );
}

#[test]
fn a_smaller_cidr_keeps_the_addresses_of_running_pods() {
    let mut bench = with_pods();
    let address = |bench: &Bench, name: &str| {
        bench.api.annotation(&pod(name), "ovn.kubernetes.io/ip_address").unwrap().to_owned()
    };
    let before = [address(&bench, "a-0"), address(&bench, "a-1")];
    let object = cluster(Kind::Subnet, "ovn-default");
    let spec = json!({ "cidrBlock": "10.16.4.0/24", "gateway": "10.16.4.1", "excludeIps": ["10.16.4.1"] });
    bench.api.edit(&object, json!({ "spec": spec }));
    bench.settle();
    restart(&mut bench, Families::V4);
    bench.add_pod("later", "n-1");
    bench.settle();
    assert_eq!(before, [address(&bench, "a-0"), address(&bench, "a-1")]);
    for name in ["a-0.web", "a-1.web"] {
        let text = rows(&bench);
        assert!(text.contains(&format!("Logical_Switch_Port {name}")), "{text}");
    }
    assert_eq!(address(&bench, "later"), "10.16.4.2");
    let status = &bench.api.get(&object).unwrap()["status"];
    assert_eq!(status["v4usingIPrange"], "10.16.4.2");
}

/// An invalid subnet has no desired rows. Its pods' ports do not wait for them and are still repaired.
#[test]
fn ports_do_not_wait_for_rows_of_an_invalid_subnet() {
    let mut bench = super::bench(Families::V4);
    lead(&mut bench, Families::V4);
    let object = cluster(Kind::Subnet, "s");
    let spec = json!({ "cidrBlock": "10.60.0.0/24", "namespaces": ["web"], "gatewayType": "centralized",
        "gatewayNode": "n-1" });
    bench.api.create(&object, json!({ "spec": spec })).unwrap();
    bench.settle();
    bench.add_pod("a-0", "n-1");
    bench.settle();
    // The edit would add options and port groups, but the CIDR overlaps another subnet.
    let wrong = json!({ "cidrBlock": "10.16.7.0/24", "gateway": "", "excludeIps": [], "enableDHCP": true,
        "gatewayType": "distributed" });
    bench.api.edit(&object, json!({ "spec": wrong }));
    bench.settle();
    assert_eq!(condition(&bench, &object, "Validated").unwrap().0, "False");
    assert!(bench.core().quiet(), "{:#?}", bench.core().plan());
    let port = |bench: &Bench| {
        let replica = bench.db.replica();
        let table = replica.table("Logical_Switch_Port").unwrap();
        table.rows().find(|row| row.str("name") == Some("a-0.web")).unwrap().clone()
    };
    let before = port(&bench);
    let damage = ovsdb::Value::strings(["02:00:00:00:00:99 10.16.200.200"]);
    let damage =
        ovsdb::Operation::update("Logical_Switch_Port").by_uuid(before.uuid).column("addresses", damage);
    bench.transact(&[damage.build()]);
    bench.settle();
    assert_eq!(port(&bench), before);
    // Repaired, it has all of it.
    let good = json!({ "cidrBlock": "10.60.0.0/24", "gateway": "10.60.0.1", "excludeIps": [] });
    bench.api.edit(&object, json!({ "spec": good }));
    bench.settle();
    assert!(bench.core().quiet(), "{:#?}", bench.core().plan());
    assert!(port(&bench).reference("dhcpv4_options").is_some());
    let replica = bench.db.replica();
    let group =
        replica.table("Port_Group").unwrap().find_one("name", &"weir_distributed.n.1".into()).unwrap();
    assert!(group.set("ports").unwrap().contains(&port(&bench).uuid.into()));
}

/// The pod had the address first, so the router must not answer for it.
#[test]
fn a_gateway_that_is_moved_onto_a_pods_address_waits_for_it() {
    let mut bench = with_pods();
    let object = cluster(Kind::Subnet, "ovn-default");
    let router = |bench: &Bench| -> Vec<String> {
        let replica = bench.db.replica();
        let ports = replica.table("Logical_Router_Port").unwrap();
        let row = ports.find_one("name", &ovsdb::Value::string("ovn-cluster-ovn-default")).unwrap();
        row.get("networks").unwrap().set_strings().map(str::to_owned).collect()
    };
    let published = |bench: &Bench| -> Vec<String> {
        let replica = bench.db.replica();
        let rows = replica.table("DHCP_Options").unwrap().rows();
        rows.map(|row| row.map_get("options", "router").unwrap().to_owned()).collect()
    };
    let gateway = |bench: &Bench, name: &str| {
        bench.api.annotation(&pod(name), "ovn.kubernetes.io/gateway").unwrap_or_default().to_owned()
    };
    let ip = bench.api.annotation(&pod("a-0"), "ovn.kubernetes.io/ip_address").unwrap().to_owned();
    bench.api.edit(&object, json!({ "spec": { "enableDHCP": true } }));
    bench.settle();
    // The active gateway is no longer excluded, but is still not allocated.
    bench.api.edit(&object, json!({ "spec": { "gateway": ip, "excludeIps": [], "vips": ["10.16.0.1"] } }));
    while bench.step() {
        assert_eq!(router(&bench), ["10.16.0.1/16"]);
    }
    bench.settle();
    for restarted in [false, true] {
        if restarted {
            restart(&mut bench, Families::V4);
            bench.settle();
        }
        assert_eq!(router(&bench), ["10.16.0.1/16"], "restarted {restarted}");
        let (state, _, message) = condition(&bench, &object, "Ready").unwrap();
        assert_eq!(state, "False", "restarted {restarted}");
        assert!(message.contains(&ip) && message.contains("a-0.web"), "{message}");
        assert_eq!(bench.api.annotation(&pod("a-0"), "ovn.kubernetes.io/ip_address"), Some(&*ip));
        // New pods get the active gateway.
        let (plain, own, thief) =
            (format!("p-{restarted}"), format!("o-{restarted}"), format!("t-{restarted}"));
        bench.add_pod(&plain, "n-1");
        bench.add_pod_with(&own, "n-1", json!({ "ovn.kubernetes.io/dhcp-v4-options": "mtu=1300" }));
        bench.add_pod_with(&thief, "n-1", json!({ "ovn.kubernetes.io/ip_address": "10.16.0.1" }));
        bench.settle();
        assert_eq!((&*gateway(&bench, &plain), &*gateway(&bench, &own)), ("10.16.0.1", "10.16.0.1"));
        assert_eq!(published(&bench), vec!["10.16.0.1"; if restarted { 3 } else { 2 }]);
        assert_eq!(gateway(&bench, &thief), "", "no other pod gets it");
        assert!(message.contains("new pods get gateway 10.16.0.1"), "{message}");
        assert!(!rows(&bench).contains("ovn-default-vip-"), "nor does a virtual address take it");
        bench.verify();
    }
    bench.api.edit(&object, json!({ "spec": { "vips": [] } }));
    bench.api.remove(&pod("a-0"));
    bench.settle();
    bench.pass(2_000);
    assert_eq!(router(&bench), [format!("{ip}/16")]);
    assert_eq!(condition(&bench, &object, "Ready").unwrap().0, "True");
    bench.add_pod("last", "n-1");
    bench.settle();
    assert_eq!(gateway(&bench, "last"), ip);
    assert_eq!(published(&bench), vec![ip.clone(); 3]);
    assert_eq!(gateway(&bench, "t-false"), ip, "what was the gateway is an address like others");
    assert!(bench.core().quiet(), "{}", bench.core().status());
    bench.verify();
}

/// The same holds for the join subnet, whose gateway the default route and all nodes use.
#[test]
fn a_join_gateway_moved_onto_a_nodes_address_waits_for_it() {
    let mut bench = with_pods();
    super::add_node(&mut bench, Families::V4, "n-2", 12);
    bench.settle();
    let node = |name: &str| cluster(Kind::Node, name);
    let ip = bench.api.annotation(&node("n-2"), "ovn.kubernetes.io/ip_address").unwrap().to_owned();
    let before = rows(&bench);
    bench.api.edit(&cluster(Kind::Subnet, "join"), json!({ "spec": { "gateway": ip } }));
    bench.settle();
    for restarted in [false, true] {
        if restarted {
            restart(&mut bench, Families::V4);
            bench.pass(2_000);
        }
        assert_eq!(rows(&bench), before, "restarted {restarted}");
        let gateway = bench.api.annotation(&node("n-1"), "ovn.kubernetes.io/gateway");
        assert_eq!(gateway, Some("100.64.0.1"), "restarted {restarted}");
    }
    bench.api.remove(&node("n-2"));
    bench.pass(2_000);
    assert_eq!(bench.api.annotation(&node("n-1"), "ovn.kubernetes.io/gateway"), Some(&*ip));
    assert!(rows(&bench).contains(&format!("0.0.0.0/0 via {ip}")), "{}", rows(&bench));
    assert!(bench.core().quiet(), "{}", bench.core().status());
}

#[test]
fn an_overlay_subnet_in_use_does_not_become_another_cnis() {
    let mut bench = with_pods();
    let object = cluster(Kind::Subnet, "s");
    bench.api.create(&object, json!({ "spec": { "cidrBlock": "10.30.0.0/24" } })).unwrap();
    bench.settle();
    bench.add_pod_with("x", "n-1", json!({ "ovn.kubernetes.io/logical_switch": "s" }));
    bench.settle();
    let before = rows(&bench);
    bench.api.edit(&object, json!({ "spec": { "provider": "vlan.web" } }));
    bench.settle();
    for restarted in [false, true] {
        if restarted {
            restart(&mut bench, Families::V4);
            bench.pass(60_000);
        }
        assert_eq!(rows(&bench), before, "restarted {restarted}");
        let (state, _, message) = condition(&bench, &object, "Validated").unwrap();
        assert_eq!(state, "False");
        assert!(
            message.contains("provider cannot change to vlan.web") && message.contains("restore ovn"),
            "{message}"
        );
        assert_eq!(bench.api.get(&object).unwrap()["spec"]["provider"], "vlan.web");
    }
    // The provider changes once no address is in use.
    bench.api.remove(&pod("x"));
    bench.settle();
    bench.pass(2_000);
    let replica = bench.db.replica();
    let switches = replica.table("Logical_Switch").unwrap();
    assert!(switches.find_one("name", &ovsdb::Value::string("s")).is_none());
    assert_eq!(condition(&bench, &object, "Ready").unwrap().0, "True");
    assert!(bench.core().quiet(), "{}", bench.core().status());
}

/// The same holds for an attachment's subnet, whose previous provider is recorded only in its ports.
#[test]
fn an_attachments_subnet_in_use_does_not_become_another_cnis() {
    let mut bench = with_pods();
    let nad = ObjectRef::namespaced(Kind::Nad, "web", "net");
    let config = json!({ "type": "kube-ovn", "provider": "net.web.ovn" });
    bench.api.create(&nad, json!({ "spec": { "config": config.to_string() } })).unwrap();
    let object = cluster(Kind::Subnet, "s");
    let spec = json!({ "cidrBlock": "10.30.0.0/24", "provider": "net.web.ovn" });
    bench.api.create(&object, json!({ "spec": spec })).unwrap();
    let set = ObjectRef::namespaced(Kind::StatefulSet, "web", "db");
    bench.api.create(&set, json!({ "spec": { "replicas": 1 } })).unwrap();
    bench.settle();
    let of_set = |bench: &mut Bench| {
        let body = json!({
            "metadata": {
                "annotations": { "k8s.v1.cni.cncf.io/networks": "net" },
                "ownerReferences": [{ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db",
                    "uid": bench.api.get(&set).unwrap()["metadata"]["uid"], "controller": true }],
            },
            "spec": { "nodeName": "n-1", "restartPolicy": "Always" }, "status": { "phase": "Pending" },
        });
        bench.api.create(&pod("db-0"), body).unwrap();
        bench.settle();
    };
    let published = |bench: &Bench, name: &str| {
        bench.api.annotation(&pod(name), "net.web.ovn.kubernetes.io/ip_address").map(str::to_owned)
    };
    let vip = json!({ "spec": { "subnet": "s", "namespace": "web" } });
    bench.api.create(&cluster(Kind::Vip, "v"), vip).unwrap();
    of_set(&mut bench);
    bench.pass(2_000);
    let kept = published(&bench, "db-0").unwrap();
    // The only address in the subnet is retained for the StatefulSet's next pod.
    bench.api.remove(&pod("db-0"));
    bench.pass(2_000);
    let before = rows(&bench);
    assert!(before.contains("Logical_Switch_Port db-0.web.net.web.ovn"), "{before}");
    bench.api.edit(&object, json!({ "spec": { "provider": "vlan.web" } }));
    bench.settle();
    for restarted in [false, true, true] {
        if restarted {
            restart(&mut bench, Families::V4);
            bench.pass(60_000);
        }
        assert_eq!(rows(&bench), before, "restarted {restarted}");
        let (state, _, message) = condition(&bench, &object, "Validated").unwrap();
        assert_eq!(state, "False");
        assert!(message.contains("restore net.web.ovn"), "{message}");
    }
    of_set(&mut bench);
    assert_eq!(published(&bench, "db-0"), Some(kept));
    bench.add_pod_with("later", "n-1", json!({ "k8s.v1.cni.cncf.io/networks": "net" }));
    bench.settle();
    assert!(published(&bench, "later").is_some());
    assert!(bench.core().quiet(), "{}", bench.core().status());
    bench.verify();
}
