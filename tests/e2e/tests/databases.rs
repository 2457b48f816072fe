//! TLS, backups and restores with one member. `make test-ha` covers several.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::databases::{back_up_and_restore, rotate_certificates};
use e2e::{apply, cluster_test};

#[apply(cluster_test)]
fn certificates_rotate_and_backups_restore_under_load(cluster: &Cluster) -> Result<()> {
    let nodes = [cluster.lab.node("n1")?, cluster.lab.node("n2")?];
    rotate_certificates(cluster, &nodes)?;
    back_up_and_restore(cluster, &nodes)
}
