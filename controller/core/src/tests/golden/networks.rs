//! Subnets and VPCs through the whole pipeline: conflicts, deletion in every order, and private subnet ACLs.

use ovsdb::Operation;
use rstest::rstest;
use serde_json::{Value, json};

use super::{cluster, condition, lead, pod, restart};
use crate::compile::tests::fake::Families;
use crate::model::compiled::{Kind, ObjectRef};
use crate::tests::sim::Bench;

pub(super) fn subnet(name: &str) -> ObjectRef {
    cluster(Kind::Subnet, name)
}

pub(super) fn vpc(name: &str) -> ObjectRef {
    cluster(Kind::Vpc, name)
}

pub(super) fn add(bench: &mut Bench, object: &ObjectRef, spec: Value) {
    bench.api.create(object, json!({ "spec": spec })).unwrap();
    bench.settle();
}

/// Two nodes, a leading controller.
pub(super) fn two_nodes() -> Bench {
    let mut bench = super::bench(Families::V4);
    super::add_node(&mut bench, Families::V4, "n-2", 12);
    lead(&mut bench, Families::V4);
    bench
}

pub(super) fn names(bench: &Bench, table: &str) -> Vec<String> {
    let replica = bench.db.replica();
    let mut names: Vec<String> = replica
        .table(table)
        .unwrap()
        .rows()
        .map(|row| row.str("name").unwrap_or_default().to_owned())
        .collect();
    names.sort();
    names
}

pub(super) fn status(bench: &Bench, object: &ObjectRef, kind: &str) -> String {
    let (status, reason, message) = condition(bench, object, kind).unwrap_or_default();
    format!("{status} {reason} {message}")
}

pub(super) fn all_rows(bench: &Bench) -> String {
    let text = super::database::render(&bench.db.replica());
    text.lines().filter(|line| !line.contains("weir-epoch")).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_vpc_and_its_subnets_come_and_go_in_every_order() {
    let things = [
        (vpc("blue"), json!({ "staticRoutes": [{ "cidr": "0.0.0.0/0", "nextHopIP": "10.50.0.254" }] })),
        (subnet("b-1"), json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24", "private": true })),
        (subnet("b-2"), json!({ "vpc": "blue", "cidrBlock": "10.51.0.0/24", "enableDHCP": true })),
    ];
    let mut contents = Vec::new();
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut bench = two_nodes();
        let empty = all_rows(&bench);
        for at in order {
            add(&mut bench, &things[at].0, things[at].1.clone());
            if at != 0 && bench.api.get(&vpc("blue")).is_none() {
                let said = status(&bench, &things[at].0, "Validated");
                assert!(said.starts_with("False") && said.contains("Vpc blue"), "{said}");
            }
        }
        for (object, _) in &things {
            assert!(
                status(&bench, object, "Ready").starts_with("True"),
                "{object}: {}",
                status(&bench, object, "Ready")
            );
        }
        assert_eq!(bench.api.get(&vpc("blue")).unwrap()["status"]["subnets"], json!(["b-1", "b-2"]));
        contents.push(all_rows(&bench));
        for at in order {
            bench.api.delete(&things[at].0, 0);
            bench.settle();
        }
        for (object, _) in &things {
            assert!(bench.api.get(object).is_none(), "{order:?}: {object} is still there");
        }
        assert_eq!(all_rows(&bench), empty, "{order:?}");
    }
    let macs =
        |text: &str| text.lines().filter(|line| !line.contains("mac")).map(str::to_owned).collect::<Vec<_>>();
    for content in &contents {
        assert_eq!(macs(content), macs(&contents[0]));
    }
}

#[test]
fn deletion_of_vpcs_and_subnets_waits_and_reports_why() {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("b-1"), json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24" }));
    bench.add_pod_with("a-0", "n-1", json!({ "ovn.kubernetes.io/logical_switch": "b-1" }));
    bench.settle();
    assert_eq!(bench.api.annotation(&pod("a-0"), "ovn.kubernetes.io/routed"), Some("true"));
    assert_eq!(bench.api.annotation(&pod("a-0"), "ovn.kubernetes.io/logical_router"), Some("blue"));
    // Nodes do not route for it.
    assert!(!names(&bench, "Port_Group").contains(&"b.1.n.1".to_owned()));
    let before = all_rows(&bench);
    bench.api.delete(&vpc("blue"), 0);
    bench.api.delete(&subnet("b-1"), 0);
    bench.settle();
    assert_eq!(all_rows(&bench), before, "nothing is torn down before its time");
    let said = status(&bench, &vpc("blue"), "Ready");
    assert!(said.starts_with("False SubnetsExist") && said.contains("b-1"), "{said}");
    let said = status(&bench, &subnet("b-1"), "Ready");
    assert!(said.starts_with("False AddressesInUse") && said.contains("a-0.web"), "{said}");
    restart(&mut bench, Families::V4);
    assert_eq!(all_rows(&bench), before);
    bench.api.delete(&pod("a-0"), 0);
    bench.settle();
    assert!(bench.api.get(&subnet("b-1")).is_none() && bench.api.get(&vpc("blue")).is_none());
    assert!(!names(&bench, "Logical_Switch").contains(&"b-1".to_owned()));
    assert!(!names(&bench, "Logical_Router").contains(&"blue".to_owned()));
}

#[test]
fn a_router_outlives_its_vpc_while_subnets_need_it() {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("b-1"), json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24" }));
    let before = all_rows(&bench);
    // By force, without its finalizer.
    bench.api.remove(&vpc("blue"));
    bench.settle();
    assert_eq!(all_rows(&bench), before);
    assert!(status(&bench, &subnet("b-1"), "Validated").contains("Vpc blue does not exist"));
    add(&mut bench, &vpc("blue"), json!({}));
    assert_eq!(all_rows(&bench), before);
    assert!(status(&bench, &subnet("b-1"), "Ready").starts_with("True"));
}

#[test]
fn an_overlapping_subnet_is_rejected_and_recovers() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("m"), json!({ "cidrBlock": "10.60.0.0/16" }));
    for name in ["a", "z"] {
        add(&mut bench, &subnet(name), json!({ "cidrBlock": "10.60.7.0/24" }));
        let said = status(&bench, &subnet(name), "Validated");
        assert!(said.starts_with("False ValidateLogicalSwitchFailed") && said.contains("subnet m"), "{said}");
    }
    // Subnets of different VPCs may overlap.
    add(&mut bench, &vpc("blue"), json!({}));
    add(&mut bench, &subnet("b-1"), json!({ "vpc": "blue", "cidrBlock": "10.60.0.0/16" }));
    assert!(status(&bench, &subnet("b-1"), "Ready").starts_with("True"));
    let before = all_rows(&bench);
    restart(&mut bench, Families::V4);
    assert_eq!(all_rows(&bench), before);
    bench.api.delete(&subnet("m"), 0);
    bench.settle();
    let (first, second) =
        (status(&bench, &subnet("a"), "Validated"), status(&bench, &subnet("z"), "Validated"));
    assert!(first.starts_with("True"), "the older one: {first}");
    assert!(second.contains("subnet a"), "{second}");
    bench.api.edit(
        &subnet("a"),
        json!({ "spec": { "cidrBlock": "10.61.0.0/24", "gateway": "", "excludeIps": [] } }),
    );
    bench.settle();
    assert!(status(&bench, &subnet("z"), "Ready").starts_with("True"));
    // A served subnet that is edited to overlap another loses, even if it is older.
    bench.api.edit(
        &subnet("a"),
        json!({ "spec": { "cidrBlock": "10.60.7.0/25", "gateway": "", "excludeIps": [] } }),
    );
    bench.settle();
    assert!(status(&bench, &subnet("a"), "Validated").contains("subnet z"));
    assert!(status(&bench, &subnet("z"), "Validated").starts_with("True"));
}

#[rstest]
#[case(json!({ "cidrBlock": "192.0.2.0/24" }), "node n-1")]
#[case(json!({ "cidrBlock": "10.100.0.0/16" }), "service range")]
#[case(json!({ "cidrBlock": "100.64.9.0/24" }), "subnet join")]
#[case(json!({ "cidrBlock": "10.16.9.0/24" }), "subnet ovn-default")]
#[case(json!({ "cidrBlock": "10.70.0.0/24", "gateway": "10.71.0.1" }), "outside")]
#[case(json!({ "cidrBlock": "10.70.0.0/24", "vpc": "none" }), "Vpc none")]
#[case(json!({ "cidrBlock": "10.70.0.0" }), "CIDR")]
fn an_invalid_subnet_writes_no_rows_and_reports_why(#[case] spec: Value, #[case] named: &str) {
    let mut bench = two_nodes();
    let before = all_rows(&bench);
    add(&mut bench, &subnet("wrong"), spec);
    let said = status(&bench, &subnet("wrong"), "Validated");
    assert!(said.starts_with("False ValidateLogicalSwitchFailed") && said.contains(named), "{said}");
    assert!(status(&bench, &subnet("wrong"), "Ready").starts_with("False"));
    assert_eq!(all_rows(&bench), before);
    bench.api.edit(
        &subnet("wrong"),
        json!({ "spec": {
        "cidrBlock": "10.70.0.0/24", "gateway": "10.70.0.1", "vpc": "ovn-cluster", "excludeIps": [],
    } }),
    );
    bench.settle();
    assert!(status(&bench, &subnet("wrong"), "Ready").starts_with("True"));
    bench.api.delete(&subnet("wrong"), 0);
    bench.settle();
    assert_eq!(all_rows(&bench), before);
}

#[test]
fn names_that_would_share_port_groups_collide() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("a-b"), json!({ "cidrBlock": "10.60.0.0/24" }));
    add(&mut bench, &subnet("a.b"), json!({ "cidrBlock": "10.61.0.0/24" }));
    let said = status(&bench, &subnet("a.b"), "Validated");
    assert!(said.contains("subnet a-b") && said.contains("rename"), "{said}");
    add(&mut bench, &subnet("node"), json!({ "cidrBlock": "10.62.0.0/24" }));
    assert!(status(&bench, &subnet("node"), "Validated").contains("reserved for nodes"));
}

#[test]
fn a_node_added_inside_a_served_subnet_is_only_reported() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "192.0.3.0/24" }));
    let body = json!({ "status": { "addresses": [{ "type": "InternalIP", "address": "192.0.3.9" }],
        "conditions": [{ "type": "Ready", "status": "True" }] } });
    bench.api.create(&cluster(Kind::Node, "late"), body).unwrap();
    bench.settle();
    assert!(status(&bench, &subnet("s"), "Validated").starts_with("True"));
    let events = bench.processes.iter().flat_map(|process| &process.events);
    assert!(
        events
            .into_iter()
            .any(|event| &*event.reason == "NodeAddressConflictWithSubnet"
                && event.message.contains("subnet s"))
    );
    restart(&mut bench, Families::V4);
    assert!(status(&bench, &subnet("s"), "Validated").starts_with("True"));
}

#[test]
fn private_subnet_acls_change_atomically() {
    let mut bench = two_nodes();
    let acl = json!({ "direction": "to-lport", "priority": 1500, "match": "tcp.dst == 80", "action": "allow-related" });
    let spec = json!({ "cidrBlock": "10.60.0.0/16", "private": true, "acls": [acl] });
    add(&mut bench, &subnet("s"), spec);
    let acls = |bench: &Bench| bench.db.replica().table("ACL").unwrap().len();
    assert_eq!(acls(&bench), 8);
    let from = bench.processes[0].transactions.len();
    // A change of the list touches what changes, in one transaction.
    bench.api.edit(&subnet("s"), json!({ "spec": { "allowSubnets": ["10.16.0.0/16"] } }));
    bench.settle();
    assert_eq!(acls(&bench), 9);
    let sent: Vec<String> =
        bench.processes[0].transactions[from..].iter().map(|operations| format!("{operations:?}")).collect();
    assert!(!sent.iter().any(|text| text.contains("Delete") && text.contains("acls")), "{sent:#?}");
    // An ACL added by hand to a managed switch stays, and a deleted managed ACL is restored.
    let replica = bench.db.replica();
    let switch = replica
        .table("Logical_Switch")
        .unwrap()
        .rows()
        .find(|row| row.str("name") == Some("s"))
        .unwrap()
        .uuid;
    let by_hand = ovsdb::Uuid::new_v5(&ovsdb::Uuid::NAMESPACE_OID, b"by hand");
    let columns = [
        ("action", ovsdb::Value::string("drop")),
        ("direction", ovsdb::Value::string("to-lport")),
        ("priority", ovsdb::Value::integer(5)),
        ("match", ovsdb::Value::string("icmp4")),
    ];
    bench.transact(&[
        Operation::insert("ACL").uuid(by_hand).columns(columns).build(),
        Operation::mutate("Logical_Switch")
            .by_uuid(switch)
            .insert_set("acls", ovsdb::Value::uuids([by_hand]))
            .build(),
    ]);
    bench.settle();
    assert_eq!(acls(&bench), 10);
    bench.api.edit(&subnet("s"), json!({ "spec": { "private": false, "acls": [] } }));
    bench.settle();
    assert_eq!(acls(&bench), 1);
    assert!(bench.db.replica().row("ACL", &by_hand).is_some());
}

#[test]
fn dhcp_rows_are_in_the_status_and_their_ports_refer_to_them() {
    let mut bench = two_nodes();
    add(
        &mut bench,
        &subnet("s"),
        json!({ "cidrBlock": "10.60.0.0/16", "enableDHCP": true, "namespaces": ["web"] }),
    );
    bench.add_pod("a-0", "n-1");
    bench.settle();
    let dhcp = |bench: &Bench| {
        let replica = bench.db.replica();
        replica.table("DHCP_Options").unwrap().rows().map(|row| row.uuid).collect::<Vec<_>>()
    };
    let rows = dhcp(&bench);
    assert_eq!(rows.len(), 1);
    let in_status = |bench: &Bench| {
        bench.api.get(&subnet("s")).unwrap()["status"]["dhcpV4OptionsUUID"]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    };
    assert_eq!(in_status(&bench), rows[0].to_string());
    let reference = |bench: &Bench| {
        let replica = bench.db.replica();
        let port = replica
            .table("Logical_Switch_Port")
            .unwrap()
            .rows()
            .find(|row| row.str("name") == Some("a-0.web"))
            .unwrap()
            .clone();
        port.reference("dhcpv4_options")
    };
    assert_eq!(reference(&bench), Some(rows[0]));
    let mac = |bench: &Bench| {
        let replica = bench.db.replica();
        let row = replica.table("DHCP_Options").unwrap().rows().next().unwrap().clone();
        row.map_get("options", "server_mac").unwrap().to_owned()
    };
    let before = mac(&bench);
    bench.api.edit(&subnet("s"), json!({ "spec": { "dhcpV4Options": "lease_time=60" } }));
    bench.settle();
    assert_eq!((mac(&bench), reference(&bench)), (before, Some(rows[0])), "the server stays who it is");
    // A deleted row is restored with its references.
    bench.transact(&[Operation::delete("DHCP_Options").by_uuid(rows[0]).build()]);
    bench.settle();
    let again = dhcp(&bench);
    assert_eq!((again.len(), reference(&bench)), (1, Some(again[0])));
    assert_eq!(in_status(&bench), again[0].to_string());
    bench.api.edit(&subnet("s"), json!({ "spec": { "enableDHCP": false } }));
    bench.settle();
    assert_eq!((dhcp(&bench).len(), reference(&bench), in_status(&bench)), (0, None, String::new()));
}

#[test]
fn peers_and_policies_follow_the_spec_across_an_outage() {
    let mut bench = two_nodes();
    add(
        &mut bench,
        &vpc("blue"),
        json!({ "vpcPeerings": [{ "remoteVpc": "red", "localConnectIP": "169.254.0.1/30" }] }),
    );
    assert!(status(&bench, &vpc("blue"), "Ready").contains("no peering back"));
    add(
        &mut bench,
        &vpc("red"),
        json!({ "vpcPeerings": [{ "remoteVpc": "blue", "localConnectIP": "169.254.0.2/30" }] }),
    );
    assert_eq!(status(&bench, &vpc("blue"), "Ready"), "True ReconcileSuccess ");
    assert_eq!(bench.api.get(&vpc("red")).unwrap()["status"]["vpcPeerings"], json!(["blue"]));
    assert!(names(&bench, "Logical_Router_Port").contains(&"blue-red".to_owned()));
    let policy = json!([{ "priority": 50, "match": "ip4.src == 10.16.0.0/24", "action": "drop" }]);
    bench.api.edit(&vpc("ovn-cluster"), json!({ "spec": { "policyRoutes": policy } }));
    bench.settle();
    assert!(all_rows(&bench).contains("ip4.src == 10.16.0.0/24"));
    bench.processes[0].paused = true;
    bench.api.edit(&vpc("ovn-cluster"), json!({ "spec": { "policyRoutes": [] } }));
    bench.api.edit(&vpc("blue"), json!({ "spec": { "vpcPeerings": [] } }));
    lead(&mut bench, Families::V4);
    assert!(!all_rows(&bench).contains("ip4.src == 10.16.0.0/24"));
    assert!(!names(&bench, "Logical_Router_Port").contains(&"blue-red".to_owned()));
}

#[test]
fn namespaces_get_the_default_subnet_of_their_vpc_first_and_aligned_lists() {
    let mut bench = two_nodes();
    add(&mut bench, &vpc("blue"), json!({ "namespaces": ["web"], "defaultSubnet": "b-2" }));
    add(
        &mut bench,
        &subnet("b-1"),
        json!({ "vpc": "blue", "cidrBlock": "10.50.0.0/24", "namespaces": ["web"] }),
    );
    add(&mut bench, &subnet("b-2"), json!({ "vpc": "blue", "cidrBlock": "10.51.0.0/24" }));
    let value = |bench: &Bench, key: &str| {
        let key = format!("ovn.kubernetes.io/{key}");
        bench.api.annotation(&cluster(Kind::Namespace, "web"), &key).unwrap_or_default().to_owned()
    };
    assert_eq!(value(&bench, "logical_switch"), "b-2,b-1");
    assert_eq!(value(&bench, "cidr"), "10.51.0.0/24;10.50.0.0/24");
    assert_eq!(value(&bench, "exclude_ips"), "10.51.0.1;10.50.0.1");
    assert_eq!(bench.api.get(&vpc("blue")).unwrap()["status"]["defaultLogicalSwitch"], "b-2");
    bench.add_pod("a-0", "n-1");
    bench.settle();
    assert_eq!(bench.api.annotation(&pod("a-0"), "ovn.kubernetes.io/logical_switch"), Some("b-2"));
}

#[test]
fn bfd_ports_are_hosted_by_nodes_with_a_chassis() {
    let mut bench = two_nodes();
    add(
        &mut bench,
        &vpc("blue"),
        json!({ "bfdPort": { "enabled": true, "ip": "10.255.255.255",
        "nodeSelector": { "matchLabels": { "bfd": "yes" } } } }),
    );
    let said = status(&bench, &vpc("blue"), "Validated");
    assert!(said.starts_with("False") && said.contains("bfdPort"), "{said}");
    for node in ["n-1", "n-2"] {
        bench.api.edit(&cluster(Kind::Node, node), json!({ "metadata": { "labels": { "bfd": "yes" } } }));
    }
    bench.settle();
    assert_eq!(bench.api.get(&vpc("blue")).unwrap()["status"]["bfdPort"]["nodes"], json!(["n-1", "n-2"]));
    assert_eq!(names(&bench, "HA_Chassis_Group"), ["bfd@blue"]);
    assert_eq!(bench.db.replica().table("HA_Chassis").unwrap().len(), 2);
    bench.api.remove(&cluster(Kind::Node, "n-1"));
    bench.settle();
    assert_eq!(bench.db.replica().table("HA_Chassis").unwrap().len(), 1);
    bench.api.edit(&vpc("blue"), json!({ "spec": { "bfdPort": { "enabled": false } } }));
    bench.settle();
    assert!(names(&bench, "HA_Chassis_Group").is_empty());
    assert!(!names(&bench, "Logical_Router_Port").contains(&"bfd@blue".to_owned()));
}

#[test]
fn tables_of_egress_gateways_must_differ() {
    let mut bench = two_nodes();
    let spec = |cidr: &str| {
        json!({ "cidrBlock": cidr, "externalEgressGateway": "192.0.2.254",
        "policyRoutingTableID": 100, "policyRoutingPriority": 1000 })
    };
    add(&mut bench, &subnet("a"), spec("10.60.0.0/24"));
    add(&mut bench, &subnet("b"), spec("10.61.0.0/24"));
    assert!(status(&bench, &subnet("a"), "Validated").starts_with("True"));
    let said = status(&bench, &subnet("b"), "Validated");
    assert!(said.starts_with("False") && said.contains("subnet a") && said.contains("100"), "{said}");
    bench.api.delete(&subnet("a"), 0);
    bench.settle();
    assert!(status(&bench, &subnet("b"), "Validated").starts_with("True"));
}

#[test]
fn an_invalid_subnet_in_use_keeps_its_finalizer_across_restarts() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "10.60.0.0/16", "namespaces": ["web"] }));
    bench.add_pod("a-0", "n-1");
    bench.settle();
    let before = all_rows(&bench);
    bench.api.edit(&subnet("s"), json!({ "spec": { "cidrBlock": "10.60.0.0/61" } }));
    bench.settle();
    restart(&mut bench, Families::V4);
    bench.api.delete(&subnet("s"), 0);
    bench.settle();
    restart(&mut bench, Families::V4);
    assert!(bench.api.get(&subnet("s")).is_some(), "a-0 runs on it");
    assert_eq!(all_rows(&bench), before);
    bench.api.delete(&pod("a-0"), 0);
    bench.settle();
    assert!(bench.api.get(&subnet("s")).is_none());
    assert!(!names(&bench, "Logical_Switch").contains(&"s".to_owned()));
}

/// A BFD session without its port crashes northd, so it is deleted in the same transaction, whoever created
/// it. Other sessions stay.
#[test]
fn sessions_go_with_their_router_port() {
    for whole in [true, false] {
        let mut bench = two_nodes();
        add(&mut bench, &vpc("blue"), json!({ "bfdPort": { "enabled": true, "ip": "10.255.255.254" } }));
        for (port, ip) in
            [("bfd@blue", "10.50.0.7"), ("bfd@blue", "10.50.0.8"), ("ovn-cluster-join", "100.64.0.9")]
        {
            bench.transact(&[Operation::insert("BFD")
                .column("logical_port", port)
                .column("dst_ip", ip)
                .build()]);
        }
        let sent = bench.processes[0].transactions.len();
        if whole {
            bench.api.delete(&vpc("blue"), 0);
        } else {
            bench.api.edit(&vpc("blue"), json!({ "spec": { "bfdPort": { "enabled": false } } }));
        }
        bench.settle();
        assert!(!names(&bench, "Logical_Router_Port").contains(&"bfd@blue".to_owned()));
        let replica = bench.db.replica();
        let left: Vec<_> = replica.table("BFD").unwrap().rows().map(|row| row.str("logical_port")).collect();
        assert_eq!(left, [Some("ovn-cluster-join")], "whole: {whole}");
        let ends = |operations: &Vec<Operation>| format!("{operations:?}").contains("BFD");
        let with: Vec<_> = bench.processes[0].transactions[sent..].iter().filter(|ops| ends(ops)).collect();
        assert!(!with.is_empty());
        for operations in with {
            let text = format!("{operations:?}");
            assert!(text.contains("Logical_Router"), "the port goes in the same transaction: {text}");
        }
    }
}
