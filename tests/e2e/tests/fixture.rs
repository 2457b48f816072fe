//! The fixture itself: it reports what a test leaves behind, and undoes it.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::fixture;
use e2e::network::Made;
use lab::netns;
use lab::plan::Net;
use serde_json::json;

fn leak_vpc(cluster: &Cluster) -> Result<()> {
    std::mem::ManuallyDrop::new(Made::new(cluster)).vpc("leaked", json!({}))
}

fn leak_all(cluster: &Cluster) -> Result<()> {
    let node = cluster.lab.node("n2")?;
    leak_vpc(cluster)?;
    cluster.kubectl(&["label", "node", "n2", "leaked=true"])?;
    cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/kube-ovn-controller", "--replicas=2"])?;
    cluster.sh(&node, "pkill -STOP -x kube-proxy")?;
    netns::cut(&cluster.lab.plan, &node.member(), &[Net::Physical])
}

fn expect_failure(test: impl FnOnce(&Cluster) -> Result<()>, words: &[&str]) -> Result<()> {
    let error = format!("{:#}", fixture::run(Duration::ZERO, test).unwrap_err());
    ensure!(words.iter().all(|word| error.contains(word)), "{error}");
    let cluster = Cluster::open()?;
    cluster.kubectl(&["wait", "--for=delete", "vpc/leaked"])?;
    ensure!(cluster.kubectl(&["get", "nodes", "-l", "leaked", "-o", "name"])?.is_empty(), "the label stayed");
    ensure!(cluster.system_pods("kube-ovn-controller")?.len() == 1, "the replica stayed");
    ensure!(!netns::is_cut(&cluster.lab.plan, &cluster.lab.node("n2")?.member())?, "n2 stayed cut off");
    Ok(())
}

#[test]
fn a_leak_fails_the_test_and_is_undone() -> Result<()> {
    expect_failure(
        leak_all,
        &["vpcs/leaked", "labels/leaked", "/spec/replicas", "kube-proxy on n2", "n2 is cut off"],
    )
}

#[test]
fn a_crash_fails_the_test_although_the_process_returns() -> Result<()> {
    let crash = |cluster: &Cluster| {
        let node = cluster.lab.node("n2")?;
        let crashed = cluster.process(&node, "ovn-controller")?;
        cluster.sh(&node, "pkill -ABRT -x ovn-controller")?;
        e2e::servers::eventually("ovn-controller to return", || {
            let now = cluster.process(&node, "ovn-controller")?;
            ensure!(now.is_some() && now != crashed, "it is {now:?}");
            Ok(())
        })
    };
    expect_failure(crash, &["a process crashed", "ovn-controller ended with status 134"])
}

#[test]
fn a_failed_test_keeps_its_error_and_is_undone() -> Result<()> {
    expect_failure(|cluster| leak_all(cluster).and_then(|()| bail!("its own error")), &["its own error"])
}

#[test]
fn a_leak_beside_other_tests_fails_its_own_test() -> Result<()> {
    expect_failure(leak_vpc, &["the test left cluster state behind", "vpcs/leaked"])
}
