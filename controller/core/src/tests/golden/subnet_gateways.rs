//! The egress of distributed and centralized subnets through the whole pipeline.

use ovsdb::Operation;
use serde_json::json;

use super::networks::{add, all_rows, names, status, subnet, two_nodes};
use super::{cluster, lead, pod, restart};
use crate::compile::tests::fake::{Families, config};
use crate::model::compiled::Kind;
use crate::model::config::Config;
use crate::model::io::Input;
use crate::pipeline::Core;
use crate::tests::sim::Bench;

#[test]
fn distributed_subnets_share_a_group_and_a_policy_on_every_node() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "10.60.0.0/16", "namespaces": ["web"] }));
    bench.add_pod("a-0", "n-2");
    bench.settle();
    assert_eq!(
        bench.api.annotation(&cluster(Kind::Namespace, "web"), "ovn.kubernetes.io/logical_switch"),
        Some("s")
    );
    assert!(bench.api.annotation(&pod("a-0"), "ovn.kubernetes.io/ip_address").unwrap().starts_with("10.60."));
    let text = all_rows(&bench);
    assert!(text.contains("ip4.dst == 10.60.0.0/16"), "{text}");
    for (node, group) in [("n-1", "weir_distributed.n.1"), ("n-2", "weir_distributed.n.2")] {
        assert_eq!(gateway_hops(&bench, &format!("ip4.src == ${group}_ip4")), [join_address(&bench, node)]);
    }
    assert_eq!(names(&bench, "Port_Group").len(), 4, "two for each node, and none for the subnet");
    assert_eq!([egress_members(&bench, "n.1"), egress_members(&bench, "n.2")], [0, 1]);
    let before = text;
    // All of its rows are restored after a manual deletion.
    let replica = bench.db.replica();
    let switch =
        replica.table("Logical_Switch").unwrap().rows().find(|row| row.str("name") == Some("s")).unwrap();
    let router = replica.table("Logical_Router").unwrap().rows().next().unwrap();
    let operations = [
        Operation::delete("Logical_Switch").by_uuid(switch.uuid).build(),
        Operation::update("Logical_Router")
            .by_uuid(router.uuid)
            .column("policies", ovsdb::Value::empty_set())
            .build(),
    ];
    bench.transact(&operations);
    bench.settle();
    let macs =
        |text: &str| text.lines().filter(|line| !line.contains("mac")).map(str::to_owned).collect::<Vec<_>>();
    assert_eq!(macs(&all_rows(&bench)), macs(&before));
}

fn egress_members(bench: &Bench, node: &str) -> usize {
    let (replica, name) = (bench.db.replica(), format!("weir_distributed.{node}"));
    replica.table("Port_Group").unwrap().find_one("name", &name.into()).unwrap().set("ports").unwrap().len()
}

fn gateway_hops(bench: &Bench, matching: &str) -> Vec<String> {
    let replica = bench.db.replica();
    let rows = replica.table("Logical_Router_Policy").unwrap().rows();
    let shares = rows.filter(|row| row.str("match").unwrap().split(" && ip4.src[").next() == Some(matching));
    let mut hops: Vec<String> =
        shares.flat_map(|row| row.get("nexthops").unwrap().set_strings()).map(str::to_owned).collect();
    hops.sort();
    hops
}

fn set_ready(bench: &mut Bench, node: &str, ready: bool) {
    let status = if ready { "True" } else { "False" };
    bench.api.edit(
        &cluster(Kind::Node, node),
        json!({ "status": { "conditions": [{ "type": "Ready", "status": status }] } }),
    );
    bench.settle();
}

fn join_address(bench: &Bench, node: &str) -> String {
    bench.api.annotation(&cluster(Kind::Node, node), "ovn.kubernetes.io/ip_address").unwrap().to_owned()
}

#[test]
fn a_centralized_gateway_fails_over_in_one_change() {
    let mut bench = two_nodes();
    let spec = json!({ "cidrBlock": "10.60.0.0/16", "gatewayType": "centralized", "gatewayNode": "n-1,n-2" });
    add(&mut bench, &subnet("s"), spec);
    let matching = "ip4.src == 10.60.0.0/16";
    let (first, second) = (join_address(&bench, "n-1"), join_address(&bench, "n-2"));
    assert_eq!(gateway_hops(&bench, matching), [&*first]);
    assert_eq!(bench.api.get(&subnet("s")).unwrap()["status"]["activateGateway"], "n-1");
    let sent = bench.processes[0].transactions.len();
    set_ready(&mut bench, "n-1", false);
    assert_eq!(gateway_hops(&bench, matching), [&*second]);
    let changes: Vec<String> =
        bench.processes[0].transactions[sent..].iter().map(|operations| format!("{operations:?}")).collect();
    let touching: Vec<_> = changes.iter().filter(|text| text.contains("Logical_Router_Policy")).collect();
    assert_eq!(touching.len(), 1, "the new hop comes with the old one's end: {changes:#?}");
    assert_eq!(bench.api.get(&subnet("s")).unwrap()["status"]["activateGateway"], "n-2");
    // It stays where it is, also after a restart.
    set_ready(&mut bench, "n-1", true);
    restart(&mut bench, Families::V4);
    assert_eq!(gateway_hops(&bench, matching), [&*second]);
    // With no ready node the rows stay, and the subnet reports it.
    set_ready(&mut bench, "n-1", false);
    set_ready(&mut bench, "n-2", false);
    assert_eq!(gateway_hops(&bench, matching), [&*second]);
    assert!(status(&bench, &subnet("s"), "Ready").starts_with("False NoActiveGatewayFound"));
    set_ready(&mut bench, "n-1", true);
    assert_eq!(gateway_hops(&bench, matching), [&*first]);
    assert!(status(&bench, &subnet("s"), "Ready").starts_with("True"));
    // ECMP: both, then the one that is left.
    set_ready(&mut bench, "n-2", true);
    bench.api.edit(&subnet("s"), json!({ "spec": { "enableEcmp": true } }));
    bench.settle();
    let mut both = [first.clone(), second.clone()];
    both.sort();
    assert_eq!(gateway_hops(&bench, matching), both);
    // A ready but unreachable node is left out until it answers again.
    let process = bench.processes.len() - 1;
    let silent = |nodes: &[&str]| {
        Input::Silent(std::sync::Arc::new(nodes.iter().map(|node| (*node).into()).collect()))
    };
    bench.input(process, silent(&["n-2", "gone"]));
    bench.settle();
    assert_eq!(gateway_hops(&bench, matching), [&*first]);
    bench.input(process, silent(&["n-1", "n-2"]));
    bench.settle();
    assert_eq!(gateway_hops(&bench, matching), both, "that all are silent is no reason to stop");
    bench.input(process, silent(&[]));
    bench.settle();
    assert_eq!(gateway_hops(&bench, matching), both);
    bench.api.remove(&cluster(Kind::Node, "n-2"));
    bench.settle();
    assert_eq!(gateway_hops(&bench, matching), [first]);
}

#[test]
fn gateways_by_selector_follow_labels() {
    let mut bench = two_nodes();
    let spec = json!({ "cidrBlock": "10.60.0.0/16", "gatewayType": "centralized",
        "gatewayNodeSelectors": [{ "matchLabels": { "gw": "yes" } }] });
    add(&mut bench, &subnet("s"), spec);
    assert!(status(&bench, &subnet("s"), "Ready").starts_with("False NoReadyGateway"));
    let matching = "ip4.src == 10.60.0.0/16";
    assert!(gateway_hops(&bench, matching).is_empty());
    bench.api.edit(&cluster(Kind::Node, "n-2"), json!({ "metadata": { "labels": { "gw": "yes" } } }));
    bench.settle();
    assert_eq!(gateway_hops(&bench, matching), [join_address(&bench, "n-2")]);
    let compiled = bench.core().counters().compiled;
    bench.api.edit(&cluster(Kind::Node, "n-1"), json!({ "metadata": { "labels": { "other": "x" } } }));
    bench.settle();
    assert_eq!(bench.core().counters().compiled, compiled, "a label that nobody selects by compiles nothing");
}

/// The indexes of the first transactions that contain these strings.
fn places(bench: &Bench, from: usize, texts: &[&str]) -> Vec<Option<usize>> {
    let sent: Vec<String> =
        bench.processes[0].transactions[from..].iter().map(|operations| format!("{operations:?}")).collect();
    texts.iter().map(|text| sent.iter().position(|transaction| transaction.contains(text))).collect()
}

/// Kube-OVN and earlier releases have a port group and a policy for each subnet and node.
#[test]
fn rows_for_each_subnet_and_node_are_merged_make_before_break() {
    let mut bench = two_nodes();
    (0..300).for_each(|at| bench.add_pod(&format!("p-{at}"), "n-1"));
    bench.settle();
    let expected = all_rows(&bench);
    bench.processes[0].paused = true;
    let replica = bench.db.replica();
    let merged = replica.tables().flat_map(|table| table.rows());
    let merged: Vec<_> =
        merged.filter(|row| row.map_get("external_ids", "subnet") == Some("weir_distributed")).collect();
    let rename = |row: &&std::sync::Arc<ovsdb::Row>| {
        let ids = row.get("external_ids").unwrap().map_strings();
        let ids = ids.map(|(key, value)| (key, value.replace("weir_distributed", "ovn-default")));
        let column = if row.get("match").is_some() { "match" } else { "name" };
        Operation::update(&**row.table())
            .by_uuid(row.uuid)
            .column(column, row.str(column).unwrap().replace("weir_distributed", "ovn.default"))
            .column("external_ids", ovsdb::Value::string_map(ids))
            .build()
    };
    bench.transact(&merged.iter().map(rename).collect::<Vec<_>>());

    let process = lead(&mut bench, Families::V4);
    assert_eq!(all_rows(&bench), expected);
    let sent: Vec<_> = bench.processes[process].transactions.iter().map(|it| format!("{it:?}")).collect();
    let last_new =
        sent.iter().rposition(|text| text.contains("weir_distributed") || text.contains("\"ports\""));
    let first_old =
        sent.iter().position(|text| merged.iter().any(|row| text.contains(&row.uuid.to_string())));
    assert!(merged.len() == 4 && last_new.is_some() && last_new <= first_old, "{last_new:?} {first_old:?}");
}

#[test]
fn a_gateway_type_change_is_make_before_break() {
    let mut bench = two_nodes();
    add(&mut bench, &subnet("s"), json!({ "cidrBlock": "10.60.0.0/16", "namespaces": ["web"] }));
    for at in 0..150 {
        bench.add_pod(&format!("p-{at}"), "n-1");
    }
    bench.settle();
    let writes = bench.api.writes.iter().filter(|write| write.contains(" Pod ")).count();
    let uuid = |bench: &Bench, table: &str, column: &str, value: &str| {
        let replica = bench.db.replica();
        let mut rows = replica.table(table).unwrap().rows();
        rows.find(|row| row.str(column) == Some(value)).map(|row| row.uuid.to_string())
    };
    let group = uuid(&bench, "Port_Group", "name", "weir_distributed.n.1").unwrap();
    // Until there is a usable gateway, the pods keep the one they have.
    bench.api.edit(&subnet("s"), json!({ "spec": { "gatewayType": "centralized", "gatewayNode": "typo" } }));
    bench.settle();
    assert_eq!(egress_members(&bench, "n.1"), 150);
    let from = bench.processes[0].transactions.len();
    bench.api.edit(&subnet("s"), json!({ "spec": { "gatewayNode": "n-2" } }));
    bench.settle();
    let order = places(&bench, from, &["ip4.src == 10.60.0.0/16", &group]);
    assert!(matches!(order[..], [Some(made), Some(emptied)] if made <= emptied), "{order:?}");
    bench.api.edit(&subnet("s"), json!({ "spec": { "gatewayType": "distributed" } }));
    bench.settle();
    let from = bench.processes[0].transactions.len();
    bench.api.edit(&subnet("s"), json!({ "spec": { "gatewayType": "centralized", "gatewayNode": "n-2" } }));
    bench.settle();
    let new = "ip4.src == 10.60.0.0/16";
    let order = places(&bench, from, &[new, &group]);
    assert!(matches!(order[..], [Some(made), Some(emptied)] if made <= emptied), "{order:?}");
    assert_eq!(egress_members(&bench, "n.1"), 0);
    // And back: every pod is in its port group before the centralized policy is removed.
    let central = uuid(&bench, "Logical_Router_Policy", "match", new).unwrap();
    let from = bench.processes[0].transactions.len();
    bench.api.edit(&subnet("s"), json!({ "spec": { "gatewayType": "distributed" } }));
    bench.settle();
    let last_pod = bench.processes[0].transactions[from..]
        .iter()
        .rposition(|operations| format!("{operations:?}").contains("\"ports\""))
        .unwrap_or_default();
    let [Some(broken)] = places(&bench, from, &[&central])[..] else { panic!("no change") };
    assert!(last_pod <= broken, "{last_pod} {broken}");
    assert_eq!(egress_members(&bench, "n.1"), 150);
    let after = bench.api.writes.iter().filter(|write| write.contains(" Pod ")).count();
    assert_eq!(after, writes, "no pod is written to");
    assert!(bench.api.get(&subnet("s")).unwrap()["spec"]["gatewayNode"].as_str().is_none_or(str::is_empty));
}

#[test]
fn udp_replies_are_marked_only_on_the_kernel_datapath() {
    let mut bench = two_nodes();
    let marked = |bench: &Bench| -> Vec<String> {
        let replica = bench.db.replica();
        let switches = replica.rows("Logical_Switch");
        let with_rules =
            switches.filter(|row| row.get("qos_rules").is_some_and(|rules| rules.set_uuids().count() > 0));
        with_rules.map(|row| row.str("name").unwrap().to_owned()).collect()
    };

    for (userspace, expected) in [(Some(true), &[][..]), (None, &[]), (Some(false), &["ovn-default"])] {
        bench.processes.iter_mut().for_each(|process| process.paused = true);
        let process = bench.start_with(Core::new(Config { userspace, ..config(Families::V4) }));
        bench.elect(process);
        bench.settle();

        assert_eq!(marked(&bench), expected, "{userspace:?}");
    }

    super::edit(&mut bench, &subnet("ovn-default"), json!({ "spec": { "natOutgoing": false } }));
    assert_eq!(marked(&bench), [""; 0]);
}
