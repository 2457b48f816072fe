//! `weir trace` names the cause of each seeded fault, and agrees with real packets.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::loss::while_tunnels_cut;
use e2e::network::{Made, outside_address};
use e2e::servers::{self, PORT, eventually};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView};
use lab::progress::say;
use serde_json::{Value, json};

fn trace(cluster: &Cluster, line: &str) -> Result<String> {
    e2e::databases::ko(cluster, &format!("trace {line}"))
}

/// Waits until the trace has that verdict and its summary contains `cause`.
fn says(cluster: &Cluster, line: &str, verdict: &str, cause: &str) -> Result<Value> {
    eventually(line, || {
        let report: Value = serde_json::from_str(&trace(cluster, &format!("{line} -o json"))?)?;
        let summary = report["summary"].as_str().context("no summary")?;
        ensure!(report["verdict"] == verdict && summary.contains(cause), "{}: {summary}", report["verdict"]);
        say(format!("{line}: {summary}"));
        Ok(report)
    })
}

/// Checks the trace of a TCP connection against a real one, in every family. No `cause` means delivered.
fn agrees(cluster: &Cluster, from: &PodView, to: &[IpAddr], port: u16, cause: Option<&str>) -> Result<()> {
    for address in to {
        let line = format!("{}/{} {address} tcp {port}", from.namespace, from.name);
        let verdict = if cause.is_some() { "dropped" } else { "delivered" };
        let report = says(cluster, &line, verdict, cause.unwrap_or("delivered to Pod"))?;
        ensure!(report["warnings"] == json!([]), "{}", report["warnings"]);
    }
    let real = if cause.is_some() { servers::blocked } else { servers::reachable };
    real(cluster, &from.source(), to, port)
}

fn in_subnet(name: &str) -> Value {
    json!({"ovn.kubernetes.io/logical_switch": name})
}

fn cidr(cluster: &Cluster, number: u8) -> String {
    cluster.lab.plan.family.join(&format!("10.23.{number}.0/24"), &format!("fd00:23:{number}::/112"))
}

#[apply(cluster_test)]
fn policies_services_and_nodes(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "shop")?;
    let [web, db] = servers::start(&namespace, [("web", "n1", json!({})), ("db", "n2", json!({}))])?;
    let service = servers::service(cluster, &namespace, "db", json!({}))?;
    agrees(cluster, &web, &service, 80, None)?;
    let text = trace(cluster, "web svc/db -n shop")?;
    let parts = [
        "delivered to Pod shop/db",
        "Subnet ovn-default",
        "Service shop/db",
        "Node n2",
        "== ovn-trace",
        "Datapath actions",
    ];
    let places: Option<Vec<_>> = parts.iter().map(|part| text.find(part)).collect();
    ensure!(places.is_some_and(|places| places[0] == 0 && places.is_sorted()), "{text}");
    agrees(cluster, &web, &service, 81, Some("Service shop/db: it has no port for TCP 81"))?;
    let empty = servers::service(cluster, &namespace, "nothing", json!({}))?;
    agrees(cluster, &web, &empty, 80, Some("Service shop/nothing: it has no ready endpoints"))?;
    let pair = servers::start(&namespace, [("pair-a", "n1", json!({})), ("pair-b", "n2", json!({}))])?;
    servers::service(cluster, &namespace, "pair", json!({}))?;
    for option in cluster.lab.plan.family.select("", " -6") {
        eventually("both backends", || {
            let report =
                says(cluster, &format!("shop/web shop/pair{option}"), "delivered", "Pod shop/pair-")?;
            let summary = report["summary"].to_string();
            let named = pair.iter().find(|pod| summary.contains(&pod.name)).context("no backend")?;
            ensure!(report["hops"].to_string().contains("one of 2"), "{}", report["hops"]);
            assert!(
                named.addresses.iter().any(|ip| summary.contains(&SocketAddr::new(*ip, PORT).to_string()))
            );
            Ok(())
        })?;
    }
    says(cluster, "node//n1 shop/db icmp", "delivered", "Pod shop/db")?;
    says(cluster, "shop/web node//n2", "delivered", "Node n2")?;
    let v4 = cluster.lab.plan.family.v4();
    says(
        cluster,
        &format!("shop/web {} icmp", outside_address(cluster, v4)?),
        "delivered",
        "leaves OVN through Node n1",
    )?;
    if v4 {
        says(
            cluster,
            &format!("shop/web {} arp request", db.address(true)?),
            "delivered",
            "answered by OVN",
        )?;
    }

    let node = cluster.lab.node("n2")?;
    while_tunnels_cut(cluster, &node, || {
        agrees(cluster, &web, &db.addresses[..1], PORT, Some("tunnel from node n1 to node n2"))
    })?;

    let controller = cluster.process(&node, "ovn-controller")?.context("no ovn-controller")?;
    cluster.sh(&node, &format!("kill -STOP {controller}"))?;
    let stopped = namespace.apply(&[namespace.pod("late", "n2")]).and_then(|()| {
        says(cluster, "shop/web shop/late", "dropped", "ovn-controller on node n2 is not responding")?;
        ensure!(namespace.pods()?.iter().any(|pod| pod["status"]["phase"] == "Pending"), "the pod started");
        Ok(())
    });
    cluster.sh(&node, &format!("kill -CONT {controller}"))?;
    stopped?;
    says(cluster, "shop/web shop/late", "delivered", "Pod shop/late")?;

    servers::service(cluster, &namespace, "db", json!({"internalTrafficPolicy": "Local"}))?;
    agrees(cluster, &web, &service[..1], 80, Some("node n1 has no ready endpoint"))?;
    agrees(cluster, &db, &service[..1], 80, None)?;

    servers::policy(&namespace, "db", json!({"ingress": [{"ports": [{"port": 9}]}]}))?;
    agrees(
        cluster,
        &web,
        &db.addresses,
        PORT,
        Some("NetworkPolicy shop/db: no ingress rule allows TCP 8080"),
    )?;
    agrees(cluster, &db, &web.addresses, PORT, None)?;
    namespace.delete_pods(true)
}

#[apply(cluster_test)]
fn subnets_and_vpcs(cluster: &Cluster) -> Result<()> {
    let family = cluster.lab.plan.family;
    let mut made = Made::new(cluster);
    let acl =
        json!({"direction": "to-lport", "priority": 1500, "match": "tcp.dst == 8080", "action": "drop"});
    made.subnet("filtered", json!({"cidrBlock": cidr(cluster, 1), "acls": [acl]}))?;
    made.subnet("closed", json!({"cidrBlock": cidr(cluster, 2), "private": true}))?;
    made.vpc("island", json!({}))?;
    made.subnet("island-pods", json!({"cidrBlock": cidr(cluster, 3), "vpc": "island"}))?;
    let (v4, v6) = ("10.23.4.1..10.23.4.254", "fd00:23:4::1..fd00:23:4::ffff");
    made.subnet("full", json!({"cidrBlock": cidr(cluster, 4), "excludeIps": family.select(v4, v6)}))?;
    let namespace = Namespace::create(cluster, "nets")?;
    let [client, filtered, closed, island] = servers::start(
        &namespace,
        [
            ("client", "n1", json!({})),
            ("filtered", "n2", in_subnet("filtered")),
            ("closed", "n2", in_subnet("closed")),
            ("island", "n2", in_subnet("island-pods")),
        ],
    )?;
    agrees(cluster, &client, &filtered.addresses, PORT, Some("Subnet filtered: spec.acls[0]"))?;
    says(cluster, "nets/client nets/filtered icmp", "delivered", "Pod nets/filtered")?;
    probe::ping(&cluster.lab, &client.source(), filtered.addresses[0])?;
    agrees(cluster, &client, &closed.addresses, PORT, Some("Subnet closed: it is private"))?;
    agrees(cluster, &island, &client.addresses, PORT, Some("Vpc island: it has no route"))?;

    says(cluster, "nets/client nets/island", "dropped", "Pod nets/island is in Vpc island")?;
    servers::blocked(cluster, &client.source(), &island.addresses[..1], PORT)?;
    let outside = outside_address(cluster, family.v4())?;
    says(cluster, &format!("node//n1 {outside}"), "unknown", "does not enter OVN")?;

    namespace.apply(&[servers::server(&namespace, "starved", "n1", &in_subnet("full"))])?;
    let report = says(cluster, "nets/client nets/starved", "dropped", "Pod nets/starved has no address")?;
    ensure!(report["summary"].to_string().contains("NoAvailableAddress"), "{}", report["summary"]);
    namespace.delete_pods(true)
}
