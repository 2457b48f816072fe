//! The controller on states that Kube-OVN and earlier releases stored, with a real ovsdb-server and northd.

use std::sync::Arc;

use ovsdb::{Replica, Row};
use serde_json::{Value, json};

use crate::rig::ovn::{End, Ovn, end, packet};
use crate::rig::{Controller, Rig, eventually};

const PODS: &str = "/api/v1/namespaces/bench/pods";
const IPS: &str = "/apis/kubeovn.io/v1/ips";

fn northbound(rig: &Rig) -> Replica {
    rig.database.dump("OVN_Northbound").unwrap()
}

fn rows(replica: &Replica) -> impl Iterator<Item = &Arc<Row>> {
    replica.tables().flat_map(|table| table.rows())
}

fn backends(rig: &Rig) -> String {
    rows(&northbound(rig)).filter_map(|row| row.map_get("vips", "10.100.0.1:80")).collect()
}

/// Whether an ACL replaces one that exempted nodes too widely: a private subnet's, which outranked policies, or the
/// one for egress to a pod's own node, which included its NodePorts.
fn narrows(new: &Row, old: &Row) -> bool {
    let parent = old.map_get("external_ids", "parent");
    let (Some(before), Some(after)) = (old.str("match"), new.str("match")) else { return false };
    let lowered = (old.i64("priority"), new.i64("priority")) == (Some(3000), Some(1001)) && before == after;
    let to_node = before
        .split_once(" && ")
        .is_some_and(|(node, pods)| pods.contains(".src == $node.") && after.contains(node));
    new.map_get("external_ids", "parent") == parent
        && (lowered || (to_node && new.i64("priority") == old.i64("priority")))
}

/// Whether an exemption of a node has a successor for the same address that names the node's port group.
fn names_ports(new: &Row, old: &Row) -> bool {
    let Some(group) = old.map_get("external_ids", "parent").filter(|name| name.starts_with("node.")) else {
        return false;
    };
    let [before, after] = [old, new].map(|row| {
        row.str("match").unwrap_or_default().replace("/32}", "").replace("/128}", "").replace('{', "")
    });
    ["direction", "action", "priority"].iter().all(|column| new.get(column) == old.get(column))
        && after.contains(&format!("port == @{group} "))
        && before.split(" && ").filter(|term| !term.contains('$')).all(|term| after.contains(term))
}

/// Whether a row is the `Sample` of such an exemption, or of the ACL for ClusterIPs. It goes with its ACL, and the
/// successor gets a new one.
fn samples_a_replaced_acl(sample: &Row, before: &Replica) -> bool {
    let mut acls =
        before.rows("ACL").filter(|acl| acl.get("sample_new") == Some(&ovsdb::Value::uuids([sample.uuid])));
    acls.any(|acl| {
        acl.map_get("external_ids", "parent")
            .is_some_and(|group| group.starts_with("node.") || group.starts_with("weir_inner_"))
            || acl.str("match").is_some_and(|text| text.contains("$weir_cluster_ips_"))
    })
}

/// Whether the ACL for unserved ports of ClusterIPs has a successor that differs only in sparing allowed connections.
fn rejects_new_connections(new: &Row, old: &Row) -> bool {
    let Some(before) = old.str("match").filter(|text| text.contains("$weir_cluster_ips_")) else {
        return false;
    };
    let kept = ["direction", "action", "priority", "options", "external_ids"];
    new.str("match") == Some(&format!("{before} && reg0[10] == 0"))
        && kept.iter().all(|column| new.get(column) == old.get(column))
}

/// Whether a policy of an EgressIP has a successor that differs only in sparing replies.
fn skips_replies(new: &Row, old: &Row) -> bool {
    old.str("match").is_some_and(|before| new.str("match") == Some(&format!("{before} && pkt.mark[5] == 0")))
        && ["action", "priority", "nexthops"].iter().all(|column| new.get(column) == old.get(column))
}

/// Whether an ACL of a link's way out has a successor below those for private ranges.
fn is_ranked_lower(new: &Row, old: &Row) -> bool {
    old.map_get("external_ids", "parent").is_some_and(|switch| switch.starts_with("weir_inner_"))
        && ["direction", "action", "match", "external_ids"]
            .iter()
            .all(|column| new.get(column) == old.get(column))
        && new.i64("priority") == old.i64("priority").map(|priority| priority - 2)
}

/// Whether the ACL for open connections to a shared Service's namespace has a successor for that Service's pods.
fn narrows_open_connections(new: &Row, old: &Row) -> bool {
    let [before, after] = [old, new].map(|row| row.str("match").and_then(|text| text.split_once(".ip")));
    before.zip(after).is_some_and(|((old_sets, old_rest), (new_sets, new_rest))| {
        old_sets.contains("$weir_link_clients_")
            && new_sets.contains("$weir_link_connected_")
            && old_rest == new_rest
    })
}

/// Whether a row is an address set of such a namespace, to which no rule refers any more.
fn is_unused_set(old: &Row, after: &Replica) -> bool {
    let name = old.str("name").filter(|name| name.starts_with("weir_link_clients_"));
    name.is_some_and(|name| rows(after).filter_map(|row| row.str("match")).all(|text| !text.contains(name)))
}

/// Starts on a stored state and checks that no address changes. Returns the rows that were deleted
/// without a successor.
async fn open(state: &str, flags: &[&str]) -> (Rig, Controller, Vec<Arc<Row>>) {
    open_with(state, flags, &[]).await
}

/// Like [`open`], with environment variables.
async fn open_with(
    state: &str,
    flags: &[&str],
    variables: &[(&str, &str)],
) -> (Rig, Controller, Vec<Arc<Row>>) {
    let read = |file: &str| -> Value {
        let path = format!("{}/tests/stored/{state}/{file}.json", env!("CARGO_MANIFEST_DIR"));
        serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
    };
    let rig = Rig::new().await;
    let result = rig.database.call("transact", &read("northbound")).unwrap();
    assert!(!result.to_string().contains("error"), "{result}");
    read("objects").as_array().unwrap().iter().for_each(|object| rig.apply(object.clone()));
    let (before, ips, pods) = (northbound(&rig), rig.api.all(IPS), rig.api.all("/api/v1/pods"));

    let mut command = rig.command(flags);
    command.envs(variables.iter().copied());
    let controller = rig.spawn(command).await;
    eventually("ready", async || controller.get("/readyz").await.0 == 200).await;
    rig.settled(&controller).await;
    let isolation = &controller.call("status", json!([])).await["core"]["isolation"];
    assert_eq!(*isolation, json!({ "vpc_namespaces": "enforce", "warnings": [] }));
    let now = |collection: &str, old: &Value| {
        rig.api.get(&format!("{collection}/{}", old["metadata"]["name"].as_str().unwrap())).unwrap()
    };
    for ip in &ips {
        assert_eq!(now(IPS, ip)["spec"], ip["spec"]);
    }
    for pod in pods.iter().filter(|pod| pod["metadata"]["annotations"]["ovn.kubernetes.io/routed"] == "true")
    {
        let pods = format!("/api/v1/namespaces/{}/pods", pod["metadata"]["namespace"].as_str().unwrap());
        let (found, mut expected) = (now(&pods, pod), pod.clone());
        if pod["metadata"]["name"] == "vpc-nat-gw-blue-0" {
            expected["metadata"]["annotations"]["ovn.kubernetes.io/vpc_nat_gw_init"] = "true".into();
            expected["metadata"]["resourceVersion"] = found["metadata"]["resourceVersion"].clone();
        }
        assert_eq!(found, expected);
    }
    let (after, mut deleted) = (northbound(&rig), Vec::new());
    for old in rows(&before) {
        match after.row(old.table(), &old.uuid) {
            Some(new) if old.table().ends_with("_Port") => {
                for column in ["addresses", "mac", "networks", "tag"] {
                    assert_eq!(old.get(column), new.get(column), "{old:?}");
                }
            }
            Some(_) => {}
            None if rows(&after).any(|new| narrows(new, old) || names_ports(new, old))
                || samples_a_replaced_acl(old, &before)
                || rows(&after)
                    .any(|new| is_ranked_lower(new, old) || narrows_open_connections(new, old))
                || is_unused_set(old, &after)
                || rows(&after).any(|new| skips_replies(new, old))
                || is_divided(old, &after)
                || is_merged(old, &after)
                || rows(&after).any(|new| rejects_new_connections(new, old)) => {}
            None => deleted.push(old.clone()),
        }
    }
    (rig, controller, deleted)
}

async fn add_pod(rig: &Rig, name: &str, app: &str, subnet: &str) -> End {
    let metadata = json!({ "name": name, "labels": { "app": app }, "annotations": { "ovn.kubernetes.io/logical_switch": subnet } });
    rig.api.create(PODS, json!({ "metadata": metadata, "spec": { "nodeName": "fake-000" } }));
    let annotations = || rig.api.get(&format!("{PODS}/{name}")).unwrap()["metadata"]["annotations"].clone();
    eventually("the pod is routed", async || annotations()["ovn.kubernetes.io/routed"] == "true").await;
    end(&format!("{name}.bench"), &annotations())
}

/// The Service, both policies and the underlay subnet follow new pods, and the SecurityGroup and the
/// SwitchLBRule are served.
async fn assert_maintained(rig: &Rig, controller: Controller) {
    assert_eq!(backends(rig), "10.16.0.5:8080");
    let web = add_pod(rig, "new-web", "bench", "ovn-default").await;
    let other = add_pod(rig, "new-other", "other", "ovn-default").await;
    let underlay = add_pod(rig, "new-underlay", "bench", "wire").await;
    assert_eq!(underlay.ips, ["10.33.0.4"], "after the gateway, the router and the stored pod");
    let ovn = Ovn::start(&rig.database);
    ovn.sync();
    ovn.sync();

    let recomputes = ovn.recomputes();
    let slice = "/apis/discovery.k8s.io/v1/namespaces/bench/endpointslices/web-1";
    rig.api.patch(slice, json!({ "endpoints": [{ "addresses": web.ips }] }));
    eventually("the VIP has the new backend", async || backends(rig) == format!("{}:8080", web.ips[0])).await;
    ovn.sync();
    assert_eq!(ovn.recomputes(), recomputes, "northd handles a backend change incrementally");

    let router = ovn.router_mac("ovn-cluster-wire");
    let reaches = |to: &End, port: u16| {
        let packet =
            packet(&underlay, &router, &to.ips[0]).replace("tcp.dst == 80", &format!("tcp.dst == {port}"));
        ovn.delivers(&packet, &to.port)
    };
    assert_eq!([reaches(&web, 8080), reaches(&web, 80), reaches(&other, 8080)], [true, false, false]);
    let replica = northbound(rig);
    let named = |name: &str| rows(&replica).find(|row| row.str("name") == Some(name)).expect(name);
    for group in ["ovn.sg.web", "ovn.sg.kubeovn_deny_all"] {
        assert_eq!(named(group).get("ports"), Some(&ovsdb::Value::uuids([named("grouped.bench").uuid])));
    }
    let with_vip = rows(&replica).filter(|row| row.map_get("vips", "10.16.8.8:80").is_some());
    assert_eq!(with_vip.map(|row| row.str("name")).collect::<Vec<_>>(), [Some("slr-inner_tcp")]);

    controller.quiet().await;
    controller.stop().await;
    let again = rig.start(&[]).await;
    again.writing().await;
    again.quiet().await;
    assert_eq!(again.transactions().await, 1, "only the epoch token");
}

#[tokio::test(flavor = "multi_thread")]
async fn kube_ovn_is_taken_over_and_maintained() {
    let (rig, controller, deleted) = open("kube-ovn-1.16.2", &[]).await;
    let replica = northbound(&rig);
    for row in deleted {
        let id = |key| row.map_get("external_ids", key);
        let rewritten = match &**row.table() {
            // A policy's drop for egress moves below the pass to a baseline policy.
            "ACL" if row.str("action") == Some("drop") && row.i64("priority") == Some(2000) => rows(&replica)
                .any(|new| {
                    ["action", "direction", "match"].iter().all(|column| new.str(column) == row.str(column))
                        && new.i64("priority") == Some(1999)
                }),
            // So the exemption for a pod's own node becomes that pass.
            "ACL" if row.str("direction") == Some("from-lport") && row.i64("priority") == Some(3000) => {
                rows(&replica).any(|new| {
                    new.map_get("external_ids", "parent") == id("parent") && new.str("action") == Some("pass")
                })
            }
            "ACL" => {
                id("parent").is_some_and(|group| group.ends_with(".bench"))
                    && row.str("action") != Some("drop")
                    || id("parent").is_some_and(|group| group.starts_with("ovn.sg."))
                        && row.str("action") != Some("drop")
            }
            "Address_Set" => {
                id("np").or(id("isU2OOverlayCIDRs")).is_some()
                    || row.str("name") == Some("wire.u2o_exclude_ip.ip6")
            }
            "Logical_Router_Static_Route" => row.str("policy") == Some("src-ip"),
            _ => false,
        };
        assert!(rewritten, "lost {row:?}");
    }
    assert_maintained(&rig, controller).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_format_1_opens_whole() {
    let (rig, controller, deleted) = open("weir-381d3c4", &[]).await;
    // Only the ACL that let the pods of a private subnet out.
    let deleted: Vec<_> = deleted.iter().map(|row| (row.str("match"), row.str("action"))).collect();
    assert_eq!(deleted, [(Some(r#"outport == "walled-ovn-cluster""#), Some("allow-stateless"))]);
    for subnet in rig.api.all("/apis/kubeovn.io/v1/subnets") {
        assert_eq!(subnet["status"]["acceptedSpec"]["cidrBlock"], subnet["spec"]["cidrBlock"]);
    }
    assert_maintained(&rig, controller).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_format_2_opens_whole() {
    let flags = [
        "--default-cidr=10.16.0.0/16,fd00:10:16::/112",
        "--node-switch-cidr=100.64.0.0/16,fd00:100:64::/112",
        "--service-cluster-ip-range=10.96.0.0/12,fd00:10:96::/112",
        "--enable-anp",
        "--image=weir/weir:v0.1.0",
    ];
    let (_rig, controller, deleted) = open("weir-3d508cd", &flags).await;
    assert!(deleted.is_empty(), "lost {deleted:#?}");
    assert_eq!(controller.call("verify", json!([])).await["differences"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_format_3_opens_whole() {
    let ready = [("tenant-networks", 2), ("host-firewalls", 1), ("ippools", 5), ("subnets", 12)];
    assert_lab_opens_whole("weir-787f35fb", "v0.2.0", &ready).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_format_4_opens_whole() {
    let ready = [("tenant-networks", 3), ("vpc-egress-gateways", 2), ("ippools", 2), ("subnets", 11)];
    assert_lab_opens_whole("weir-ea14a21f", "v0.3.0", &ready).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn storage_format_5_opens_whole() {
    let ready = [
        ("tenant-networks", 1),
        ("tenant-network-classes", 2),
        ("egress-ips", 1),
        ("ippools", 4),
        ("subnets", 10),
    ];
    assert_lab_opens_whole("weir-438b8984", "v0.4.0", &ready).await;
}

/// Opens the state of a dual-stack lab with flow records. `ready` has the number of objects of some kinds.
async fn assert_lab_opens_whole(state: &str, tag: &str, ready: &[(&str, usize)]) {
    let flags = [
        "--default-cidr=10.16.0.0/16,fd00:10:16::/112",
        "--node-switch-cidr=100.64.0.0/16,fd00:100:64::/112",
        "--service-cluster-ip-range=10.96.0.0/12,fd00:10:96::/112",
        "--enable-anp",
        &format!("--image=docker.io/weir/weir:{tag}"),
    ];
    let variables = [("WEIR_FLOWS", "true"), ("OVS_DATAPATH_TYPE", "netdev")];
    let (rig, controller, deleted) = open_with(state, &flags, &variables).await;

    assert!(deleted.is_empty(), "lost {deleted:#?}");
    assert_eq!(controller.call("verify", json!([])).await["differences"], 0);
    for &(plural, count) in ready {
        let objects = rig.api.all(&format!("/apis/kubeovn.io/v1/{plural}"));
        assert_eq!(objects.len(), count, "{plural}");
        for object in objects {
            let conditions = object["status"]["conditions"].as_array().unwrap();
            assert!(conditions.iter().any(|it| it["type"] == "Ready" && it["status"] == "True"), "{object}");
        }
    }
}

/// Whether a policy with several next hops has become one for each, and these cover all its sources.
fn is_divided(old: &Row, after: &Replica) -> bool {
    let hops = |row: &Row| -> Vec<String> {
        row.get("nexthops").iter().flat_map(|it| it.set_strings()).map(String::from).collect()
    };
    let prefix = format!("{} && ", old.str("match").unwrap_or_default());
    let (mut found, mut sources) = (Vec::new(), std::collections::BTreeSet::new());
    for new in rows(after).filter(|new| new.i64("priority") == old.i64("priority")) {
        if let Some((_, bits)) =
            new.str("match").and_then(|text| text.strip_prefix(&prefix)?.split_once("[0..5] == {"))
        {
            found.extend(hops(new));
            sources.extend(bits.trim_end_matches('}').split(", "));
        }
    }
    found.sort();
    found == hops(old) && sources.len() == 64
}

/// Whether a distributed subnet's port group or policy for a node has become part of the one that all subnets share.
fn is_merged(old: &Row, after: &Replica) -> bool {
    let node =
        old.map_get("external_ids", "node").filter(|_| old.map_get("external_ids", "subnet").is_some());
    rows(after).any(|new| {
        let id = |key| new.map_get("external_ids", key);
        let holds = |port| new.set("ports").is_some_and(|ports| ports.contains(port));
        (new.table(), id("subnet"), id("node")) == (old.table(), Some("weir_distributed"), node)
            && ["priority", "nexthops"].iter().all(|column| new.get(column) == old.get(column))
            && old.set("ports").into_iter().flatten().all(holds)
    })
}
