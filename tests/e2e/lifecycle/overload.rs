//! A cluster that is short of CPU, or whose API server stands still.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::lifecycle::with_lab;
use e2e::load::start_pod;
use e2e::servers::eventually;
use e2e::workload::Namespace;
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::plan::Family;
use lab::progress::say;
use lab::run::run;
use lab::{cgroup, control, demo};

/// The PIDs of Weir's, OVS's and OVN's servers, which any restart of a container changes.
fn processes(cluster: &Cluster) -> Result<Vec<String>> {
    let list = "pgrep --list-name '^(kube-ovn-(contro|daemon)|ovs-vswitchd|ovsdb-server|ovn-controller|ovn-northd)$'";
    cluster.nodes()?.iter().map(|node| cluster.sh(node, list)).collect()
}

fn starve(cluster: &Cluster, namespace: &Namespace<'_>) -> Result<()> {
    let limit = |millicores| {
        ["cp", "n1", "n2"]
            .iter()
            .try_for_each(|it| cgroup::limit_cpu(&cluster.lab.plan.cgroup(it), millicores))
    };
    limit(Some(50))?;
    std::thread::scope(|scope| {
        for number in 0..15 {
            let pod = namespace.pod(&format!("starved-{number}"), ["n1", "n2"][number % 2]);
            // A request may take minutes, or time out.
            scope.spawn(move || namespace.apply(&[pod]));
            sleep(Duration::from_secs(20));
        }
        limit(None)
    })
}

fn pause_api_server(cluster: &Cluster, _: &Namespace<'_>) -> Result<()> {
    let pid = control::record(&cluster.lab, "kube-apiserver")
        .context("the API server is not running")?
        .pid
        .to_string();
    run("kill", ["-STOP", &pid])?;
    sleep(Duration::from_secs(60));
    run("kill", ["-CONT", &pid])
}

#[test]
fn nothing_restarts() -> Result<()> {
    let create = |name: &str| demo::prepare(name, 2, Family::Dual, Binaries::Build, &Options::default());
    with_lab("overload", create, |cluster| {
        let (namespace, before) = (Namespace::create(cluster, "overload")?, processes(cluster)?);
        type Fault = fn(&Cluster, &Namespace<'_>) -> Result<()>;
        for (name, fault) in [("pause", pause_api_server as Fault), ("starvation", starve)] {
            fault(cluster, &namespace)?;
            let ended = Instant::now();
            eventually("a new pod", || start_pod(cluster, &namespace, name, "n2"))?;
            let count = namespace.wait_ready(namespace.pods()?.len(), PATIENCE)?.len();
            say(format!(
                "{name}: all {count} pods were ready {:.1?} after its end (target: 30 s)",
                ended.elapsed()
            ));
            install::wait_ready(&cluster.lab)?;
            let after = processes(cluster)?;
            ensure!(after == before, "the {name} restarted a process: {before:?}, then {after:?}");
        }
        ensure!(namespace.pods()?.len() > 2, "no pod could be created during the starvation");
        Ok(())
    })
}
