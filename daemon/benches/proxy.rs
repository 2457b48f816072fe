//! `make bench-proxy`: the kube-proxy replacement beside the kube-proxy that `WEIR_KUBE_PROXY` names.
//!
//! Each proxy gets a fresh node and fake API server. A Service's only endpoint changes, and the clock stops when a new
//! connection reaches the new one.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, dead_code)]

#[path = "../tests/support/mod.rs"]
mod support;

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::json;
use test_support::{WAIT, procfs};

use crate::support::Process;
use crate::support::process::TestNode;
use crate::support::services::{connect, endpoint, serve, service, sh, slice};

const MEASURED: &str = "10.96.255.1";
const BACKENDS: [&str; 2] = ["10.9.0.1", "10.9.0.2"];
const CHANGES: usize = 11;
/// Longer than kube-proxy's `minSyncPeriod`, so that its rate limit adds nothing.
const PAUSE: Duration = Duration::from_millis(1500);

fn start_kube_proxy(machine: &TestNode, mode: &str) -> Process {
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": machine.url}}],
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
    });
    let config = json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration",
        "mode": mode, "hostnameOverride": "n1", "clusterCIDR": "10.16.0.0/16", "oomScoreAdj": 0,
        "clientConnection": {"kubeconfig": machine.file("kubeconfig"), "contentType": "application/json"},
        "conntrack": {"maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s"},
    });
    std::fs::write(machine.file("kubeconfig"), kubeconfig.to_string()).unwrap();
    std::fs::write(machine.file("kube-proxy.json"), config.to_string()).unwrap();
    let mut command = Command::new(std::env::var("WEIR_KUBE_PROXY").expect("WEIR_KUBE_PROXY is not set"));
    command.arg("--config").arg(machine.file("kube-proxy.json")).stdin(Stdio::null());
    command.stderr(std::fs::File::create(machine.file("agent.log")).unwrap());
    Process(machine.namespace.run(move || command.spawn()).unwrap().unwrap())
}

/// Changes the endpoint and returns the time until a connection reaches it.
async fn change(machine: &TestNode, backend: &'static str) -> Duration {
    let started = Instant::now();
    machine.api.put("endpointslices", slice("measured", "IPv4", &[endpoint(backend, "n2")]));
    let reached = machine.namespace.run_async(move || {
        let wait = WAIT.within(Duration::from_secs(600)).every(Duration::from_millis(2));
        wait.until_blocking(|| connect(MEASURED, 80).is_ok_and(|(reached, _)| reached == backend))
            .then(|| started.elapsed())
    });
    reached.await.unwrap().unwrap_or_else(|| panic!("{backend} was never reached\n{}", machine.log()))
}

/// A value of `/proc/PID/status` in MiB.
fn memory(process: &Process, field: &str) -> u64 {
    procfs::status(process.0.id(), field).unwrap() / 1024
}

async fn measure(proxy: &str, services: usize) {
    let machine = TestNode::boot().await;
    sh(&machine.underlay, "ip address add 10.9.0.2/24 dev peer1; ip address add 10.96.255.1 dev peer1");
    serve(&machine.underlay);
    machine.api.edit("nodes", "", "n1", &json!({"apiVersion": "v1", "kind": "Node"}));
    machine.api.put("services", service("measured", &[MEASURED]));
    for number in 1..services {
        let (name, host) = (format!("service-{number}"), format!("{}.{}", number / 250, number % 250 + 1));
        machine.api.put("services", service(&name, &[&format!("10.96.{host}")]));
        let endpoints = [17, 18].map(|net| endpoint(&format!("10.{net}.{host}"), "n2"));
        machine.api.put("endpointslices", slice(&name, "IPv4", &endpoints));
    }
    let process = match proxy.strip_prefix("kube-proxy ") {
        Some(mode) => start_kube_proxy(&machine, mode),
        None => machine.start_daemon_with(&["--kube-proxy-replacement"]),
    };
    let start = change(&machine, BACKENDS[1]).await.as_secs_f64();
    let mut times = Vec::new();
    for backend in BACKENDS.into_iter().cycle().take(CHANGES) {
        tokio::time::sleep(PAUSE).await;
        times.push(change(&machine, backend).await.as_millis());
    }
    times.sort_unstable();
    let [resident, anonymous, peak] = ["VmRSS", "RssAnon", "VmHWM"].map(|field| memory(&process, field));
    println!(
        "| {services} | {proxy} | {} ms | {} ms | {start:.1} s | {resident} MiB | {anonymous} MiB | {peak} MiB |",
        times[CHANGES / 2],
        times[CHANGES - 1],
    );
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    // `cargo test --benches` only checks that it builds.
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }

    println!("\n| Services | proxy | change, median | slowest | start | RSS | anonymous | peak RSS |");
    println!("|---|---|---|---|---|---|---|---|");
    for services in [1_000, 10_000] {
        for proxy in ["Weir", "kube-proxy nftables", "kube-proxy iptables"] {
            measure(proxy, services).await;
        }
    }
}
