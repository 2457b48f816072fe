//! `weir perf`: latency and bandwidth between two nodes, with ping and iperf3.

use std::net::IpAddr;
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, ensure};
use serde::Serialize;
use serde_json::Value;

use super::probes::{self, Network, PORT, Probe, Probes};
use crate::cluster::Cluster;
use crate::util::output::Format;

/// Where and how long to measure.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// An image with iperf3 and ping [default: Weir's]
    image: Option<String>,
    /// The client's and the server's node [default: the first two]
    #[arg(long, value_name = "NODE,NODE", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Duration of each bandwidth test, which saturates the link
    #[arg(long, default_value_t = 5)]
    seconds: u32,
    #[command(flatten)]
    format: Format,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Measurement {
    path: &'static str,
    round_trip_ms: Option<f64>,
    tcp_mbit_per_second: f64,
}

pub(crate) fn run(cluster: &Cluster, options: &Options) -> Result<ExitCode> {
    let known = probes::nodes(cluster)?;
    let nodes: Vec<_> = if options.nodes.is_empty() {
        known.iter().take(2).cloned().collect()
    } else {
        options.nodes.clone()
    };
    ensure!(
        nodes.len() == 2 && nodes[0] != nodes[1] && nodes.iter().all(|node| known.contains(node)),
        "perf needs two different nodes that run Weir"
    );
    let probes = Probes::new(cluster, options.image.as_deref())?;
    let port = PORT.to_string();
    let pair = |role, network| {
        let started = probes.start(role, &nodes, &["iperf3", "--server", "--port", &port], network, 90)?;
        started.into_iter().collect::<Result<Vec<_>, _>>().map_err(|problem| anyhow!(problem))
    };
    eprintln!("measuring from node {} to node {}", nodes[0], nodes[1]);
    let (pods, hosts) = (pair("pod", Network::Default)?, pair("host", Network::Host)?);
    let (cluster_ips, _) = probes.expose(&pods[1])?;
    let paths = [
        ("host to host", &hosts[0], &hosts[1].addresses, true),
        ("pod to pod", &pods[0], &pods[1].addresses, true),
        ("pod to Service", &pods[0], &cluster_ips, false),
    ];
    let mut results = Vec::new();
    for (path, from, to, answers_pings) in paths {
        eprintln!("{path}");
        let to = *to.first().context("the server has no address")?;
        let round_trip_ms = answers_pings.then(|| latency(&probes, from, to)).transpose()?;
        results.push(Measurement {
            path,
            round_trip_ms,
            tcp_mbit_per_second: bandwidth(&probes, from, to, options.seconds)?,
        });
    }
    let rows = results.iter().map(|it| {
        let latency = it.round_trip_ms.map_or("-".to_owned(), |ms| format!("{ms:.3} ms"));
        format!("{:16}{latency:12}{:.0} Mbit/s\n", it.path, it.tcp_mbit_per_second)
    });
    options
        .format
        .print(&results, || format!("{:16}{:12}TCP\n{}", "PATH", "ROUND TRIP", rows.collect::<String>()))?;
    Ok(ExitCode::SUCCESS)
}

/// The mean of 100 pings.
fn latency(probes: &Probes<'_>, from: &Probe, to: IpAddr) -> Result<f64> {
    let output = probes.run(from, &["ping", "-n", "-q", "-c", "100", "-i", "0.01", &to.to_string()])?;
    let mean = output.rsplit_once(" = ").and_then(|(_, figures)| figures.split('/').nth(1)?.parse().ok());
    mean.with_context(|| format!("unexpected output of ping: {output}"))
}

fn bandwidth(probes: &Probes<'_>, from: &Probe, to: IpAddr, seconds: u32) -> Result<f64> {
    let line = format!("iperf3 --json --connect-timeout 5000 --client {to} --port {PORT} --time {seconds}");
    let output: Value = serde_json::from_str(&probes.run(from, &line.split(' ').collect::<Vec<_>>())?)?;
    let bits = output["end"]["sum_received"]["bits_per_second"].as_f64();
    Ok(bits.with_context(|| format!("iperf3 failed: {}", output["error"]))? / 1e6)
}
