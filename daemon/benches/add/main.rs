//! The CNI part of `make bench`: ADD and DEL with the real binary, daemon, OVS and OVN, on a node with 110 pods that
//! are all in a policy. The clock runs from exec to exit, and the first ping must be answered.
//!
//! Prints call latencies, the daemon's phases and the [`floor`]. `WEIR_BENCH_PLUGIN` names another compatible CNI
//! binary.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, clippy::print_stdout, dead_code)]

mod floor;
#[path = "../../tests/support/mod.rs"]
mod support;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cni_bench::{Attachment, Plugin, Sandbox, Series, Times, at_once, one_by_one};
use daemon::kube::PodView;
use floor::Floor;
use support::ovn::Ovn;
use support::process::TestNode;
use support::routed_pod;
use test_support::procfs;

/// Pods that are there before anything is measured.
fn before() -> u8 {
    std::env::var("WEIR_BENCH_BEFORE")
        .map_or(110, |count| count.parse().expect("WEIR_BENCH_BEFORE is a count up to 110"))
}
/// Calls of each series.
const CALLS: u8 = 30;

fn executable() -> PathBuf {
    if let Some(path) = std::env::var_os("WEIR_BENCH_PLUGIN") {
        return path.into();
    }
    let folder = Path::new(env!("CARGO_BIN_EXE_kube-ovn-daemon")).parent().unwrap();
    let release = (folder.file_name().unwrap() == "release").then_some("--release");
    let built =
        Command::new(env!("CARGO")).args(["build", "-q", "-p", "cni"]).args(release).status().unwrap();
    assert!(built.success());
    folder.join("kube-ovn")
}

/// A new pod whose UID and sandbox are unique to the series.
struct Pod {
    facts: PodView,
    sandbox: Sandbox,
    attachment: Attachment,
}

fn pods(series: u8, numbers: std::ops::Range<u8>) -> Vec<Pod> {
    numbers
        .map(|number| {
            let mut facts = routed_pod(number);
            facts.uid = format!("{}-{series}", facts.uid);
            let sandbox = Sandbox::new().unwrap();
            let container = format!("{series:02x}{number:02x}{:08x}{:052x}", std::process::id(), 0);
            let pod = (facts.namespace.clone(), facts.name.clone());
            Pod { attachment: Attachment::eth0(container, sandbox.path(), pod), facts, sandbox }
        })
        .collect()
}

fn attachments(pods: &[Pod]) -> Vec<Attachment> {
    pods.iter().map(|pod| pod.attachment.clone()).collect()
}

fn first_ping(pods: &[Pod], attachment: &Attachment) -> Result<(), String> {
    let pod = pods.iter().find(|pod| pod.attachment.namespace == attachment.namespace).unwrap();
    pod.sandbox.ping("10.16.0.1").and_then(|()| pod.sandbox.ping("fd00::1"))
}

/// Prints what the daemon holds once it is idle.
async fn print_memory(daemon: u32) {
    // It gives memory back ten seconds after the last change.
    tokio::time::sleep(Duration::from_secs(13)).await;
    let [resident, anonymous, peak] =
        ["VmRSS", "RssAnon", "VmHWM"].map(|key| procfs::status(daemon, key).unwrap() as f64 / 1024.0);
    println!("\n| pods | the daemon's RSS | anonymous | peak RSS |\n|---|---|---|---|");
    println!("| {} | {resident:.1} MiB | {anonymous:.1} MiB | {peak:.1} MiB |", before());
}

/// The median and 99th percentile of each phase in the daemon's log since `from`.
fn phases(log: &str) -> String {
    let mut times: BTreeMap<&str, Vec<Duration>> = BTreeMap::new();
    for line in log.lines() {
        let value = |key: &str| {
            let at = line.find(key)? + key.len();
            line.get(at..)?.split_whitespace().next().map(|text| text.trim_matches('"'))
        };
        // A whole call is a phase of its own.
        let phase = value("phase=").or_else(|| value("call=")?.rsplit('/').next());
        if let (Some(phase), Some(Ok(took))) = (phase, value("took_ms=").map(str::parse::<f64>)) {
            times.entry(phase).or_default().push(Duration::from_secs_f64(took / 1000.0));
        }
    }
    let cell = |(phase, times): (&&str, &Vec<Duration>)| {
        let times = Times::new(times.clone());
        let ms = |percent| times.at(percent).as_secs_f64() * 1000.0;
        format!("{phase} {:.2}/{:.2}", ms(50), ms(99))
    };
    times.iter().map(|(phase, times)| cell((phase, times))).collect::<Vec<_>>().join(", ")
}

/// Lets northd and ovn-controller settle; there is no signal for that.
async fn settle() {
    tokio::time::sleep(Duration::from_secs(2)).await;
}

struct Bench {
    machine: Arc<TestNode>,
    ovn: Arc<Ovn>,
    plugin: Plugin,
    logged: usize,
    failures: usize,
}

impl Bench {
    fn print(&mut self, name: &str, series: &Series) {
        println!("{}", series.row(name));
        for failure in &series.failures {
            eprintln!("{failure}");
        }
        self.failures += series.failures.len();
        let log = self.machine.log();
        let split = phases(log.get(self.logged..).unwrap_or_default());
        if !split.is_empty() {
            eprintln!("  p50/p99 in the daemon, ms: {split}");
        }
        self.logged = log.len();
    }

    async fn route(&self, pods: &[Pod], ports: bool) {
        for pod in pods {
            if ports {
                self.ovn.add_pod(&pod.facts).await;
            }
            self.machine.route_pod(&pod.facts);
        }
        settle().await;
    }

    /// ADDs with prepared ports: the daemon sees each pod some time before its ADD, as when the runtime creates a
    /// sandbox.
    async fn made_ready(&mut self, series: u8) {
        let range = |from: u8| before() + from * CALLS..before() + (from + 1) * CALLS;
        let one = pods(series, range(0));
        let ready = |attachment: &Attachment| {
            let pod = one.iter().find(|pod| pod.attachment.namespace == attachment.namespace).unwrap();
            self.machine.route_pod(&pod.facts);
            let port = format!("{}.{}", pod.facts.name, pod.facts.namespace);
            let installed = || {
                self.machine.ovs.view().interfaces().any(|interface| {
                    interface.external_id("iface-id") == Some(&port)
                        && interface.name() == daemon::pod::plug::names::prepared_nic(&pod.facts.uid, "eth0")
                        && interface.external_id("ovn-installed") == Some("true")
                })
            };
            let begin = Instant::now();
            while !installed() {
                assert!(begin.elapsed() < Duration::from_secs(30), "no port is made ready for {port}");
                std::thread::sleep(Duration::from_millis(5));
            }
            // Let OVS finish handling the new port.
            std::thread::sleep(Duration::from_millis(100));
        };
        let added = one_by_one(&self.plugin, "ADD", &attachments(&one), ready, |a| first_ping(&one, a));
        self.print("Prepared port: ADD", &added);
        let deleted = one_by_one(&self.plugin, "DEL", &attachments(&one), |_| {}, |_| Ok(()));
        self.print("Prepared port: DEL", &deleted);
        let all = pods(series, range(1));
        self.route(&all, false).await;
        let mut added = at_once(&self.plugin, "ADD", &attachments(&all));
        added.failures.extend(all.iter().filter_map(|pod| first_ping(&all, &pod.attachment).err()));
        self.print("Some prepared: ADD at once", &added);
        let deleted = at_once(&self.plugin, "DEL", &attachments(&all));
        self.print("Some prepared: DEL at once", &deleted);
    }

    async fn series(&mut self, series: u8, name: &str, new: bool) {
        let range = |from: u8| before() + from * CALLS..before() + (from + 1) * CALLS;
        let one = pods(series, range(0));
        self.route(&one, new).await;
        let added = one_by_one(&self.plugin, "ADD", &attachments(&one), |_| {}, |a| first_ping(&one, a));
        self.print(&format!("{name}: ADD"), &added);
        let deleted = one_by_one(&self.plugin, "DEL", &attachments(&one), |_| {}, |_| Ok(()));
        self.print(&format!("{name}: DEL"), &deleted);

        let all = pods(series, range(1));
        self.route(&all, new).await;
        let mut added = at_once(&self.plugin, "ADD", &attachments(&all));
        added.failures.extend(all.iter().filter_map(|pod| first_ping(&all, &pod.attachment).err()));
        self.print(&format!("{name}: ADD at once"), &added);
        let deleted = at_once(&self.plugin, "DEL", &attachments(&all));
        self.print(&format!("{name}: DEL at once"), &deleted);

        if !new {
            return;
        }
        let cold = pods(series, range(2));
        let runtime = tokio::runtime::Handle::current();
        let (machine, ovn) = (self.machine.clone(), self.ovn.clone());
        let create = |attachment: &Attachment| {
            let pod = cold.iter().find(|pod| pod.attachment.namespace == attachment.namespace).unwrap();
            let (facts, machine, ovn) = (pod.facts.clone(), machine.clone(), ovn.clone());
            runtime.spawn(async move {
                ovn.add_pod(&facts).await;
                machine.route_pod(&facts);
            });
        };
        let added = one_by_one(&self.plugin, "ADD", &attachments(&cold), create, |a| first_ping(&cold, a));
        self.print(&format!("{name}: ADD right after the pod is created"), &added);
        let deleted = one_by_one(&self.plugin, "DEL", &attachments(&cold), |_| {}, |_| Ok(()));
        self.print(&format!("{name}: DEL of those"), &deleted);
    }
}

#[tokio::main(worker_threads = 2)]
async fn main() {
    let machine = Arc::new(TestNode::bare().await);
    let ovn = Arc::new(Ovn::start(&machine).await);
    let plugin = Plugin::new(&executable(), &Plugin::kube_ovn(&machine.file("cni.sock"))).unwrap();
    let agent = machine.start_daemon_with(&["--prepare-ports=false"]);
    machine.wait_ready().await;
    let mut bench = Bench { machine: machine.clone(), ovn: ovn.clone(), plugin, logged: 0, failures: 0 };

    let before = pods(0, 0..before());
    let mut ports = Vec::new();
    for pod in &before {
        ports.push(ovn.add_pod(&pod.facts).await);
    }
    ovn.add_policy(&ports).await;
    bench.route(&before, false).await;
    let begin = Instant::now();
    println!("{}", Series::HEAD);
    let series = at_once(&bench.plugin, "ADD", &attachments(&before));
    bench.print("The first pods: ADD at once", &series);
    // Their announcements are flows of the datapath for ten seconds (`max-idle`).
    tokio::time::sleep(Duration::from_secs(12)).await;
    assert!(begin.elapsed() < Duration::from_secs(120));

    bench.series(1, "Series 1", true).await;
    let children = |agent| procfs::stat(agent).unwrap().children_faults;
    let faults = children(agent.0.id());
    bench.series(2, "Series 2", false).await;
    let forked = children(agent.0.id()) - faults;

    // Its ports are free again before the next one wants them.
    drop(agent);
    let floor = Floor::new(&machine, (self::before()..self::before() + CALLS).map(routed_pod)).await;
    println!("{}", floor.one_by_one().await.row("Floor: one OVS port until `ovn-installed`"));
    println!("{}", floor.at_once().await.row("Floor: 30 OVS ports at once"));
    println!("{}", floor.with_new_pairs().await.row("Floor: a new veth pair and its OVS port"));
    println!("{}", floor.moves().await.row("Floor: moving a link to another namespace"));
    // Otherwise ports would be prepared for these pods instead of the measured ones.
    for pod in (self::before()..self::before() + 3 * CALLS).map(routed_pod) {
        machine.api.delete("pods", &pod.namespace, &pod.name);
    }
    let agent = machine.start_daemon_with(&["--prepare-ports=true"]);
    machine.wait_ready().await;
    settle().await;
    bench.logged = machine.log().len();
    bench.made_ready(3).await;
    eprintln!("page faults of child processes during 120 calls: {forked}");
    print_memory(agent.0.id()).await;
    assert_eq!(bench.failures, 0, "calls failed");
}
