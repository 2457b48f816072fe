//! Meters, and the start of a controller that may not list a kind.

use serde_json::json;
use test_support::api::Faults;

use super::API;
use crate::rig::{Rig, eventually};

/// The name of a switch's `Copp` row, and the numbers of such rows and of meters.
fn limits(rig: &Rig, switch: &str) -> (Option<String>, [usize; 2]) {
    let replica = rig.database.dump("OVN_Northbound").unwrap();
    let switch = replica.table("Logical_Switch").unwrap().rows().find(|row| row.str("name") == Some(switch));
    let copp = switch.and_then(|row| replica.row("Copp", &row.get("copp")?.set_uuids().next()?)?.str("name"));
    (copp.map(Into::into), ["Copp", "Meter"].map(|table| replica.table(table).unwrap().len()))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_switch_and_router_has_meters_of_its_own() {
    let rig = Rig::new().await;
    rig.apply(
        json!({ "kind": "Subnet", "metadata": { "name": "a" }, "spec": { "cidrBlock": "10.1.0.0/24" } }),
    );
    let controller = rig.start(&[]).await;
    eventually("they are attached", async || {
        limits(&rig, "a") == (Some("weir_limit_switch_a".into()), [4, 12])
    })
    .await;
    rig.api.delete(&format!("{API}/subnets/a"));
    eventually("they go with the switch", async || limits(&rig, "a") == (None, [3, 9])).await;

    let own = json!([
        "OVN_Northbound",
        { "op": "insert", "table": "Copp", "uuid-name": "own", "row": { "name": "own" } },
        { "op": "update", "table": "Logical_Switch", "where": [["name", "==", "join"]], "row": { "copp": ["named-uuid", "own"] } },
    ]);
    rig.database.call("transact", &own).unwrap();
    controller.stop().await;
    let _controller = rig.start(&["--control-plane-rate=0"]).await;
    eventually("only the administrator's row stays", async || {
        limits(&rig, "join") == (Some("own".into()), [1, 0])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forbidden_kind_keeps_its_rows_until_it_is_listed() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    rig.apply(json!({ "kind": "SecurityGroup", "metadata": { "name": "g" }, "spec": { "allowSameGroupTraffic": true } }));
    let controller = rig.start(&[]).await;
    rig.settled(&controller).await;
    controller.stop().await;
    let acls = || rig.database.dump("OVN_Northbound").unwrap().table("ACL").unwrap().len();
    let before = acls();

    rig.api.faults(Faults { forbid: Some("/security-groups".into()), ..Faults::default() });
    let controller = rig.start(&[]).await;
    rig.pod("new", "n1");
    rig.routed("new").await;
    controller.quiet().await;
    assert!(before > 0 && acls() == before);
    assert_eq!(controller.call("status", json!([])).await["core"]["unreadable"], json!(["security-groups"]));

    rig.api.delete(&format!("{API}/security-groups/g"));
    rig.api.faults(Faults::default());
    eventually("the deleted group's rows go", async || acls() == 0).await;
}
