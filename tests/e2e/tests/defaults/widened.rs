//! A full Subnet that is widened under a running pod.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::manifest::Manifest;
use e2e::servers::{reachable, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

#[apply(cluster_test)]
fn old_and_new_pods_reach_each_other(cluster: &Cluster) -> Result<()> {
    let subnet = json!({
        "apiVersion": crds::API_VERSION, "kind": "Subnet", "metadata": { "name": "widened-net" },
        "spec": { "cidrBlock": "10.230.4.0/30" },
    });
    let _subnet = Manifest::apply(cluster, &subnet.to_string())?.ready()?;
    let namespace = Namespace::create(cluster, "widened-net")?;
    let inside = json!({ crds::keys::LOGICAL_SWITCH: "widened-net" });
    let [old] = start(&namespace, [("old", "n1", inside.clone())])?;

    let wider = json!({ "spec": { "cidrBlock": "10.230.4.0/24" } });
    e2e::load_balancer::patch(cluster, "default", "subnet/widened-net", &wider)?;
    let [new] = start(&namespace, [("new", "n2", inside)])?;

    reachable(cluster, &old.source(), &new.addresses, e2e::servers::PORT)?;
    reachable(cluster, &new.source(), &old.addresses, e2e::servers::PORT)
}
