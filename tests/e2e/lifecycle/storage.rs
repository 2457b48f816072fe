//! `examples/databases/`: a running cluster moves its databases to a volume, and then outside.

use std::fs;
use std::process::Child;

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::lifecycle::with_lab;
use e2e::servers::{PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use lab::checks::example;
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::plan::{Family, HOST_OUTSIDE, Net};
use lab::run::{command, run};
use lab::{api, debian, demo, node, workspace_folder};
use serde_json::json;

/// A row that only the database itself has, unlike those that the controller would write again.
const MARK: &str = "written_by_hand";
const VOLUME: &str = "/var/lib/volume";

/// Runs in mount and PID namespaces of its own, with a Debian root and a folder of database files and certificates.
const SERVE: &str = r#"mount --bind "$2" "$1/mnt"; mount -t tmpfs tmpfs "$1/run"; mount --rbind /dev "$1/dev"
exec chroot "$1" sh -ec 'mkdir /run/ovn /run/openvswitch; cd /run/ovn
for server in nb:6641 sb:6642; do
    ovsdb-server -vconsole:warn -p /mnt/key -c /mnt/cert -C /mnt/cacert "/mnt/${server%:*}" \
        --remote="pssl:${server#*:}" --remote="punix:/run/ovn/ovn${server%:*}_db.sock" &
done
ovn-northd -vconsole:warn'"#;

struct Servers(Child);

impl Drop for Servers {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

fn upgrade(cluster: &Cluster, file: &str, set: &str) -> Result<()> {
    let (lab, root) = (&cluster.lab, workspace_folder());
    let mut helm = install::helm_command(lab)?;
    helm.args(["upgrade", install::RELEASE])
        .arg(root.join("deploy/chart"))
        .args(["--force-conflicts", "--timeout=10m"]);
    helm.arg("--values").arg(install::values_file(lab, &Options::default())?);
    lab::run::capture(
        helm.arg("--values").arg(root.join("examples/databases").join(file)).args(["--set", set]),
    )?;
    install::wait_ready(lab)
}

/// Checks the data, and that new pods on both nodes get their network.
fn expect_service(cluster: &Cluster, stage: &str, place: &str) -> Result<()> {
    eventually("the databases", || ko(cluster, &format!("nbctl list Address_Set {MARK}")))?;
    let namespace = Namespace::create(cluster, stage)?;
    let [a, b] = start(&namespace, [("a", "n1", json!({})), ("b", "n2", json!({}))])?;
    reachable(cluster, &a.source(), &b.addresses, PORT)?;
    ko(cluster, &format!("trace {stage}/a {stage}/b --brief"))?;
    let status = ko(cluster, "status --wait")?;
    ensure!(status.contains(place), "{status}");
    Ok(())
}

fn on_a_volume(cluster: &Cluster) -> Result<()> {
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    let volume = json!({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "databases"},
        "spec": {"capacity": {"storage": "10Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": VOLUME, "type": "DirectoryOrCreate"}}});
    api::apply(lab, &volume.to_string())?;
    example::apply(lab, "databases/claim.yaml")?;
    let [first, second] = [0, 1].map(|index| lab.plan.v4(Net::Management, nodes[index].host()));
    upgrade(cluster, "volume-values.yaml", &format!("ovn.members={{{first},{second}}}"))?;
    expect_service(cluster, "volume", "on node n1")?;

    // The test moves the volume, as a storage driver would.
    cluster.kubectl(&["label", "node", "n1", "kube-ovn/role-"])?;
    cluster.kubectl(&["-n", SYSTEM, "delete", "pods", "--selector=app=ovn-central"])?;
    run("mv", [node::path_in(lab, &nodes[0], VOLUME)?, node::path_in(lab, &nodes[1], VOLUME)?])?;
    cluster.kubectl(&["label", "node", "n2", "kube-ovn/role=master"])?;
    cluster.wait_system("ovn-central", 1)?;
    expect_service(cluster, "moved", "on node n2")
}

fn outside(cluster: &Cluster) -> Result<()> {
    let (lab, folder) = (&cluster.lab, tempfile::tempdir()?);
    for database in ["nb", "sb"] {
        ko(cluster, &format!("{database} backup {}/{database}", folder.path().display()))?;
    }
    for file in ["cacert", "cert", "key"] {
        fs::write(folder.path().join(file), cluster.in_central(&["cat", &format!("/var/run/tls/{file}")])?)?;
    }
    let mut serve = command(
        "ip",
        ["netns", "exec", &lab.plan.netns("out"), "unshare", "--mount", "--pid", "--kill-child"],
    );
    serve.args(["sh", "-ec", SERVE, "sh"]).arg(debian::ovs_root(&lab.cache)?).arg(folder.path());
    let _servers = Servers(serve.spawn()?);
    cluster.kubectl(&["label", "nodes", "--all", "kube-ovn/role-"])?;
    let host = lab.plan.v4(Net::Management, HOST_OUTSIDE);
    upgrade(cluster, "external-values.yaml", &format!("ovn.external.hosts={{{host}}}"))?;
    expect_service(cluster, "external", "external, reached from")?;
    ensure!(
        fs::read_to_string(folder.path().join("nb"))?.contains("a.external"),
        "the outside database lacks the pod"
    );
    for refused in ["nb status", "tls rotate"] {
        let error = format!("{:#}", ko(cluster, refused).unwrap_err());
        ensure!(error.contains("outside this cluster") || error.contains("would refuse"), "{error}");
    }
    Ok(())
}

#[test]
fn the_databases_move_off_the_nodes() -> Result<()> {
    let create = |name: &str| demo::prepare(name, 2, Family::Dual, Binaries::Build, &Options::default());
    with_lab("storage", create, |cluster| {
        ko(cluster, &format!("nbctl create Address_Set name={MARK}"))?;
        on_a_volume(cluster)?;
        outside(cluster)
    })
}
