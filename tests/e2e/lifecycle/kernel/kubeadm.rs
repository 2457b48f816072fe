//! A node as people have them: n2 has systemd, udev, networkd and AppArmor, and joins with kubeadm.

use anyhow::{Result, ensure};
use crds::keys;
use e2e::cluster::{Cluster, SYSTEM};
use e2e::lifecycle::with_lab;
use e2e::network::{Made, outside_address};
use e2e::servers::{eventually, start};
use e2e::workload::Namespace;
use lab::demo;
use lab::kernel::kubeadm;
use lab::plan::Family;
use lab::progress::step;
use lab::state::Lab;
use serde_json::json;

use super::datapath::Stage;
use super::pings::Pings;

const NODE: &str = "n2";

fn create(name: &str) -> Result<Lab> {
    kubeadm::expect(&demo::control_plane(name, Family::Dual, None)?, NODE)?;
    super::create(name)
}

fn on_node(cluster: &Cluster, script: &str) -> Result<String> {
    cluster.sh(&cluster.lab.node(NODE)?, script)
}

/// The node's addresses, default routes and routing rules.
fn network_state(cluster: &Cluster) -> Result<String> {
    let script = "{ cat /sys/class/net/ovn0/address; ip -o address show scope global | busybox awk '{ print $2, $4 }'
        for family in -4 -6; do ip $family rule; ip $family route show table all default | cut -d ' ' -f -5; done; } | sort";
    on_node(cluster, script)
}

/// Makes a change, and waits for the node's network to be as before.
fn survive(cluster: &Cluster, change: impl FnOnce() -> Result<()>) -> Result<()> {
    let before = network_state(cluster)?;
    change()?;
    eventually("the node's network to be as before", || {
        let after = network_state(cluster)?;
        ensure!(after == before, "before:\n{before}after:\n{after}");
        Ok(())
    })
}

fn restart_networkd(cluster: &Cluster) -> Result<()> {
    // The pause lets it configure the links.
    survive(cluster, || on_node(cluster, "systemctl restart systemd-networkd && sleep 10").map(drop))
}

/// At its start, networkd deletes the routing rules of other programs.
fn restart_under_traffic(cluster: &Cluster, stage: &Stage<'_>) -> Result<()> {
    let mut made = Made::new(cluster);
    let spec = json!({
        "cidrBlock": "10.216.0.0/24", "externalEgressGateway": outside_address(cluster, true)?,
        "policyRoutingPriority": 1500, "policyRoutingTableID": 1500,
    });
    made.subnet("routed", spec)?;
    let namespace = Namespace::create(cluster, "routed")?;
    start(&namespace, [("pod", NODE, json!({keys::pod_key("ovn", "logical_switch"): "routed"}))])?;
    eventually("the routing rule", || on_node(cluster, "ip rule | grep ^1500:"))?;
    let pings = Pings::start(cluster, &stage.far, stage.near.address(true)?)?;
    restart_networkd(cluster)?;
    let loss = pings.end()?;
    ensure!(loss.lost == 0, "{loss}");
    stage.check_nodes()
}

fn apparmor_confines_pods_and_denied_nothing(cluster: &Cluster, stage: &Stage<'_>) -> Result<()> {
    let profile = stage.near.source().shell(&cluster.lab, "cat /proc/1/attr/apparmor/current")?;
    ensure!(profile.contains("(enforce)"), "the pod's profile is {profile}");
    let messages = on_node(cluster, "dmesg | grep apparmor=")?;
    ensure!(!messages.contains("DENIED"), "{messages}");
    Ok(())
}

#[test]
fn a_node_survives_restarts_of_networkd_and_a_reboot() -> Result<()> {
    with_lab("kubeadm", create, |cluster| {
        // Its probes would keep the guests busy.
        cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/coredns", "--replicas=0"])?;
        let namespace = Namespace::create(cluster, "systemd")?;
        let stage = Stage::set(cluster, &namespace)?;
        step("a restart of networkd", || restart_under_traffic(cluster, &stage))?;
        apparmor_confines_pods_and_denied_nothing(cluster, &stage)?;
        stage.with_provider(json!({"defaultInterface": "eth0"}), |bridged| {
            if !bridged {
                return stage.check_nodes();
            }
            step("another, with its NIC in a bridge", || restart_networkd(cluster))?;
            stage.check_nodes()?;
            step("a reboot", || survive(cluster, || stage.reboot()))
        })?;
        apparmor_confines_pods_and_denied_nothing(cluster, &stage)
    })
}
