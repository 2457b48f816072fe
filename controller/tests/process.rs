//! The binary against a fake API server over TCP and a real ovsdb-server: pod networking, restarts, signals
//! and loss of leadership.

use std::time::Duration;

use nix::sys::signal::Signal;
use serde_json::json;
use test_support::tls;

use crate::rig;
use crate::rig::{PODS, Rig, eventually};

#[tokio::test(flavor = "multi_thread")]
async fn pods_get_their_network_and_a_restart_writes_nothing() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    rig.pod("web-0", "n1");
    let controller = rig.start(&[]).await;
    rig.routed("web-0").await;
    rig.pod("web-1", "n1");
    let annotations = rig.routed("web-1").await;
    assert!(annotations["ovn.kubernetes.io/ip_address"].as_str().unwrap().starts_with("10.16."));
    eventually("both ports", async || rig.has_port("web-0.shop").await && rig.has_port("web-1.shop").await)
        .await;

    // Deleted: the port goes, then the IP object.
    rig.api.delete(&format!("{PODS}/web-0"));
    eventually("the port is gone", async || !rig.has_port("web-0.shop").await).await;
    eventually("the IP object is gone", async || rig.api.get("/apis/kubeovn.io/v1/ips/web-0.shop").is_none())
        .await;

    // `explain` names the unit behind each fact.
    let explained =
        controller.call("explain", json!({"kind": "Pod", "namespace": "shop", "name": "web-1"})).await;
    assert!(explained.to_string().contains("web-1.shop"), "{explained}");
    controller.quiet().await;

    // SIGTERM: the Lease is released, the exit is clean.
    let code = controller.stop().await;
    assert_eq!(code, Some(0));
    assert_eq!(rig.holder(), "");

    // A restart writes only the Lease and the new epoch.
    rig.api.forget_requests();
    let controller = rig.start(&[]).await;
    controller.writing().await;
    controller.quiet().await;
    assert_eq!(rig.api.writes(), Vec::<String>::new());
    assert_eq!(controller.transactions().await, 1, "the epoch token alone");
    eventually("metrics say so too", async || {
        controller.metric("weir_commit_transactions_total").await == 1.0
    })
    .await;
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_controller_of_the_same_pod_leads_again_at_once_and_catches_up() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    rig.pod("old", "n1");
    let controller = rig.start(&[]).await;
    rig.routed("old").await;
    controller.kill().await;
    // While it is down, a hundred pods are created and one is deleted.
    for n in 0..100 {
        rig.pod(&format!("new-{n}"), "n1");
    }
    rig.api.delete(&format!("{PODS}/old"));
    let began = std::time::Instant::now();
    let controller = rig.start(&[]).await;
    rig.routed("new-0").await;
    assert!(began.elapsed() < Duration::from_secs(12), "did not wait for the Lease: {:?}", began.elapsed());
    for n in 1..100 {
        rig.routed(&format!("new-{n}")).await;
    }
    eventually("the old port is gone", async || !rig.has_port("old.shop").await).await;
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_lease_is_taken_stands_by_and_leads_again() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    let controller = rig.start(&["--leader-elect-retry-period=500ms"]).await;
    controller.writing().await;
    controller.quiet().await;
    rig.api.patch(rig::LEASE, json!({"spec": {"holderIdentity": "thief"}}));
    controller.standing_by().await;
    rig.api.forget_requests();
    rig.pod("p", "n1");
    eventually("the pod is seen", async || {
        controller.metric(r#"weir_watch_objects{kind="pods"}"#).await == 1.0
    })
    .await;
    assert_eq!((rig.holder().as_str(), rig.api.writes()), ("thief", vec![]));
    assert!(!rig.has_port("p.shop").await);

    rig.api.patch(rig::LEASE, json!({"spec": {"holderIdentity": ""}}));
    rig.routed("p").await;
    assert_eq!(
        controller.metric(r#"weir_watch_lists_total{kind="pods"}"#).await,
        1.0,
        "the caches stayed warm"
    );
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_epoch_is_replaced_is_fenced() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    let slow = [
        "--leader-elect-lease-duration=600s",
        "--leader-elect-renew-deadline=500s",
        "--leader-elect-retry-period=200s",
    ];
    let controller = rig.start(&slow).await;
    controller.writing().await;
    controller.quiet().await;
    // A new leader replaces the epoch before the old one looks at the Lease again.
    rig.steal_epoch().await;
    rig.pod("p", "n1");
    controller.standing_by().await;
    assert!(!rig.has_port("p.shop").await, "the fence kept it out");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fenced_holder_of_the_lease_starts_a_new_term() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    let controller = rig.start(&[]).await;
    for pod in ["a", "b"] {
        controller.writing().await;
        rig.steal_epoch().await;
        rig.pod(pod, "n1");
        rig.routed(pod).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_paused_during_a_failover_writes_nothing() {
    let fast = [
        "--leader-elect-lease-duration=6s",
        "--leader-elect-renew-deadline=5s",
        "--leader-elect-retry-period=500ms",
    ];
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    rig.pod("before", "n1");
    let sleeper = rig.start(&fast).await;
    rig.routed("before").await;
    sleeper.quiet().await;
    let other = rig.start_other("b", &fast).await;
    sleeper.signal(Signal::SIGSTOP);
    // The other replica takes over and does work that the paused one would repeat.
    other.writing().await;
    rig.pod("after", "n1");
    rig.api.delete(&format!("{PODS}/before"));
    rig.routed("after").await;
    eventually("the port is gone", async || !rig.has_port("before.shop").await).await;
    other.quiet().await;
    rig.api.forget_requests();
    let transactions = other.transactions().await;

    sleeper.signal(Signal::SIGCONT);
    sleeper.standing_by().await;
    assert_eq!(rig.api.writes(), Vec::<String>::new());
    assert!(rig.holder().starts_with("controller-b"), "the Lease is left alone: {}", rig.holder());
    other.quiet().await;
    assert_eq!(other.transactions().await, transactions, "there was nothing to repair");
    assert_eq!(other.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_probe_connections_are_closed() {
    let rig = Rig::new().await;
    let controller = rig.start(&[]).await;
    let mut silent = std::net::TcpStream::connect(controller.address()).unwrap();
    silent.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    assert_eq!(std::io::Read::read(&mut silent, &mut [0]).unwrap(), 0);
    assert_eq!(controller.get("/livez").await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_is_ready_and_writes_nothing() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    rig.pod("p", "n1");
    rig.foreign_leader();
    rig.api.forget_requests();
    let controller = rig.start(&["--leader-elect-lease-duration=60s"]).await;
    assert_eq!(controller.get("/readyz").await, (200, "ok\n".to_owned()));
    assert_eq!(controller.get("/livez").await.0, 200);
    let status = controller.call("status", json!([])).await;
    assert_eq!(status["leadership"]["elected"], false);
    assert_eq!(status["leadership"]["holder"], "other");
    let plan = controller.call("plan", json!([])).await;
    assert!(plan.to_string().contains("add Logical_Router ovn-cluster"), "what it would do: {plan}");
    assert!(status["watches"].as_array().unwrap().iter().all(|watch| watch["loaded"] == true), "{status}");
    let pods = status["watches"].as_array().unwrap().iter().find(|watch| watch["kind"] == "pods").unwrap();
    let world =
        status["core"]["checksums"].as_array().unwrap().iter().find(|kind| kind["kind"] == "pods").unwrap();
    assert_eq!(pods["objects"], 1);
    assert_eq!(world["objects"], 1);
    assert_eq!(pods["checksum"], world["checksum"], "no objects are queued");
    assert_eq!(rig.api.writes(), Vec::<String>::new());
    assert!(!rig.has_port("p.shop").await);
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_reports_a_missing_database() {
    let mut rig = Rig::new().await;
    rig.database.kill();
    let controller = rig.start_unready(&[]).await;
    eventually("watches are loaded", async || {
        let (code, text) = controller.get("/readyz").await;
        code == 503 && text.contains("northbound database") && !text.contains("watch of")
    })
    .await;
    assert_eq!(controller.get("/livez").await.0, 200, "a restart would not help");
    rig.database.resume().unwrap();
    eventually("ready", async || controller.get("/readyz").await.0 == 200).await;
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_flags_are_reported_with_a_remedy() {
    let output = tokio::process::Command::new(rig::BINARY)
        .args(["--default-cidr=10.96.0.0/16", "--ovn-nb-addr=tcp:127.0.0.1:1"])
        .output()
        .await
        .unwrap();
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        text.contains("--default-cidr") && text.contains("overlaps --service-cluster-ip-range"),
        "{text}"
    );
    let output = tokio::process::Command::new(rig::BINARY).arg("--help").output().await.unwrap();
    assert_eq!(output.status.code(), Some(0));
    assert!(String::from_utf8_lossy(&output.stdout).contains("--node-switch-cidr"));
}

/// Covers `--secure-serving` and `--tls-*`.
#[tokio::test(flavor = "multi_thread")]
async fn secure_metrics_require_tls_and_authorization() {
    let rig = Rig::new().await;
    let controller = rig.start(&["--secure-serving", "--tls-min-version=TLS13"]).await;
    let address = controller.address().to_owned();
    let open = || {
        let stream = std::net::TcpStream::connect(&address).unwrap();
        stream.set_nonblocking(true).unwrap();
        tokio::net::TcpStream::from_std(stream).unwrap()
    };
    tls::assert_secure_metrics(open, "weir_ready").await;
    let asked = |what: &str| rig.api.requests().iter().filter(|request| request.ends_with(what)).count();
    // Successful authorizations are cached.
    assert_eq!((asked("/tokenreviews"), asked("/subjectaccessreviews")), (3, 2));
    assert_eq!(controller.stop().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_plans_but_leaves_a_free_lease_alone() {
    let rig = Rig::new().await;
    rig.node("n1", "192.0.2.1");
    let leader = rig.start(&[]).await;
    leader.writing().await;
    leader.quiet().await;
    leader.stop().await;
    rig.api.forget_requests();
    let controller = rig.start(&["--standby"]).await;
    rig.node("n2", "192.0.2.2");
    let plan = async || controller.call("plan", json!([])).await.to_string();
    eventually("a row is planned", async || plan().await.contains("add Port_Group node.n2")).await;
    assert_eq!(rig.api.writes(), Vec::<String>::new());
    assert_eq!(controller.transactions().await, 0);
    assert_eq!(controller.stop().await, Some(0));
}
