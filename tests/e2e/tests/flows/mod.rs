//! `examples/flows.yaml`: flow records, suggested policies and audit mode.

mod api_service;
mod audit;
mod ipfix;
mod suggest;

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use crds::flows::{API, Flow, NODE_PORT};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::databases::ko;
use e2e::load_balancer::expect_warning;
use e2e::manifest::Manifest;
use e2e::network::{Made, outside_address};
use e2e::servers::{self, PORT, blocked, eventually, reachable};
use e2e::settings::Values;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, browser, cluster_test};
use lab::api;
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::PodView;
use lab::plan::Net;
use lab::progress::{Look, wait_for};
use serde_json::json;

const APP: &str = "example-flows";

fn flows(cluster: &Cluster, options: &str) -> Result<Vec<Flow>> {
    let lines = ko(cluster, &format!("flows --no-follow -o json {options}"))?;
    lines.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
}

fn expect_flow(cluster: &Cluster, options: &str, wanted: impl Fn(&Flow) -> bool) -> Result<Flow> {
    eventually(&format!("a record for {options}"), || {
        let all = flows(cluster, options)?;
        all.iter().find(|flow| wanted(flow)).cloned().with_context(|| format!("{} others", all.len()))
    })
}

#[apply(cluster_test)]
fn an_application_is_observed_audited_and_then_protected(cluster: &Cluster) -> Result<()> {
    let collector = SocketAddr::new(outside_address(cluster, cluster.lab.plan.family.v4())?, 4739);
    let socket = Host::lab(cluster, "out")?.run(|| Ok(UdpSocket::bind(collector)?))?;
    let _values = Values::set(cluster, &["flows.enabled=true", &format!("flows.collectors[0]={collector}")])?;
    let _app = Manifest::apply(cluster, &example::read("flows.yaml", cluster.lab.plan.family)?)?;
    tenants_are_told_apart(cluster)?;
    let namespace = Namespace::create(cluster, "stranger")?;
    let [stranger] = servers::start(&namespace, [("scanner", "n1", json!({}))])?;
    protect(cluster, &stranger)?;
    browser::run(cluster, "map.js")?;

    let record = ipfix::find(&socket, |record| record.get(&ipfix::DESTINATION_PORT) == Some(&8080))?;
    ensure!(record[&ipfix::PROTOCOL] == 6 && record[&ipfix::PACKET_DELTA_COUNT] > 0, "{record:?}");
    counters(cluster)?;
    namespace.delete_pods(true)
}

fn protect(cluster: &Cluster, stranger: &PodView) -> Result<()> {
    let (lab, own) = (&cluster.lab, format!("-n {APP}"));
    let (db, log) =
        (ready_pod(lab, APP, "db")?, || cluster.kubectl(&["-n", APP, "logs", "deployment/visitor"]));
    // A kubelet may still retransmit a probe of the last pod that had this address.
    let from_pod =
        |it: &Flow| it.destination.pod == db.name && it.direction == "ingress" && it.source.node.is_empty();
    let flow = expect_flow(cluster, &own, from_pod)?;
    ensure!(flow.source.workload == "Deployment/api" && flow.services == ["example-flows/db"], "{flow:?}");
    // Only new lines count: a request may still hang on a packet that was dropped when the stranger's port was added.
    let earlier = log()?.len();
    let start = eventually("the application to work", || {
        let log = log()?;
        ensure!(log[earlier..].ends_with(&"got: data\n".repeat(15)), "{log}");
        Ok(log.len())
    })?;
    let audited = ko(cluster, &format!("flows suggest {own}"))?;
    let enforced = ko(cluster, &format!("flows suggest {own} --enforce"))?;

    api::apply(lab, &audited)?;
    expect_warning(cluster, APP, "deployment-db.audit", "audit mode")?;
    cluster.settle_flows()?;
    let ip = db.addresses[0];
    Host::pod(cluster, stranger)?
        .run(|| Ok(std::net::TcpStream::connect_timeout(&(ip, PORT).into(), Duration::from_secs(5))?))?;
    let by_policy = |it: &Flow| {
        it.source.namespace == "stranger" && it.rule.name.starts_with("example-flows/deployment-db")
    };
    let flow = expect_flow(cluster, &format!("{own} --verdict audited"), by_policy)?;
    ensure!(flow.source.pod.is_empty(), "another namespace's pod is named: {flow:?}");
    let others = flows(cluster, &format!("{own} --verdict audited"))?;
    ensure!(others.iter().all(by_policy), "the policies would deny {others:?}");

    api::apply(lab, &enforced)?;
    api::apply(lab, &audited)?;
    blocked(cluster, &stranger.source(), &db.addresses, PORT)?;
    let flow = expect_flow(cluster, "-A --verdict denied", by_policy)?;
    ensure!(flow.source.pod == stranger.name, "{flow:?}");
    let (seen, requests) = (log()?.len(), |from: usize| anyhow::Ok(log()?.split_off(from)));
    eventually("more requests", || (requests(seen)?.lines().count() > 10).then_some(()).context("too few"))?;
    let all = requests(start)?;
    ensure!(all.lines().all(|line| line == "got: data"), "requests were lost: {all}");
    Ok(())
}

#[apply(cluster_test)]
fn a_flood_costs_only_its_own_records(cluster: &Cluster) -> Result<()> {
    let _values = Values::set(cluster, &["flows.enabled=true"])?;
    let (noisy, quiet) = (Namespace::create(cluster, "noisy")?, Namespace::create(cluster, "quiet")?);
    servers::policy(&noisy, "sender", json!({ "policyTypes": ["Egress"] }))?;
    let [sender] = servers::start(&noisy, [("sender", "n1", json!({}))])?;
    let [client, server] = servers::start(&quiet, [("client", "n1", json!({})), ("web", "n1", json!({}))])?;
    let ports = Vec::from_iter(7001..7021);
    Host::pod(cluster, &server)?.serving(&ports)?;
    let (flooder, client) = (Host::pod(cluster, &sender)?, Host::pod(cluster, &client)?);
    let exemptions = || {
        let dump = ["ovs-ofctl", "dump-flows", "br-int", "--no-stats"];
        let flows = cluster.in_switch(&cluster.lab.node("n1")?, &dump)?;
        anyhow::Ok(Vec::from_iter(
            flows.lines().filter(|it| it.contains("hard_timeout=60")).map(String::from),
        ))
    };
    blocked(cluster, &sender.source(), &server.addresses, PORT)?;

    let done = AtomicBool::new(false);
    let flood = |ip: IpAddr| {
        let socket =
            flooder.run(|| Ok(UdpSocket::bind(if ip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?))?;
        while !done.load(Ordering::Relaxed) {
            drop(socket.send_to(b"?", (ip, 9)));
        }
        anyhow::Ok(())
    };
    let check = |own: IpAddr, ip: IpAddr| {
        eventually("the flood to be exempted", || {
            let found = exemptions()?;
            ensure!(found.iter().any(|it| it.contains(&format!("_src={own} "))), "{found:?}");
            Ok(())
        })?;
        ensure!(flooder.ask((ip, ports[0])).is_err(), "the policy no longer applies");
        ports.iter().try_for_each(|port| client.expect((ip, *port), Some("web")))?;
        eventually("a record of each connection", || {
            let all = flows(cluster, "-n quiet")?;
            let has = |port: &&u16| {
                all.iter().any(|it| it.port == **port && it.destination.address == ip.to_string())
            };
            let missing = Vec::from_iter(ports.iter().filter(|port| !has(port)));
            ensure!(missing.is_empty(), "none for {missing:?}");
            Ok(())
        })
    };
    for (own, ip) in sender.addresses.iter().zip(&server.addresses) {
        done.store(false, Ordering::Relaxed);
        std::thread::scope(|scope| {
            let sending = scope.spawn(|| flood(*ip));
            let checked = check(*own, *ip);
            done.store(true, Ordering::Relaxed);
            sending.join().ok().context("the flood panicked")?.and(checked)
        })?;
    }
    wait_for("the exemptions to expire", PATIENCE, || {
        let left = exemptions()?;
        Ok(if left.is_empty() { Look::Ready(()) } else { Look::NotYet(format!("{} are left", left.len())) })
    })?;
    noisy.delete_pods(true).and(quiet.delete_pods(true))
}

/// Two VPCs with the same addresses, whose clients use different ports.
fn tenants_are_told_apart(cluster: &Cluster) -> Result<()> {
    let (mut made, family, mut tenants) = (Made::new(cluster), cluster.lab.plan.family, Vec::new());
    for (name, port) in [("flows-red", 7001), ("flows-blue", 7002)] {
        made.vpc(name, json!({}))?;
        let subnet = format!("{name}-pods");
        made.subnet(
            &subnet,
            json!({"vpc": name, "cidrBlock": family.join("10.25.0.0/24", "fd00:25::/112")}),
        )?;
        let namespace = Namespace::create(cluster, name)?;
        let at = |host: u8| {
            let address = family.join(&format!("10.25.0.{host}"), &format!("fd00:25::{host}"));
            json!({crds::keys::LOGICAL_SWITCH: subnet, crds::keys::IP_ADDRESS: address})
        };
        let [client, server] =
            servers::start(&namespace, [("client", "n1", at(5)), ("server", "n2", at(6))])?;
        reachable(cluster, &client.source(), &server.addresses, PORT)?;
        Host::pod(cluster, &server)?.serving(&[port])?;
        let host = Host::pod(cluster, &client)?;
        server.addresses.iter().try_for_each(|ip| host.expect((*ip, port), Some("server")))?;
        tenants.push((name, port, namespace, server));
    }
    for (name, port, _, server) in &tenants {
        for (ip, direction) in server.addresses.iter().flat_map(|ip| [(ip, "egress"), (ip, "ingress")]) {
            let wanted = |it: &Flow| {
                it.port == *port && it.direction == direction && it.destination.address == ip.to_string()
            };
            let flow = expect_flow(cluster, "-A", wanted)?;
            ensure!(
                [&flow.vpc, &flow.source.namespace, &flow.destination.namespace] == [name; 3],
                "{flow:?}"
            );
        }
    }

    cluster.kubectl(&[
        "-n",
        "flows-red",
        "create",
        "rolebinding",
        "view",
        "--clusterrole=view",
        "--user=red",
    ])?;
    let read = |scope: &str| {
        cluster.kubectl(&[
            "--as=red",
            "get",
            "--raw",
            &format!("{API}{scope}/flows?from=-300&namespace=flows-blue"),
        ])
    };
    let own = eventually("the role to apply", || read("/namespaces/flows-red"))?;
    ensure!(own.contains(r#""port":7001"#) && !own.contains("flows-blue"), "{own}");
    for scope in ["", "/namespaces/flows-blue"] {
        ensure!(
            read(scope).is_err_and(|error| format!("{error:#}").contains("Forbidden")),
            "red reads {scope:?}"
        );
    }
    tenants.iter().try_for_each(|(_, _, namespace, _)| namespace.delete_pods(true))
}

fn counters(cluster: &Cluster) -> Result<()> {
    let role = "
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: flow-counters},
 rules: [{nonResourceURLs: [/metrics], verbs: [get]}]}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: flow-counters},
 roleRef: {kind: ClusterRole, name: flow-counters}, subjects: [{kind: ServiceAccount, name: default, namespace: stranger}]}";
    let _role = Manifest::apply(cluster, role)?;
    let token = cluster.kubectl(&["-n", "stranger", "create", "token", "default"])?;
    let node = cluster.lab.node(&ready_pod(&cluster.lab, APP, "db")?.node)?;
    let address = SocketAddr::new(cluster.lab.plan.primary(Net::Management, node.host()), NODE_PORT);
    let get = |path: &str| {
        let (header, url) =
            (format!("Authorization: Bearer {}", token.trim()), format!("https://{address}{path}"));
        cluster.in_switch(&node, &["curl", "-fsSk", "--noproxy", "*", "-H", &header, &url])
    };
    let series = r#"weir_flows_total{namespace="example-flows",workload="Deployment/db",direction="ingress",verdict="denied"}"#;
    let text = eventually("the counters", || get("/metrics"))?;
    ensure!(text.contains(series), "{text}");
    ensure!(get("/flows").is_err(), "a node gives its records to any token");
    Ok(())
}
