//! The real Cilium with its own tunnels, and Weir on the kernel's datapath.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::lifecycle::with_lab;
use lab::state::Lab;
use lab::{api, cilium, install};
use serde_json::json;

use super::shop::{NEW, OLD, Shop};
use super::{expect_no_trace, expect_refusal, migrate};

const REQUIRED: [&str; 2] = ["cni.exclusive=false", "operator.unmanagedPodWatcher.restart=false"];

fn create(name: &str) -> Result<Lab> {
    let lab = cilium::lab_without_weir(name)?;
    install::apply_dns(&lab)?;
    Ok(lab)
}

/// The databases run on a node without a kernel of its own, which fails the checks and gets no daemon.
fn lab_arguments(lab: &Lab) -> Result<String> {
    let values = install::values(lab, &install::Options::default())?;
    let placement = json!({"ovn": values["ovn"], "ovs": values["ovs"], "agent": {"tolerations": values["agent"]["tolerations"]}});

    let file = lab.path("run/placement.json");
    std::fs::write(&file, placement.to_string())?;
    Ok(format!("--force --values {}", file.display()))
}

fn follow_the_report(cluster: &Cluster, arguments: &str) -> Result<()> {
    let own_policy = json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy",
        "metadata": {"name": "own", "namespace": "default"},
        "spec": {"endpointSelector": {}, "ingress": [{"fromEntities": ["cluster"]}]},
    });
    api::apply(&cluster.lab, &own_policy.to_string())?;
    let differences =
        ["policy-peers: Cilium takes Weir's pods for outside hosts", "CiliumNetworkPolicy default/own"];
    expect_refusal(cluster, arguments, &[REQUIRED, differences].concat())?;

    let restart = "--set=rollOutCiliumPods=true,operator.rollOutPods=true";
    cilium::install_with(&cluster.lab, &["--set", &REQUIRED.join(","), restart])?;
    cluster
        .kubectl(&["-n", SYSTEM, "rollout", "status", "deployment/cilium-operator", "--timeout=15m"])
        .map(drop)
}

#[test]
fn two_nodes_switch() -> Result<()> {
    with_lab("from-cilium", create, |cluster| {
        let shop = Shop::open(cluster, "10.0.")?;
        let arguments = lab_arguments(&cluster.lab)?;
        follow_the_report(cluster, &arguments)?;
        shop.forget()?;

        migrate(cluster, &format!("--apply --allow policy-peers,vendor-objects --max-nodes 1 {arguments}"))?;
        // As reported, Cilium's policy refuses the fourth path. The command's own probes have passed on it.
        shop.expect_answers(&[(OLD, OLD), (OLD, NEW), (NEW, NEW)])?;
        migrate(cluster, "--apply")?;

        install::helm(&cluster.lab, ["uninstall", "cilium"])?;
        // The operator leaves this taint if it sees an agent stop.
        cluster.kubectl(&[
            "taint",
            "node",
            "n1",
            "--overwrite",
            "node.cilium.io/agent-not-ready:NoSchedule",
        ])?;
        migrate(cluster, "--finish")?;

        let taints = cluster.kubectl(&["get", "nodes", "--output=jsonpath={..taints}"])?;
        ensure!(!taints.contains("cilium"), "{taints}");
        expect_no_trace(cluster, r"cilium|lxc|10\.0\.[0-9]\.|(lookup|table) 200[45]")?;
        for node in cluster.lab.nodes()? {
            let pinned = cluster.sh(&node, "find /sys/fs/bpf -name '*cilium*'")?;
            ensure!(pinned.is_empty(), "{pinned}");
        }

        shop.expect_answers(&[(NEW, NEW)])?;
        shop.account(true)
    })
}
