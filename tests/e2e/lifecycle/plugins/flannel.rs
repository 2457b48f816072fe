//! Flannel as a DaemonSet.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::servers::eventually;
use lab::checks::probe;
use lab::images::Binaries;
use lab::plan::{Family, POD_CIDR};
use lab::progress::step;
use lab::state::Lab;
use lab::{api, control, demo, flannel, install, life, node};

use super::shop::{EVERY_PATH, NEW, OLD, Shop};
use super::{datapath_values, expect_no_trace, expect_refusal, expect_switched, migrate, migrate_watching};

const APPLY: &str = "--apply --allow dormant-policies --timeout 120";
const NEW_RANGE: &str = "10.17.0.0/16";
const TRACES: &str = r"flannel|cni0|cbr0|10\.16\.|weir-previous|weir-tunnels";

fn create(name: &str, nodes: u8, edit: fn(String) -> String) -> Result<Lab> {
    let lab = demo::prepare_bare(name, nodes, Family::Ipv4, Binaries::Build)?;
    lab.nodes()?.iter().try_for_each(|node| flannel::prepare(&lab, node))?;
    api::apply(&lab, &edit(flannel::manifest(&lab)?))?;

    api::kubectl(&lab, ["-n", "kube-flannel", "rollout", "status", "daemonset", "--timeout=2m"])?;
    life::wait_nodes_ready(&lab, PATIENCE)?;
    install::apply_dns(&lab)?;
    Ok(lab)
}

fn pods_on(cluster: &Cluster, node: &str) -> Result<String> {
    cluster.kubectl(&[
        "-n",
        "shop",
        "get",
        "pods",
        "--output=name",
        &format!("--field-selector=spec.nodeName={node}"),
    ])
}

fn the_report_changes_nothing(cluster: &Cluster) -> Result<()> {
    let state = || {
        cluster.kubectl(&[
            "get",
            "crds,daemonsets,configmaps,deployments",
            "--all-namespaces",
            "--output=name",
        ])
    };
    let before = state()?;

    expect_refusal(
        cluster,
        &datapath_values(cluster),
        &["--allow dormant-policies", "shop/web", "MTU changes from 1450 to 1400"],
    )?;
    let overlapping = format!("{APPLY} {} --set networking.podCIDR=10.16.0.0/16", datapath_values(cluster));
    expect_refusal(cluster, &overlapping, &["overlaps podCIDR"])?;
    ensure!(state()? == before, "the report left objects behind");
    Ok(())
}

fn old_pods_reach_no_database(cluster: &Cluster) -> Result<()> {
    let lab = &cluster.lab;
    let member = probe::node_address(lab, &lab.node("n1")?, true);
    for pod in probe::pods(lab, "shop", "denied")? {
        let open = probe::open_ports(lab, &pod.source(), member, &[6641, 6642, 10250])?;
        ensure!(open == [10250], "the pod on {} reaches {open:?}", pod.node);
    }
    Ok(())
}

/// After cilium/cilium#31273, where the old plugin stopped working once the new one was installed beside it.
fn both_plugins_restart(cluster: &Cluster, shop: &Shop) -> Result<()> {
    for (namespace, name) in [("kube-flannel", "kube-flannel-ds"), (SYSTEM, "kube-ovn-cni")] {
        cluster.kubectl(&["-n", namespace, "rollout", "restart", "daemonset", name])?;
        cluster.kubectl(&["-n", namespace, "rollout", "status", "daemonset", name, "--timeout=3m"])?;
    }

    for node in cluster.lab.nodes()? {
        let files = cluster.sh(&node, "ls /etc/cni/net.d")?;
        ensure!(files.contains("kube-ovn") == (node.name == "n1"), "{} has {files}", node.name);
    }
    shop.expect_answers(&EVERY_PATH)?;
    expect_switched(cluster, "n1")
}

/// After projectcalico/kube-controllers#495, where a failed node stayed cordoned and the migration reported success.
fn a_broken_node_stops_the_switch(cluster: &Cluster) -> Result<()> {
    let before = pods_on(cluster, "n2")?;

    // A firewall that drops the probes' large packets.
    let rule = "PREROUTING -t raw -i ovn0 -p tcp --sport 8080 -m length --length 1200: -j DROP";
    let peer = cluster.lab.node("n3")?;
    cluster.sh(&peer, &format!("iptables -I {rule}"))?;
    expect_refusal(cluster, "--apply --timeout 20", &["node n2 failed its check", "of 65536 bytes"])?;
    cluster.sh(&peer, &format!("iptables -D {rule}"))?;

    ensure!(pods_on(cluster, "n2")? == before, "pods were evicted from the broken node");
    expect_switched(cluster, "n1")
}

fn a_budget_holds_a_pod(cluster: &Cluster) -> Result<()> {
    let set_minimum = |count: u8| {
        let patch = format!(r#"--patch={{"spec": {{"minAvailable": {count}}}}}"#);
        cluster.kubectl(&["-n", "shop", "patch", "poddisruptionbudget/web", &patch])
    };
    let servers = || cluster.kubectl(&["-n", "shop", "get", "pods", "--selector=app=web", "--output=name"]);
    let before = servers()?;

    set_minimum(3)?;
    expect_refusal(cluster, "--apply --timeout 15", &["would violate the pod's disruption budget"])?;
    ensure!(servers()? == before, "a server was evicted");
    set_minimum(2)?;
    expect_switched(cluster, "n1 n2")
}

fn a_quota_refuses_a_replacement(cluster: &Cluster) -> Result<()> {
    cluster.kubectl(&["-n", "shop", "create", "quota", "none", "--hard=pods=0"])?;
    expect_refusal(cluster, "--apply --timeout 20", &["ReplicaSet shop/web-", "has 2 of its 3 pods"])?;
    cluster.kubectl(&["-n", "shop", "delete", "quota", "none"])?;
    cluster.kubectl(&["-n", "shop", "rollout", "status", "deployment/web", "--timeout=120s"])?;
    expect_switched(cluster, "n1 n2")
}

/// The outage is after projectcalico/calico#6398.
fn resumes_after_a_kill_and_an_outage(cluster: &Cluster) -> Result<()> {
    let mut is_midway = false;
    let killed =
        migrate_watching(cluster, &format!("{APPLY} {}", datapath_values(cluster)), |line, command| {
            is_midway |= line.contains("(2 of 3)");
            if is_midway && line.contains("evicted pod") {
                command.kill()?;
            }
            Ok(())
        });
    killed.err().context("the command was not killed")?;
    expect_switched(cluster, "n1 n2")?;
    expect_refusal(cluster, "--finish", &["n2, n3 still use"])?;

    migrate_watching(cluster, APPLY, |line, _| {
        if line.contains("node n3 to Weir") {
            control::stop_component(&cluster.lab, "kube-apiserver")?;
            std::thread::sleep(Duration::from_secs(3));
            control::start(&cluster.lab)?;
        }
        Ok(())
    })?;
    expect_switched(cluster, "n1 n2 n3")
}

/// After projectcalico/calico#12920 and #3543, where Flannel's remains broke policies and pods until a reboot.
fn finish(cluster: &Cluster, shop: &Shop) -> Result<()> {
    expect_refusal(cluster, "--finish", &["first uninstall Flannel"])?;
    cluster.kubectl(&["delete", "namespace", "kube-flannel"])?;
    expect_refusal(cluster, "--rollback", &["no longer runs"])?;

    let printed = migrate(cluster, "--finish --timeout 120")?;
    ensure!(printed.contains(&format!("{NEW_RANGE}; set that range in kube-proxy's clusterCIDR")));
    set_cluster_cidr(&cluster.lab)?;

    shop.expect_answers(&[(NEW, NEW)])?;
    shop.expect_node_ports()?;
    shop.expect_host_ports()?;
    shop.account(false)?;
    eventually("kube-proxy's new rules", || expect_no_trace(cluster, TRACES))
}

/// The last step that the command asks of the user. kube-proxy restarts when its file changes.
fn set_cluster_cidr(lab: &Lab) -> Result<()> {
    for node in lab.nodes()? {
        let file = lab.node_dir(&node).join("etc/kube-proxy.json");
        fs::write(&file, fs::read_to_string(&file)?.replace(POD_CIDR.0, NEW_RANGE))?;
    }
    Ok(())
}

#[test]
fn three_nodes_switch_under_load() -> Result<()> {
    with_lab(
        "flannel",
        |name| create(name, 3, |manifest| manifest),
        |cluster| {
            let shop = Shop::open(cluster, "10.16.")?;
            step("the report", || the_report_changes_nothing(cluster))?;
            shop.forget()?;

            migrate(cluster, &format!("{APPLY} {} --max-nodes 0", datapath_values(cluster)))?;
            old_pods_reach_no_database(cluster)?;
            migrate(cluster, &format!("{APPLY} --max-nodes 1"))?;
            shop.expect_answers(&EVERY_PATH)?;
            shop.expect_host_ports()?;
            shop.expect_node_ports()?;
            step("restarts of both plugins", || both_plugins_restart(cluster, &shop))?;
            step("a broken node", || a_broken_node_stops_the_switch(cluster))?;
            step("a disruption budget", || a_budget_holds_a_pod(cluster))?;
            step("a quota", || a_quota_refuses_a_replacement(cluster))?;

            migrate(cluster, "--rollback --timeout 120")?;
            expect_switched(cluster, "")?;
            expect_no_trace(cluster, r"ovn|weir|br-int|10\.17\.")?;
            shop.expect_answers(&[(OLD, OLD)])?;
            shop.expect_host_ports()?;

            step("a second attempt", || resumes_after_a_kill_and_an_outage(cluster))?;
            finish(cluster, &shop)
        },
    )
}

/// After projectcalico/calico#3452, where the migration needed a second node.
#[test]
fn a_single_node_switches_and_then_one_that_has_joined() -> Result<()> {
    let other_modes = |manifest: String| {
        manifest
            .replace(r#""vxlan""#, r#""host-gw""#)
            .replace(r#""EnableNFTables": false"#, r#""EnableNFTables": true"#)
    };
    with_lab(
        "flannel-one",
        |name| create(name, 1, other_modes),
        |cluster| {
            let lab = &cluster.lab;
            let shop = Shop::open(cluster, "10.16.")?;
            shop.forget()?;
            migrate(cluster, &format!("{APPLY} {}", datapath_values(cluster)))?;
            shop.expect_answers(&[(NEW, NEW)])?;

            let joined = node::add(lab, None)?;
            life::wait_registered(lab, &joined)?;
            flannel::prepare(lab, &joined)?;
            life::wait_nodes_ready(lab, PATIENCE)?;
            shop.expect_answers(&[(OLD, NEW)])?;

            // The administrator's cordon stays.
            cluster.kubectl(&["cordon", "n2"])?;
            migrate(cluster, APPLY)?;
            ensure!(api::get(lab, "/api/v1/nodes/n2")?["spec"]["unschedulable"] == true, "n2 was uncordoned");
            finish(cluster, &shop)
        },
    )
}
