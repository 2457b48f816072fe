//! What only the kernel's datapath has. `datapath`, `kubeadm`, `cilium` and `data_plane` boot a distribution's kernel in
//! QEMU. The others use ordinary nodes, so `make` runs them under User-Mode Linux.

mod cilium;
mod data_plane;
mod datapath;
mod ipsec;
mod ipvs;
mod kubeadm;
mod meters;
mod pings;
mod wireguard;

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::lifecycle::with_lab;
use lab::checks::probe::PodView;
use lab::datapath::Datapath;
use lab::images::Binaries;
use lab::install::Options;
use lab::kernel::Nodes;
use lab::plan::Family;
use lab::state::Lab;
use lab::{demo, node, packages};

/// The name of the guests' lab, so that one test can continue on what another left with `KEEP=1`.
const LAB: &str = "kernel";

fn create(name: &str) -> Result<Lab> {
    demo::prepare_on(Nodes::Guests, name, 2, Family::Dual, Binaries::Build, &Options::default())
}

/// Runs a test on two ordinary nodes. They get these `programs`, each with its Debian package.
fn with_nodes(
    programs: &[(&'static str, &'static str)],
    options: &Options,
    test: impl FnOnce(&Cluster) -> Result<()>,
) -> Result<()> {
    packages::ensure_programs(programs)?;
    let create = |name: &str| demo::prepare(name, 2, Family::Dual, Binaries::Build, options);

    with_lab("kernel-nodes", create, |cluster| {
        ensure!(cluster.lab.datapath() == Datapath::Kernel, "this test needs `lab uml`");
        test(cluster)
    })
}

/// Runs a script with the node's programs in a pod's network namespace.
fn in_pod(cluster: &Cluster, pod: &PodView, script: &str) -> Result<String> {
    const ENTER: &str = r#"for netns in /run/netns/*; do
        ! nsenter --net="$netns" busybox grep -qwF "$0" /proc/net/fib_trie || exec nsenter --net="$netns" sh -ec "$1"
    done; echo "no namespace has $0" >&2; exit 1"#;
    let address = pod.address(true)?.to_string();
    node::exec(&cluster.lab, &cluster.lab.node(&pod.node)?, ["sh", "-c", ENTER, &address, script])
}

/// Starts a command in a pod's network namespace, and leaves it running.
fn start_in_pod(cluster: &Cluster, pod: &PodView, command: &str) -> Result<()> {
    in_pod(cluster, pod, &format!("setsid {command} > /dev/null 2>&1 < /dev/null &")).map(drop)
}

/// `before` is an earlier result of [`Cluster::restarts`].
fn ensure_no_restarts(cluster: &Cluster, before: &BTreeMap<String, u64>) -> Result<()> {
    let restarts = cluster.restarts()?;
    ensure!(restarts.iter().all(|(pod, count)| count == before.get(pod).unwrap_or(&0)), "{restarts:?}");
    Ok(())
}
