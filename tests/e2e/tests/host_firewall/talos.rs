//! A node that says that it runs Talos.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::sockets::Host;
use e2e::{apply, cluster_test};
use lab::plan::Net;
use serde_json::json;

use super::TEST_PORT;

const API_PORT: u16 = 50_000;

#[apply(cluster_test)]
fn only_talos_keeps_its_api_open(cluster: &Cluster) -> Result<()> {
    let (lab, outside) = (&cluster.lab, Host::lab(cluster, "out")?);
    let (other, talos) = (lab.node("n1")?, lab.node("n2")?);
    let address = |node: &lab::state::Node| lab.plan.primary(Net::Management, node.host());
    for node in ["n1", "n2"] {
        Host::lab(cluster, node)?.serving(&[API_PORT, TEST_PORT])?;
    }

    cluster.sh(&talos, "mv /etc/os-release /etc/os-release.lab; echo ID=talos >/etc/os-release")?;
    let checked = (|| {
        let firewall = json!({"apiVersion": "kubeovn.io/v1", "kind": "HostFirewall", "metadata": {"name": "talos"}, "spec": {}});
        let _firewall = Manifest::apply(cluster, &firewall.to_string())?.ready()?;

        outside.expect((address(&talos), TEST_PORT), None)?;
        outside.expect((address(&talos), API_PORT), Some("n2"))?;
        outside.expect((address(&other), API_PORT), None)
    })();
    cluster.sh(&talos, "mv /etc/os-release.lab /etc/os-release").and(checked)
}
