//! Chassis tagging and cleanup in a real southbound database.

use std::collections::BTreeMap;

use ovsdb::testing::real::{Root, Server};
use ovsdb::{Event, Operation, Options, Session, Uuid, Value as Column};
use serde_json::json;

use crate::rig::{NODES, Rig, eventually};

struct Southbound(Server);

impl Southbound {
    fn new() -> Self {
        let root = Root::from_env().unwrap();
        Self(Server::start(&root.file("usr/share/ovn/ovn-sb.ovsschema").unwrap()).unwrap())
    }

    fn options(&self) -> Options {
        Options::new(vec![self.0.endpoint()], "OVN_Southbound")
            .table("Chassis", ["name", "external_ids"])
            .table("Chassis_Private", ["name"])
    }

    /// Registers a chassis, as ovn-controller does.
    async fn register(&self, name: &str, host: &str, address: &str) {
        let (session, mut events) = Session::connect(self.options());
        while !matches!(events.next().await.unwrap(), Event::Replaced { .. }) {}
        tokio::spawn(async move { while events.next().await.is_some() {} });
        let encap = Uuid::new_v4();
        let rows = vec![
            Operation::insert("Encap")
                .uuid(encap)
                .column("type", "geneve")
                .column("ip", address)
                .column("chassis_name", name)
                .build(),
            Operation::insert("Chassis")
                .column("name", name)
                .column("hostname", host)
                .column("encaps", Column::uuids([encap]))
                .build(),
            Operation::insert("Chassis_Private").column("name", name).build(),
        ];
        session.transact(rows).await.unwrap();
    }

    /// Chassis by name, with the node of their tag; and names in `Chassis_Private`.
    async fn content(&self) -> (BTreeMap<String, String>, Vec<String>) {
        let (_session, mut events) = Session::connect(self.options());
        loop {
            let Event::Replaced { replica, .. } = events.next().await.unwrap() else { continue };
            let text = |row: &ovsdb::Row, column: &str| row.str(column).unwrap().to_owned();
            let chassis = replica.table("Chassis").unwrap().rows().map(|row| {
                let managed = row.map_get("external_ids", "vendor") == Some("kube-ovn");
                let node = row.map_get("external_ids", "node").filter(|_| managed).unwrap_or_default();
                (text(row, "name"), node.to_owned())
            });
            let mut private: Vec<_> =
                replica.table("Chassis_Private").unwrap().rows().map(|row| text(row, "name")).collect();
            private.sort();
            return (chassis.collect(), private);
        }
    }

    async fn becomes(&self, expected: &[(&str, &str)]) {
        let expected: BTreeMap<String, String> =
            expected.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect();
        eventually(&format!("chassis are {expected:?}"), async || {
            let (chassis, private) = self.content().await;
            chassis == expected && private == expected.keys().cloned().collect::<Vec<_>>()
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn real_one_chassis_per_node_and_foreign_ones_untouched() {
    let rig = Rig::new().await;
    let southbound = Southbound::new();
    for (node, number) in [("n1", 1), ("n2", 2)] {
        rig.node(node, &format!("192.0.2.{number}"));
        southbound.register(&format!("chassis-{node}"), node, &format!("198.51.100.{number}")).await;
    }
    southbound.register("former-n2", "n2", "198.51.100.12").await;
    southbound.register("gateway", "edge.example", "198.51.100.99").await;
    let address = format!("--ovn-sb-addr=unix:{}", southbound.0.socket().display());
    let controller = rig.start(&[&address]).await;
    southbound.becomes(&[("chassis-n1", "n1"), ("chassis-n2", "n2"), ("gateway", "")]).await;

    // The node returns with a new system-id while its old ovn-controller is still running.
    southbound.register("second-n1", "n1", "198.51.100.21").await;
    let announce = json!({"metadata": {"annotations": {"ovn.kubernetes.io/chassis": "second-n1"}}});
    rig.api.patch(&format!("{NODES}/n1"), announce);
    southbound.becomes(&[("second-n1", "n1"), ("chassis-n2", "n2"), ("gateway", "")]).await;
    southbound.register("chassis-n1", "n1", "198.51.100.1").await;
    southbound.becomes(&[("second-n1", "n1"), ("chassis-n2", "n2"), ("gateway", "")]).await;
    eventually("the node has an event", async || {
        rig.api.all("/api/v1/events").iter().any(|event| {
            event["reason"] == "DuplicateChassis"
                && event["involvedObject"]["name"] == "n1"
                && event["message"].as_str().unwrap().contains("chassis-n1")
        })
    })
    .await;

    // Two nodes with one system-id, as after cloning a disk.
    rig.node("n3", "192.0.2.3");
    let announce = json!({"metadata": {"annotations": {"ovn.kubernetes.io/chassis": "chassis-n2"}}});
    rig.api.patch(&format!("{NODES}/n3"), announce);
    eventually("the conflict is reported", async || {
        let events = rig.api.all("/api/v1/events");
        events.iter().any(|e| e["reason"] == "ChassisConflict" && e["involvedObject"]["name"] == "n3")
    })
    .await;
    rig.api.delete(&format!("{NODES}/n3"));

    // Deleting a node deletes its chassis.
    rig.api.delete(&format!("{NODES}/n2"));
    southbound.becomes(&[("second-n1", "n1"), ("gateway", "")]).await;
    let status = controller.call("status", json!([])).await;
    assert_eq!(status["southbound"]["synced"], true, "{status:#}");
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tunnel_address_passes_to_the_node_that_has_it() {
    let (rig, southbound) = (Rig::new().await, Southbound::new());
    let announce = |node: &str, chassis: &str, host: u8, ready: &str| {
        let annotations =
            json!({crds::keys::CHASSIS: chassis, crds::keys::TUNNEL_IPS: format!("198.51.100.{host}")});
        let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
        rig.api.patch(
            &format!("{NODES}/{node}"),
            json!({"metadata": {"annotations": annotations}, "status": status}),
        );
    };
    for (node, chassis, host) in [("n1", "a", 1), ("n2", "b", 2), ("n3", "c", 3), ("n4", "d", 4)] {
        rig.node(node, &format!("192.0.2.{host}"));
        announce(node, chassis, host, "True");
        southbound.register(chassis, node, &format!("198.51.100.{host}")).await;
    }
    southbound.register("gateway", "edge.example", "198.51.100.99").await;
    let _controller = rig.start(&[&format!("--ovn-sb-addr=unix:{}", southbound.0.socket().display())]).await;

    // n1 is reinstalled. It then gets the addresses of a host that is no node, and of a live node.
    announce("n1", "new", 1, "True");
    let others = [("b", "n2"), ("c", "n3"), ("d", "n4"), ("gateway", "")];
    southbound.becomes(&others).await;
    for (host, holder) in [(99, "gateway of edge.example"), (2, "b of n2")] {
        announce("n1", "new", host, "True");
        let reports = |event: &serde_json::Value| {
            event["reason"] == "ChassisConflict" && event["message"].to_string().contains(holder)
        };
        eventually("the conflict is reported", async || rig.api.all("/api/v1/events").iter().any(reports))
            .await;
        southbound.becomes(&others).await;
    }
    announce("n2", "b", 2, "Unknown");
    southbound.becomes(&others[1..]).await;

    // Two nodes swap their addresses.
    announce("n3", "c", 4, "True");
    announce("n4", "d", 3, "True");
    southbound.becomes(&others[3..]).await;
}
