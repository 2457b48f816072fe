//! `make bench-density`: workloads shaped like kube-burner's node-density and network-policy, on a two-node lab.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use cni_bench::Times;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::lifecycle::with_lab;
use e2e::servers::{self, PORT, inside};
use e2e::workload::Namespace;
use lab::checks::probe::PodView;
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::Family;
use lab::progress::{Look, wait_for};
use lab::{api, demo};
use serde_json::json;

const PODS: usize = 100;
/// Each has a pod, and a policy for each of the others.
const NAMESPACES: usize = 11;
/// The time that one connection attempt may take.
const ATTEMPT: Duration = Duration::from_millis(10);

#[test]
fn pods_start_and_policies_open() -> Result<()> {
    with_lab(
        "density",
        |name| demo::prepare(name, 2, Family::Ipv4, Binaries::Build, &Options::default()),
        |cluster| {
            let mut with_weir = Vec::new();
            let mut without = Vec::new();
            // In this order, a lab that slows down over time favors neither.
            for (round, host_network) in [true, false, false, true].into_iter().enumerate() {
                let times = if host_network { &mut without } else { &mut with_weir };
                times.extend(start_pods(cluster, &format!("density-{round}"), host_network)?);
            }

            let rows = [
                ("Pod created until Ready", Times::new(with_weir)),
                ("Pod with `hostNetwork` created until Ready", Times::new(without)),
                ("Policy created until a connection succeeds", open_policies(cluster)?),
            ];
            println!("\n| workload | objects | p50 s | p99 s |\n|---|---|---|---|");
            for (what, times) in rows {
                let [p50, p99] = [50, 99].map(|percent| times.at(percent).as_secs_f64());
                println!("| {what} | {} | {p50:.2} | {p99:.2} |", times.len());
            }
            Ok(())
        },
    )
}

/// Creates pause pods at once, and times each between the watch events of its creation and its readiness.
fn start_pods(cluster: &Cluster, name: &str, host_network: bool) -> Result<Vec<Duration>> {
    let others = containers_and_pod_folders(cluster)?;
    let namespace = Namespace::create(cluster, name)?;
    let mut pods: Vec<_> = (0..PODS).map(|number| namespace.pod(&format!("p-{number}"), "")).collect();
    pods.iter_mut().for_each(|pod| pod["spec"]["hostNetwork"] = host_network.into());
    let format =
        r#"--output=jsonpath={.metadata.name} {.status.conditions[?(@.type=="Ready")].status}{"\n"}"#;
    // This pod never starts. Its line shows that kubectl has listed the pods, and watches from there.
    let mut marker = namespace.pod("marker", "");
    marker["spec"]["schedulingGates"] = json!([{ "name": "example.com/never" }]);
    namespace.apply(&[marker])?;
    let mut watch = api::kubectl_command(&cluster.lab)
        .args(["get", "pods", "--watch", "--request-timeout=10m", "--namespace", name, format])
        .stdout(Stdio::piped())
        .spawn()?;
    let mut events = BufReader::new(watch.stdout.take().context("kubectl has no output")?).lines();
    events.next().context("the watch ended early")??;
    let reader = thread::spawn(move || {
        let (mut created, mut ready) = (BTreeMap::new(), BTreeMap::new());
        for line in events.map_while(Result::ok) {
            let (pod, status) = line.split_once(' ').unwrap_or_default();
            let began = *created.entry(pod.to_owned()).or_insert_with(Instant::now);
            if status == "True" {
                ready.entry(pod.to_owned()).or_insert_with(|| began.elapsed());
            }
            if ready.len() == PODS {
                break;
            }
        }
        ready.into_values().collect::<Vec<_>>()
    });
    let applied = namespace.apply(&pods).map(|()| reader.join());
    watch.kill()?;
    watch.wait()?;
    let times = applied?.map_err(|_| anyhow!("the watch panicked"))?;
    ensure!(times.len() == PODS, "only {} pods became ready", times.len());

    // The pods leave the API at once, and stopping them would slow the next round.
    namespace.delete_pods(false)?;
    wait_for("the nodes to stop the pods", PATIENCE * 2, || {
        let left = containers_and_pod_folders(cluster)?.saturating_sub(others);
        Ok(if left == 0 {
            Look::Ready(())
        } else {
            Look::NotYet(format!("{left} containers and pod folders are left"))
        })
    })?;
    Ok(times)
}

/// Counts them on all nodes. The kubelet removes a pod's folder after it has stopped the sandbox and its network.
fn containers_and_pod_folders(cluster: &Cluster) -> Result<usize> {
    let mut count = 0;
    for node in cluster.nodes()? {
        count +=
            cluster.sh(&node, "ls /run/containerd/runc/k8s.io && ls /var/lib/kubelet/pods")?.lines().count();
    }
    Ok(count)
}

/// Isolates the namespaces, and then admits each to each other one, without waiting for the policies before.
fn open_policies(cluster: &Cluster) -> Result<Times> {
    let mut apps = Vec::new();
    for number in 0..NAMESPACES {
        let namespace = Namespace::create(cluster, &format!("policies-{number}"))?;
        let [pod] = servers::start(&namespace, [("web", ["n1", "n2"][number % 2], json!({}))])?;
        servers::policy(&namespace, "web", json!({}))?;
        apps.push((namespace, pod));
    }
    cluster.settle_flows()?;
    servers::blocked(cluster, &apps[0].1.source(), &apps[1].1.addresses, PORT)?;
    thread::scope(|scope| {
        let mut probes = Vec::new();
        for (namespace, server) in &apps {
            for (peer, client) in apps.iter().filter(|(peer, _)| peer.name != namespace.name) {
                let select = |key: &str, value: &str| json!({ "matchLabels": { key: value } });
                let from = json!({ "namespaceSelector": select("kubernetes.io/metadata.name", &peer.name) });
                namespace.apply(&[json!({
                    "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
                    "metadata": { "name": peer.name, "namespace": namespace.name },
                    "spec": { "podSelector": select("app", "web"), "ingress": [{ "from": [from], "ports": [{ "port": PORT }] }] },
                })])?;
                let created = Instant::now();
                probes.push(scope.spawn(move || connect(cluster, client, server, created)));
            }
        }
        let times = probes.into_iter().map(|probe| probe.join().map_err(|_| anyhow!("a probe panicked"))?);
        Ok(Times::new(times.collect::<Result<_>>()?))
    })
}

/// The time from `since` until a connection succeeds.
fn connect(cluster: &Cluster, client: &PodView, server: &PodView, since: Instant) -> Result<Duration> {
    inside(cluster, client, || {
        while let Err(error) =
            TcpStream::connect_timeout(&SocketAddr::new(server.addresses[0], PORT), ATTEMPT)
        {
            ensure!(since.elapsed() < PATIENCE, "the policy has no effect: {error}");
        }
        Ok(since.elapsed())
    })
}
