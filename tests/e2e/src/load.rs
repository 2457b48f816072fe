//! Continuous load for tests that disturb a cluster: requests through a Service, and new pods.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use lab::api;
use lab::checks::probe::pod_view;
use lab::progress::{Look, say, wait_for};
use serde_json::json;

use crate::cluster::{Cluster, PATIENCE};
use crate::servers::{self, inside};
use crate::workload::Namespace;

/// Runs `disturb` while a pod on the first node sends requests to a Service backed by the second, and pods are
/// created on both. Fails if a request fails or an address is given twice.
///
/// The userspace datapath drops packets for a moment whenever a port is added, which TCP retransmits.
pub fn under_load<T>(
    cluster: &Cluster,
    name: &str,
    nodes: [&str; 2],
    disturb: impl FnOnce(&Namespace<'_>) -> Result<T>,
) -> Result<T> {
    run(cluster, name, nodes, false, disturb)
}

/// Like [`under_load`], but only prints failed requests: the userspace datapath stops while ovs-vswitchd restarts.
pub fn under_lossy_load<T>(
    cluster: &Cluster,
    name: &str,
    nodes: [&str; 2],
    disturb: impl FnOnce(&Namespace<'_>) -> Result<T>,
) -> Result<T> {
    run(cluster, name, nodes, true, disturb)
}

fn run<T>(
    cluster: &Cluster,
    name: &str,
    nodes: [&str; 2],
    lossy: bool,
    disturb: impl FnOnce(&Namespace<'_>) -> Result<T>,
) -> Result<T> {
    let namespace = Namespace::create(cluster, name)?;
    let [client, _] =
        servers::start(&namespace, [("client", nodes[0], json!({})), ("web", nodes[1], json!({}))])?;
    let service = servers::service(cluster, &namespace, "web", json!({}))?;
    servers::reachable(cluster, &client.source(), &service, 80)?;

    let done = AtomicBool::new(false);
    let result = std::thread::scope(|scope| {
        let traffic = scope.spawn(|| inside(cluster, &client, || request_until(&done, service[0], lossy)));
        let churn = scope.spawn(|| create_pods_until(&done, &namespace, nodes));
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| disturb(&namespace)));
        done.store(true, Ordering::Relaxed);
        let result = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
        for thread in [traffic, churn] {
            say(format!("{name}: {}", thread.join().map_err(|_| anyhow!("the load panicked"))??));
        }
        anyhow::Ok(result)
    })?;
    namespace.delete_pods(true)?;
    Ok(result)
}

/// Creates a pod and returns how long it took to become ready.
pub fn start_pod(cluster: &Cluster, namespace: &Namespace<'_>, name: &str, node: &str) -> Result<Duration> {
    let begun = Instant::now();
    namespace.apply(&[namespace.pod(name, node)])?;
    wait_for(&format!("pod {name}"), PATIENCE, || {
        let pod = api::get(&cluster.lab, &format!("/api/v1/namespaces/{}/pods/{name}", namespace.name))?;
        Ok(match api::condition(&pod, "Ready") {
            "True" => Look::Ready(begun.elapsed()),
            _ => Look::NotYet(api::text(&pod, "/status/phase").to_owned()),
        })
    })
}

fn request_until(done: &AtomicBool, service: IpAddr, lossy: bool) -> Result<String> {
    const LIMIT: Duration = Duration::from_secs(4);
    let request = || {
        let mut stream = TcpStream::connect_timeout(&SocketAddr::new(service, 80), LIMIT)?;
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        ensure!(answer.trim_end().ends_with("web"), "unexpected answer {answer:?}");
        Ok(())
    };
    let (mut sent, mut slowest, mut failures) = (0, Duration::ZERO, Vec::new());
    let start = Instant::now();
    while !done.load(Ordering::Relaxed) {
        let begun = Instant::now();
        failures.extend(request().err().map(|error| format!("{error} at {:.1?}", begun - start)));
        (sent, slowest) = (sent + 1, slowest.max(begun.elapsed()));
        std::thread::sleep(Duration::from_millis(50));
    }
    if !failures.is_empty() {
        let summary = format!("{} of {sent} requests failed: {failures:?}", failures.len());
        return if lossy { Ok(summary) } else { Err(anyhow!(summary)) };
    }
    Ok(format!("{sent} requests, none failed, the slowest took {slowest:.0?}"))
}

/// The pods stay until the end, so that a repeated address shows.
fn create_pods_until(done: &AtomicBool, namespace: &Namespace<'_>, nodes: [&str; 2]) -> Result<String> {
    let mut created = 0;
    while !done.load(Ordering::Relaxed) {
        namespace.apply(&[namespace.pod(&format!("load-{created}"), nodes[created % 2])])?;
        created += 1;
        std::thread::sleep(Duration::from_secs(4));
    }
    let mut owners = BTreeMap::new();
    for pod in namespace.wait_ready(namespace.pods()?.len(), PATIENCE)?.iter().map(pod_view) {
        for address in pod.addresses {
            let other = owners.insert(address, pod.name.clone());
            ensure!(other.is_none(), "{address} was given to {} and {other:?}", pod.name);
        }
    }
    Ok(format!("{created} pods created, no address given twice"))
}
