//! Pod churn with faults leaks nothing.

use std::time::Duration;

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::inventory::Inventory;
use e2e::loss::while_cut;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::plan::Net;
use lab::progress::say;

#[apply(cluster_test)]
fn ten_times_thirty_pods_leave_nothing_behind(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = Namespace::create(cluster, "churn")?;
    let before = Inventory::take(cluster)?;
    for round in 0..10 {
        let pods: Vec<_> =
            (0..30).map(|i| namespace.pod(&format!("r{round}-{i}"), &nodes[i % 2].name)).collect();
        namespace.apply(&pods)?;
        match round {
            // Delete the pods while they are still being created.
            1 | 4 | 8 => {}
            // Kill a node's runtime midway; its supervisor restarts it.
            2 => drop(cluster.sh(&nodes[1], "pkill -KILL -x containerd")?),
            // Disconnect a node midway, and force-delete pods while it cannot see that.
            6 => while_cut(cluster, &nodes[1], &Net::ALL, || namespace.delete_pods(true))?,
            _ => drop(namespace.wait_ready(30, Duration::from_secs(240))?),
        }
        namespace.delete_pods(round % 3 != 0)?;
        say(format!("churn: round {round} done"));
    }
    before.wait_restored(cluster)
}
