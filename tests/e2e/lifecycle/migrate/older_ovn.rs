//! A switch from the OVN of Debian's stable suite to the default one, with traffic between the two.

use std::mem::ManuallyDrop;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, PATIENCE};
use e2e::network::shell_pod;
use e2e::servers::eventually;
use e2e::workload::Namespace;
use lab::cache::Cache;
use lab::checks::probe;
use lab::datapath::Datapath;
use lab::ovn::Ovn;
use lab::state::Node;
use lab::{images, programs};
use serde_json::json;

use super::stand_in::{self, Installer, Shape};
use super::{APPLY, run_with};
use crate::upgrade::import;

const SHAPE: Shape = Shape { installer: Installer::Script, members: 1, tls: false };
const IMAGE: &str = "docker.io/weir/weir:next";
const OLD_POD_IP: &str = "10.16.200.1";
const OLD_POD_MAC: &str = "02:00:00:00:c8:01";

/// The userspace datapath sends tunnel packets only from a bridge.
const BRIDGE_TUNNELS: &str = r#"
prefix=$(ip -brief -4 address show eth1 | tr -s ' ' | cut -d ' ' -f 3)
ovs-vsctl add-br br-phy -- set Bridge br-phy datapath_type=netdev -- add-port br-phy eth1
ip address flush eth1
ip address add "$prefix" dev br-phy
ip link set br-phy up
ovs-vsctl set Open_vSwitch . external_ids:ovn-encap-ip="${prefix%/*}"
"#;
/// As Kube-OVN does.
const PIN_VERSION: &str = "ovs-vsctl set Open_vSwitch . external_ids:ovn-match-northd-version=true";

fn install(cluster: &Cluster, folder: &Path) -> Result<()> {
    let cache = Cache::open()?;
    let programs = programs::ensure(&cache)?;
    import(cluster, &images::archive_with(&cache, &programs, None, stand_in::IMAGE)?)?;
    import(cluster, &images::archive_with(&cache, &programs, Some(&Ovn::fetch("")?), IMAGE)?)?;

    let as_chassis =
        [r#"HW_OFFLOAD, value: "false""#, "CHASSIS_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}"];
    stand_in::deploy(cluster, SHAPE, &json!({ "edits": [as_chassis] }), folder)
}

/// Connects a network namespace to the default subnet, since the stand-ins have no CNI plugin.
fn plug_old_pod(cluster: &Cluster, node: &Node) -> Result<()> {
    let port =
        format!("ovn-nbctl lsp-add ovn-default old -- lsp-set-addresses old '{OLD_POD_MAC} {OLD_POD_IP}'");
    cluster.in_central(&["sh", "-c", &port])?;

    let links = format!(
        "set -e; ip netns add old
         ip link add old up type veth peer name eth0 address {OLD_POD_MAC} netns old
         nsenter --net=/run/netns/old sh -ec 'ip link set eth0 up; ip address add {OLD_POD_IP}/16 dev eth0'"
    );
    cluster.sh(node, &links)?;

    let plug = "ovs-vsctl add-port br-int old -- set Interface old external_ids:iface-id=old
        ovs-vsctl --timeout=60 wait-until Interface old external_ids:ovn-installed=true";
    if cluster.lab.datapath() == Datapath::Userspace {
        cluster.in_switch(node, &["sh", "-ec", BRIDGE_TUNNELS])?;
    }
    cluster.in_switch(node, &["sh", "-ec", PIN_VERSION])?;
    cluster.in_switch(node, &["sh", "-ec", plug]).map(drop)
}

/// Starts a pod on the first node, which must reach a pod on each node.
fn new_pod_reaches_both_nodes(cluster: &Cluster, namespace: &str) -> Result<()> {
    // A rollback leaves nothing that could remove the pod's network.
    let namespace = ManuallyDrop::new(Namespace::create(cluster, namespace)?);
    namespace.apply(&["new", "neighbor"].map(|name| shell_pod(&namespace, name, "n1", &json!({}))))?;
    let pods: Vec<_> = namespace.wait_ready(2, PATIENCE)?.iter().map(probe::pod_view).collect();

    for address in [OLD_POD_IP.parse()?, pods[1].address(true)?] {
        eventually(&format!("{address} to answer"), || {
            probe::ping(&cluster.lab, &pods[0].source(), address)
        })?;
    }
    Ok(())
}

#[test]
fn a_new_pod_reaches_a_node_that_is_not_switched() -> Result<()> {
    run_with(SHAPE, IMAGE, install, |test| {
        let cluster = test.cluster;
        let last_node = cluster.lab.node("n2")?;
        let version = ["ovn-nbctl", "--version"];
        let old = cluster.in_central(&version)?;
        plug_old_pod(cluster, &last_node)?;

        test.interrupt_after(&APPLY, "(2 of 2)", Duration::ZERO)?;
        new_pod_reaches_both_nodes(cluster, "midway")?;
        ensure!(cluster.in_switch(&last_node, &version)? == old, "the last node is already switched");

        test.weir(&["--rollback"])?;
        std::fs::remove_dir_all(test.folder.join("weir-migration"))?;

        test.interrupt(&APPLY, "Starting Weir's ovn-central")?;
        test.weir(&APPLY)?;
        ensure!(cluster.in_central(&version)? != old, "ovn-central still runs {old}");
        new_pod_reaches_both_nodes(cluster, "after")
    })
}
