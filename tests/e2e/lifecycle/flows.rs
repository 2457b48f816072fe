//! `make bench-flows`: what flow records and domain names cost, on a two-node lab.

use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cni_bench::Times;
use crds::flows::{API, Batch, Flow};
use e2e::cluster::Cluster;
use e2e::lifecycle::with_lab;
use e2e::manifest::Manifest;
use e2e::servers::{self, eventually};
use e2e::settings::Values;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::zone::{Zone, look_up, name_of};
use lab::checks::example::{self, ready_pod};
use lab::demo;
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::Family;
use serde_json::json;

const PORT: u16 = 7000;
const ROUND: Duration = Duration::from_secs(2);
const RECORDS_PER_SECOND: u32 = 5000;
/// Long enough to fill the daemon's buffer.
const FLOOD_SECONDS: u32 = 25;

#[test]
fn records_and_lookups() -> Result<()> {
    let create = |name: &str| demo::prepare(name, 2, Family::Ipv4, Binaries::Build, &Options::default());
    with_lab("flows", create, |cluster| {
        lab::policy_crds::install(&cluster.lab)?;
        let rows = [records(cluster)?, lookups(cluster)?].concat();
        println!("\n| measure | without | with |\n|---|---|---|\n{}", rows.join("\n"));
        Ok(())
    })
}

fn lookups(cluster: &Cluster) -> Result<Vec<String>> {
    let (zone, free) = (Zone::start(cluster)?, Namespace::create(cluster, "free")?);
    let _example = Manifest::apply(cluster, &example::read("domain-names.yaml", Family::Ipv4)?)?;
    cluster.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "--timeout=90s",
        "clusternetworkpolicy/example-domains",
    ])?;
    let selected = ready_pod(&cluster.lab, "example-domains", "client")?;
    let [other] = servers::start(&free, [("client", &*selected.node, json!({}))])?;
    let hosts = [Host::pod(cluster, &other)?, Host::pod(cluster, &selected)?];
    cluster.settle_flows()?;
    let name = |host: u8| name_of(Ipv4Addr::new(192, 0, 2, host).into(), "cdn.example.com");
    hosts
        .iter()
        .try_for_each(|host| eventually("DNS", || host.run(|| look_up(zone.dns, &name(0)))).map(drop))?;
    let mut rows = Vec::new();
    for (what, names) in [("a known", vec![name(0); 1000]), ("a new", (1..=100).map(name).collect())] {
        let time = |name: &String| {
            let began = Instant::now();
            look_up(zone.dns, name).map(|_| began.elapsed())
        };
        let times = |host: &Host| host.run(|| Ok(Times::new(names.iter().map(time).collect::<Result<_>>()?)));
        let both = [times(&hosts[0])?, times(&hosts[1])?];
        for percent in [50, 99] {
            let [without, with] = both.each_ref().map(|times| times.at(percent).as_secs_f64() * 1000.0);
            rows.push(format!("| Lookup of {what} address, p{percent} ms | {without:.2} | {with:.2} |"));
        }
    }
    Ok(rows)
}

fn records(cluster: &Cluster) -> Result<Vec<String>> {
    let namespace = Namespace::create(cluster, "load")?;
    let [client, server] =
        servers::start(&namespace, [("client", "n1", json!({})), ("server", "n2", json!({}))])?;
    Host::pod(cluster, &server)?.serving(&[PORT])?;
    let (client, ip) = (Host::pod(cluster, &client)?, server.addresses[0]);
    let measure = || {
        cluster.settle_flows()?;
        let before = cpu_seconds(cluster)?;
        let mut rates = (0..5).map(|_| client.run(|| connections(ip))).collect::<Result<Vec<_>>>()?;
        let (after, count) = (cpu_seconds(cluster)?, rates.iter().sum::<u64>() * ROUND.as_secs());
        rates.sort_unstable();
        anyhow::Ok((rates[2], [0, 1].map(|at| (after[at] - before[at]) * 1e6 / count as f64)))
    };
    let ((rate_off, cpu_off), memory_off) = (measure()?, resident_mib(cluster)?);
    let _values = Values::set(cluster, &["flows.enabled=true", "flows.samplePercent=1"])?;
    let read = || cluster.kubectl(&["get", "--raw", &format!("{API}/namespaces/load/flows?from=-2")]);
    eventually("the API", read)?;
    let (rate_sampled, _) = measure()?;
    lab::install::install(
        &cluster.lab,
        &Options { set: vec!["flows.enabled=true".into()], ..Options::default() },
    )?;
    eventually("the API", read)?;
    let (rate_on, cpu_on) = measure()?;
    client.run(|| flood(ip))?;
    let (memory_on, batch) = (resident_mib(cluster)?, serde_json::from_str::<Batch<Flow>>(&read()?)?);
    let recorded = batch.items.iter().filter(|flow| flow.node == "n1").count() / 2;
    Ok(vec![
        format!("| Connections a second | {rate_off} | {rate_on} |"),
        format!("| Connections a second with `samplePercent: 1` | {rate_off} | {rate_sampled} |"),
        format!("| CPU µs per connection on one node: ovs-vswitchd | {:.0} | {:.0} |", cpu_off[0], cpu_on[0]),
        format!("| CPU µs per connection on one node: the daemon | {:.0} | {:.0} |", cpu_off[1], cpu_on[1]),
        format!(
            "| The daemon's resident MiB, at {recorded} records a second | {memory_off:.0} | {memory_on:.0} |"
        ),
    ])
}

/// How many a second, one after the other.
fn connections(ip: IpAddr) -> Result<u64> {
    let (began, mut count) = (Instant::now(), 0);
    while began.elapsed() < ROUND {
        TcpStream::connect((ip, PORT))?.read_to_end(&mut Vec::new())?;
        count += 1;
    }
    Ok(count / ROUND.as_secs())
}

/// Sends datagrams to closed ports. Each is a record of its own on both nodes.
fn flood(ip: IpAddr) -> Result<()> {
    let (socket, began) = (UdpSocket::bind("0.0.0.0:0")?, Instant::now());
    for number in 0..RECORDS_PER_SECOND * FLOOD_SECONDS {
        std::thread::park_timeout(
            (Duration::from_secs(1) * number / RECORDS_PER_SECOND).saturating_sub(began.elapsed()),
        );
        socket.send_to(b"?", (ip, 10_000 + (number % 20_000) as u16))?;
    }
    Ok(())
}

fn resident_mib(cluster: &Cluster) -> Result<f64> {
    let node = cluster.lab.node("n1")?;
    let pid = cluster.process(&node, "kube-ovn-daemon")?.context("no daemon")?;
    let kib = cluster.sh(&node, &format!("awk '/^VmRSS/ {{ print $2 }}' /proc/{pid}/status"))?;
    Ok(kib.trim().parse::<f64>()? / 1024.0)
}

/// Of ovs-vswitchd and of the daemon on the client's node.
fn cpu_seconds(cluster: &Cluster) -> Result<[f64; 2]> {
    let node = cluster.lab.node("n1")?;
    let of = |name: &str| {
        let script = format!("awk '{{ print ($14 + $15) / 100 }}' /proc/$(pidof -s {name})/stat");
        anyhow::Ok(cluster.sh(&node, &script)?.trim().parse()?)
    };
    Ok([of("ovs-vswitchd")?, of("kube-ovn-daemon")?])
}
