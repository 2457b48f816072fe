//! Packets of any size, on the userspace datapath.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::{apply, cluster_test};

#[apply(cluster_test)]
fn every_path_carries_packets_of_any_size(cluster: &Cluster) -> Result<()> {
    e2e::full_size::every_path_carries_packets_of_any_size(cluster)
}
