//! The limits on tracked connections, from the northbound database to a node's, through a real ovn-controller.

use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;
use crate::rig::{Rig, eventually};

/// A node with the port `first`, which is limited to 100 connections.
///
/// The ports `second` and `third` are not plugged in. Each has a switch of its own, since a switch's first port on a
/// node makes ovn-controller recompute its zones.
async fn node_with_limit(ovn: &Ovn<'_>) -> Option<Chassis> {
    // The ovn-controller of Debian's stable suite is not corrected.
    if !ovn.has_patch("follow-zone-limits") {
        return None;
    }

    for port in ["first", "second", "third"] {
        ovn.apply(&format!("ls-add {port}-switch -- lsp-add {port}-switch {port}"));
    }
    let chassis = Chassis::start(ovn, "n1", "192.0.2.1", &["first"]);
    ovn.wait_up("first");
    ovn.sync_nodes().unwrap();

    set_limit(ovn, "first", 100);
    expect_limits(&chassis, &[100]).await;
    Some(chassis)
}

fn set_limit(ovn: &Ovn<'_>, port: &str, limit: u32) {
    ovn.apply(&format!("set Logical_Switch_Port {port} options:ct-zone-limit={limit}"));
}

fn remove_limit(ovn: &Ovn<'_>, port: &str) {
    ovn.apply(&format!("remove Logical_Switch_Port {port} options ct-zone-limit"));
}

/// The arguments of `ovs-vsctl` that plug a port in.
fn plug(port: &str) -> String {
    format!("add-port br-int {port} -- set Interface {port} type=dummy external_ids:iface-id={port}")
}

async fn expect_limits(chassis: &Chassis, expected: &[u32]) {
    eventually(&format!("the node's limits are {expected:?}"), async || {
        let listed = chassis.vsctl("--bare --columns=limit list CT_Zone");
        let mut limits: Vec<u32> = listed.split_whitespace().map(|limit| limit.parse().unwrap()).collect();
        limits.sort_unstable();
        limits == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_can_be_removed_after_another_switch_came() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    let Some(chassis) = node_with_limit(&ovn).await else { return };

    chassis.vsctl(&plug("second"));
    ovn.wait_up("second");
    remove_limit(&ovn, "first");
    expect_limits(&chassis, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_limit_that_changes_in_a_recompute_is_applied() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    let Some(chassis) = node_with_limit(&ovn).await else { return };

    chassis.in_a_recompute(|| set_limit(&ovn, "first", 50));
    expect_limits(&chassis, &[50]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_takes_over_a_zone_has_its_own_limit() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    let Some(chassis) = node_with_limit(&ovn).await else { return };
    set_limit(&ovn, "second", 200);
    set_limit(&ovn, "third", 300);

    // ovn-controller handles two ports in the order of their names' hashes, so one pair is swapped both ways.
    let mut leaving = "p0";
    for (port, limit) in [("second", 200), ("third", 300), ("second", 200)] {
        chassis.vsctl(&format!("del-port {leaving} -- {}", plug(port)));
        ovn.wait_up(port);
        ovn.sync_nodes().unwrap();
        expect_limits(&chassis, &[limit]).await;
        leaving = port;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn limits_follow_what_changed_while_ovn_controller_was_down() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    let Some(mut chassis) = node_with_limit(&ovn).await else { return };

    chassis.without_controller(|| set_limit(&ovn, "first", 50));
    expect_limits(&chassis, &[50]).await;

    chassis.without_controller(|| remove_limit(&ovn, "first"));
    expect_limits(&chassis, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_routers_limit_can_be_removed_in_a_recompute() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    let Some(chassis) = node_with_limit(&ovn).await else { return };

    ovn.apply("lr-add tenant -- lrp-add tenant inner 02:00:00:00:00:01 10.50.0.1/24");
    ovn.apply("lsp-add first-switch peer -- lsp-set-type peer router");
    ovn.apply("lsp-set-options peer router-port=inner");
    ovn.apply("set Logical_Router tenant options:ct-zone-limit=500");
    // A router has one zone for each kind of NAT.
    expect_limits(&chassis, &[100, 500, 500]).await;

    chassis.in_a_recompute(|| ovn.apply("remove Logical_Router tenant options ct-zone-limit"));
    expect_limits(&chassis, &[100]).await;
}
