//! Takeover of a Kube-OVN cluster, with a real northbound database, ovn-northd, and two nodes running
//! ovn-controller and ovs-vswitchd. Every node's flows must stay identical, except for the policies added for
//! the default VPC's peering, source route, Vips and replies to nodes, port security, and the meters on packets to
//! ovn-controller.

#[path = "../core/src/tests/golden/kube_ovn.rs"]
mod kube_ovn;

use std::time::Duration;

use controller_core::model::resource::Resource;
use ovsdb::{Options, Session};
use serde_json::json;

use crate::rig;
use crate::rig::Rig;
use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;

/// Those for incoming packets, neighbor discovery and outgoing packets.
const PORT_SECURITY_TABLES: [&str; 3] = ["table=73,", "table=74,", "table=75,"];

/// The collection path of a kind.
fn collection(kind: &str, namespace: &str) -> String {
    let resource = Resource::find(kind).expect(kind);
    if namespace.is_empty() { resource.collection() } else { resource.parent(namespace) }
}

/// A flow without its meter. Metering DHCP replaces a logical flow, and with it the ID of its conjunction.
fn unmetered(flow: &str) -> String {
    let without = |flow: &str, key: &str| -> String {
        flow.split(key).map(|part| part.trim_start_matches(|next: char| next.is_ascii_digit())).collect()
    };
    let flow = without(flow, ",meter_id=");
    if flow.contains("tp_dst=67 ") { without(&without(&flow, "conj_id="), "conjunction(") } else { flow }
}

async fn cluster() -> Rig {
    let rig = Rig::new().await;
    for (kind, namespace, name, mut body) in kube_ovn::objects() {
        rig.api.install(&collection(kind, ""));
        body["metadata"]["name"] = name.into();
        rig.api.create(&collection(kind, namespace), body);
    }
    // Installed without objects.
    rig.api.install("/apis/kubevirt.io/v1/virtualmachineinstancemigrations");
    rig.api.install("/apis/apps/v1/deployments");
    let (session, mut events) = Session::connect(
        Options::new(vec![rig.database.endpoint()], "OVN_Northbound").table("Logical_Switch", ["name"]),
    );
    tokio::spawn(async move { while events.next().await.is_some() {} });
    assert!(session.synced().await);
    // Omit the rows that Weir removes on takeover (see docs/reference/compatibility.md).
    session.transact(kube_ovn::rows(false)).await.unwrap();
    // Weir sets this on a router that has only an external network. `costs.rs` checks its effect with packets.
    let option = json!(["options", "insert", ["map", [["always_learn_from_arp_request", "false"]]]]);
    let mutation = json!({ "op": "mutate", "table": "Logical_Router", "where": [["name", "==", "out"]], "mutations": [option] });
    rig.database.call("transact", &json!(["OVN_Northbound", mutation])).unwrap();
    rig
}

#[tokio::test(flavor = "multi_thread")]
async fn real_takeover_leaves_the_flows_of_every_node_unchanged() {
    let rig = cluster().await;
    let ovn = Ovn::start(&rig.database);
    let nodes: Vec<Chassis> = kube_ovn::NODES
        .iter()
        .zip(kube_ovn::ON_NODE)
        .map(|((node, ip, _), (_, ports))| Chassis::start(&ovn, node, ip, ports))
        .collect();
    let settled = || {
        let result = tokio::task::block_in_place(|| ovn.sync_nodes());
        if let Err(error) = result {
            panic!("{error}\n{}", nodes.iter().map(Chassis::logs).collect::<Vec<_>>().join("\n"));
        }
        nodes.iter().map(Chassis::flows).collect::<Vec<_>>()
    };
    for port in kube_ovn::ON_NODE.iter().flat_map(|(_, ports)| *ports) {
        tokio::task::block_in_place(|| ovn.wait_up(port));
    }
    let before = settled();
    assert!(before == settled(), "nothing changes by itself");
    for (flows, (node, _)) in before.iter().zip(kube_ovn::ON_NODE) {
        assert!(flows.len() > 1_000, "{node} has its flows: {}", flows.len());
    }
    rig.api.forget_requests();
    let controller = rig.start(&[]).await;
    controller.quiet().await;
    let metered = |flows: &Vec<String>| flows.iter().any(|flow| flow.contains("meter_id="));
    rig::eventually("the meters apply", async || settled().iter().all(metered)).await;
    let after = settled();
    for ((before, after), (node, _)) in before.iter().zip(&after).zip(kube_ovn::ON_NODE) {
        let secures = |flow: &&String| {
            PORT_SECURITY_TABLES.iter().any(|table| flow.starts_with(table)) && !before.contains(flow)
        };
        assert!(after.iter().any(|flow| secures(&flow)), "{node} has no port security");
        let added = |flow: &&String| {
            secures(flow)
                || (flow.contains("priority=30001,") && flow.contains(",tp_dst=0xf000/0xf000 "))
                || flow.contains("priority=29001,")
                || (flow.contains("priority=1,") && flow.contains("nw_src=10.16.0.10,"))
        };
        // An ECMP gateway's flow, its group and the flows of two members become one flow for each class of sources.
        let is_policy =
            |flow: &&String| flow.contains("priority=29000,") && flow.contains("nw_src=10.30.0.0/16 ");
        let table = before.iter().find(is_policy).and_then(|flow| flow.split(['=', ',']).nth(1)).unwrap();
        let next = table.parse::<u8>().unwrap() + 1;
        let bucket = format!(
            "bucket_id:1,weight:100,actions=set_field:0x2000000000000/0xffff000000000000->xreg4,resubmit(,{next})"
        );
        let member = format!("table={next}, priority=100,reg8=");
        let hashed = |flow: &&String| is_policy(flow) || flow.contains(&bucket) || flow.starts_with(&member);
        let pinned = |flow: &&String| flow.contains("priority=29000,") && flow.contains("/255.255.0.63 ");
        assert_eq!((before.iter().filter(hashed).count(), after.iter().filter(pinned).count()), (4, 64));
        let of_vip = |flow: &&String| {
            let sources = ["nw_src=10.16.0.40 ", "nw_src=10.16.0.41 "];
            flow.contains("priority=29000,") && sources.iter().any(|source| flow.contains(source))
        };
        assert_eq!(after.iter().filter(of_vip).count(), 2, "each Vip leaves through this node alone");
        let before =
            &before.iter().filter(|flow| !hashed(flow)).map(|flow| unmetered(flow)).collect::<Vec<_>>();
        let after = &after
            .iter()
            .filter(|flow| !added(flow) && !pinned(flow) && !of_vip(flow))
            .map(|flow| unmetered(flow))
            .collect::<Vec<_>>();
        let only = |a: &[String], b: &[String]| {
            a.iter().filter(|line| !b.contains(line)).take(20).cloned().collect::<Vec<_>>().join("\n")
        };
        assert!(before == after, "{node}: gone\n{}\nnew\n{}", only(before, after), only(after, before));
    }
    let pods: Vec<String> = rig.api.writes().into_iter().filter(|write| write.contains("/pods/")).collect();
    assert_eq!(pods, Vec::<String>::new());
    // Check that the comparison can fail: deleting a pod changes its node's flows.
    rig.api.delete("/api/v1/namespaces/web/pods/c-0");
    rig::eventually("the port is gone", async || !rig.has_port("c-0.web").await).await;
    controller.quiet().await;
    assert_ne!(settled()[1], after[1]);
    assert_eq!(
        rig.api.get("/apis/kubeovn.io/v1/ips/db-1.web").unwrap()["spec"]["podType"],
        json!("StatefulSet")
    );
    // ovn-northd survives the removal of a BFD port that has a foreign session.
    let off = json!({ "spec": { "bfdPort": { "enabled": false } } });
    rig.api.patch("/apis/kubeovn.io/v1/vpcs/blue", off);
    rig::eventually("the port is gone", async || !rig.has_router_port("bfd@blue").await).await;
    controller.quiet().await;
    settled();
    drop((nodes, ovn));
    tokio::time::timeout(Duration::from_secs(20), controller.stop()).await.unwrap();
}
