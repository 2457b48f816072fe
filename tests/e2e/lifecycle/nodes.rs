//! Nodes that are reinstalled, renamed, cloned and lost, and their limits and certificates.

use std::fs;
use std::mem::ManuallyDrop;
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::lifecycle::with_lab;
use e2e::servers::{self, PORT, eventually};
use e2e::workload::Namespace;
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::Family;
use lab::progress::{Look, step, wait_for};
use lab::state::Node;
use lab::{api, demo, netns, node};
use serde_json::json;

const FILES: [&str; 2] = ["system-id.conf", "conf.db"];

type Disk = Vec<(&'static str, Vec<u8>)>;

fn folder(cluster: &Cluster, node: &Node) -> std::path::PathBuf {
    cluster.lab.node_dir(node).join("fs/etc/origin/openvswitch")
}

fn disk(cluster: &Cluster, node: &Node) -> Result<Disk> {
    FILES.into_iter().map(|name| Ok((name, fs::read(folder(cluster, node).join(name))?))).collect()
}

/// Reboots a node with fresh NICs and only these files of Open vSwitch.
fn boot_with(cluster: &Cluster, node: &Node, files: &[(&str, Vec<u8>)]) -> Result<()> {
    let (lab, folder) = (&cluster.lab, folder(cluster, node));
    node::stop(lab, node, true)?;
    // Under User-Mode Linux, stopping has replaced them.
    if !lab::uml::is_inside() {
        node::replace_nics(lab, node)?;
    }

    lab::cache::remove(&folder)?;
    fs::create_dir_all(&folder)?;
    files.iter().try_for_each(|(name, content)| fs::write(folder.join(name), content))?;
    node::start(lab, node)
}

/// New pods on the node and on n1 reach each other.
fn assert_networks_pods(cluster: &Cluster, node: &Node, name: &str) -> Result<()> {
    step(&format!("start pods on the {name} node"), || {
        // Its node may be gone before it is deleted.
        let namespace = ManuallyDrop::new(Namespace::create(cluster, name)?);
        let [here, there] =
            servers::start(&namespace, [("a", &node.name, json!({})), ("b", "n1", json!({}))])?;
        servers::reachable(cluster, &here.source(), &there.addresses, PORT)?;
        eventually("NetworkUnavailable to be false", || {
            let object = api::get(&cluster.lab, &format!("/api/v1/nodes/{}", node.name))?;
            ensure!(api::condition(&object, "NetworkUnavailable") == "False");
            Ok(())
        })
    })
}

fn wait_controller_on(cluster: &Cluster, node: &str) -> Result<()> {
    // Kubernetes takes up to a minute to notice a dead node, and the pod tolerates it for another.
    wait_for(&format!("the controller to run on {node}"), Duration::from_secs(150), || {
        let pods = cluster.system_pods("kube-ovn-controller")?;
        let runs =
            pods.iter().any(|pod| pod["spec"]["nodeName"] == node && api::condition(pod, "Ready") == "True");
        Ok(if runs { Look::Ready(()) } else { Look::NotYet("no ready pod there".into()) })
    })
}

fn assert_file_limits_are_raised(cluster: &Cluster) -> Result<()> {
    let script = "for pid in $(pidof ovsdb-server ovs-vswitchd kube-ovn-daemon); do prlimit -p $pid -n --noheadings -o SOFT; done";
    let limits = cluster.sh(&cluster.master()?, script)?;
    let raised = limits.split_whitespace().filter(|limit| *limit != "1024");
    ensure!(raised.count() == 6, "four servers, the switch and the daemon have the limits {limits}");
    Ok(())
}

fn assert_expiry_is_reported(cluster: &Cluster) -> Result<()> {
    ensure!(!ko(cluster, "status")?.contains("Certificates"));
    let script = "cat /var/run/tls/cacert; openssl req -x509 -newkey ed25519 -noenc -keyout /dev/null -subj /CN=short -days 9";
    let patch = json!({"stringData": {"cacert": cluster.in_central(&["sh", "-c", script])?}}).to_string();
    cluster.kubectl(&["-n", SYSTEM, "patch", "secret", "kube-ovn-tls", "-p", &patch])?;
    // Makes the kubelet update the volume now.
    cluster.kubectl(&["-n", SYSTEM, "annotate", "pods", "--selector=app=kube-ovn-controller", "test=1"])?;
    eventually("the warning", || {
        let status = ko(cluster, "status")?;
        ensure!(status.contains("/var/run/tls/cacert expires on"), "{status}");
        Ok(())
    })
}

#[test]
fn every_incarnation_of_a_node_networks_pods() -> Result<()> {
    // The nodes' containers inherit this, as under containerd 2.
    lab::run::run("prlimit", ["--nofile=1024:", "--pid", &std::process::id().to_string()])?;
    let create = |name: &str| demo::prepare(name, 2, Family::Dual, Binaries::Build, &Options::default());
    with_lab("nodes", create, |cluster| {
        let (lab, worker) = (&cluster.lab, cluster.lab.node("n2")?);
        assert_file_limits_are_raised(cluster)?;
        assert_expiry_is_reported(cluster)?;
        boot_with(cluster, &worker, &[])?;
        assert_networks_pods(cluster, &worker, "reinstalled")?;

        // A controller needs the members' label. The databases tolerate the taint, and stay where they are.
        cluster.kubectl(&["label", "node", "n2", "kube-ovn/role=master"])?;
        cluster.kubectl(&["taint", "node", "n1", "test:NoExecute"])?;
        wait_controller_on(cluster, "n2")?;
        cluster.kubectl(&["taint", "node", "n1", "test-"])?;

        // The old Node stays, and the new one gets its addresses.
        let files = disk(cluster, &worker)?;
        node::stop(lab, &worker, true)?;
        netns::remove_node(&lab.plan, &worker.name, worker.number)?;
        lab::cache::remove(&lab.node_dir(&worker))?;
        let renamed = node::add(lab, Some("renamed"))?;
        boot_with(cluster, &renamed, &files)?;
        wait_controller_on(cluster, "n1")?;
        assert_networks_pods(cluster, &renamed, "renamed")?;

        let original = || ko(cluster, "sbctl --columns=_uuid,name,encaps find Chassis hostname=n1");
        let (before, files) = (original()?, disk(cluster, &cluster.master()?)?);
        boot_with(cluster, &renamed, &files[..1])?;
        eventually("the clone to say why it has no network", || {
            let status = ko(cluster, "status")?;
            ensure!(
                status.contains("Node renamed") && status.contains("node n1 has the same OVS system ID"),
                "{status}"
            );
            Ok(())
        })?;
        boot_with(cluster, &renamed, &files)?;
        assert_networks_pods(cluster, &renamed, "cloned")?;
        ensure!(original()? == before, "a clone changed the original's chassis");

        cluster.kubectl(&["-n", SYSTEM, "patch", "secret", "kube-ovn-node-ca", "-p", r#"{"data": null}"#])?;
        eventually("the old certificates to be refused", || {
            let status =
                cluster.in_switch(&renamed, &["ovn-appctl", "-t", "ovn-controller", "connection-status"])?;
            ensure!(status.trim() == "not connected");
            Ok(())
        })?;
        cluster.kubectl(&["-n", SYSTEM, "delete", "pods", "--selector=app=kube-ovn-cni", "--wait=false"])?;
        assert_networks_pods(cluster, &renamed, "recertified")
    })
}
