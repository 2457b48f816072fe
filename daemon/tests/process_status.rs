//! CNI STATUS and preflight findings about the OVS and OVN processes.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use test_support::WAIT;

use crate::support::ovn::{Ovn, start_controller};
use crate::support::process::{TestNode, call};
use crate::support::start_vswitchd;

async fn status(machine: &TestNode) -> (u16, Value) {
    match call(&machine.file("cni.sock"), "GET", "/api/v1/status", &json!({})).await {
        Ok((code, body)) => (code, serde_json::from_slice(&body).unwrap()),
        // It has not started yet.
        Err(error) => (0, json!(error.to_string())),
    }
}

/// Waits for STATUS to name a dead process, with code 51 (running pods are affected too).
async fn names_dead(machine: &TestNode, words: &str) {
    let begin = Instant::now();
    let named = async || {
        let (code, body) = status(machine).await;
        let reason = body["reason"].as_str().unwrap_or_default();
        if code == 503 && reason.contains(words) { Ok(body) } else { Err(format!("{code} {body}")) }
    };
    let body = WAIT.within(Duration::from_secs(20)).until_ok(named).await;
    let body = body.unwrap_or_else(|last| panic!("{last}\n{}", machine.log()));
    assert_eq!(body["limited"], true, "{body}");
    assert!(body["remedy"].as_str().is_some_and(|remedy| !remedy.is_empty()), "{body}");
    println!("{words}: reported after {:?}", begin.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_dead_program() {
    let mut machine = TestNode::bare().await;
    let mut ovn = Ovn::start(&machine).await;
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    ovn.controller = None;
    names_dead(&machine, "ovn-controller is down").await;
    ovn.controller = Some(start_controller(&machine));
    machine.wait_ready().await;
    machine.vswitchd = None;
    names_dead(&machine, "ovs-vswitchd is down").await;
    machine.vswitchd = Some(start_vswitchd(&machine.namespace, &machine.server));
    machine.wait_ready().await;
    // A hanging process counts as down.
    let signal = |name: &str| {
        let pid = machine.vswitchd.as_ref().unwrap().0.id().to_string();
        assert!(std::process::Command::new("kill").args([name, &pid]).status().unwrap().success());
    };
    signal("-STOP");
    let noticed = async || status(&machine).await.0 != 200;
    assert!(WAIT.within(Duration::from_secs(60)).until(noticed).await, "{}", machine.log());
    names_dead(&machine, "ovs-vswitchd is down").await;
    signal("-CONT");
    machine.wait_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_names_a_dead_database() {
    let mut machine = TestNode::boot().await;
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    machine.server.kill();
    names_dead(&machine, "ovsdb-server is down").await;
}

/// ovn-controller may start long after the daemon.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resolved_finding_is_reported() {
    let machine = TestNode::boot().await;
    std::fs::create_dir_all(machine.file("ovn-run")).unwrap();
    let _agent = machine.start_daemon();
    let has = |reason: &str| machine.api.reasons().iter().any(|emitted| emitted == reason);
    let wait = async |reason: &str| {
        assert!(
            WAIT.within(Duration::from_secs(90)).until(async || has(reason)).await,
            "{reason}\n{}",
            machine.log()
        );
    };
    wait("PreflightFinding").await;
    assert!(machine.log().contains("ovn-controller does not answer"));
    assert!(!has("PreflightFindingHealed"));
    let _controller = machine.play_control_socket();
    wait("PreflightFindingHealed").await;
    assert!(machine.log().contains("ovn: resolved"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ovn_controller_that_starts_a_little_later_is_waited_for() {
    let machine = TestNode::boot().await;
    std::fs::create_dir_all(machine.file("ovn-run")).unwrap();
    let _agent = machine.start_daemon();
    // The first check found nothing.
    names_dead(&machine, "ovn-controller is down").await;
    let _controller = machine.play_control_socket();
    machine.wait_ready().await;
    // Well past the next check.
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(!machine.log().contains("ovn-controller does not answer"), "{}", machine.log());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gateway_selectors_follow_the_nodes_labels_at_once() {
    let machine = TestNode::boot().await;
    let _agent = machine.start_daemon();
    machine.wait_ready().await;
    let mut subnet = machine.api.get("subnets", "", "ovn-default").unwrap();
    for (key, value) in [
        ("natOutgoing", json!(false)),
        ("gatewayType", json!("centralized")),
        ("gatewayNodeSelectors", json!([{"matchLabels": {"egress": "yes"}}])),
        ("externalEgressGateway", json!("172.30.0.1")),
        ("policyRoutingTableID", json!(1000)),
        ("policyRoutingPriority", json!(900)),
    ] {
        subnet["spec"][key] = value;
    }
    machine.api.put("subnets", subnet);
    let label = |value: &str| {
        let mut node = machine.api.get("nodes", "", "n1").unwrap();
        node["metadata"]["labels"] = json!({"egress": value});
        machine.api.put("nodes", node);
    };
    let is_gateway =
        async || machine.host.netlink.rules().await.unwrap().iter().any(|rule| rule.priority == 900);
    for (value, wanted) in [("yes", true), ("no", false), ("yes", true)] {
        label(value);
        let begin = Instant::now();
        let obeyed = async || is_gateway().await == wanted;
        assert!(WAIT.within(Duration::from_secs(20)).until(obeyed).await, "{value}: {}", machine.log());
        println!("label egress={value}: obeyed after {:?}", begin.elapsed());
    }
}
