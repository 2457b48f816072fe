//! TLS, backups, restores and relays with one member. `make test-ha` covers several.

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::{back_up_and_restore, rotate_certificates};
use e2e::load::start_pod;
use e2e::servers::eventually;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test, settings};

#[apply(cluster_test)]
fn certificates_rotate_and_backups_restore_under_load(cluster: &Cluster) -> Result<()> {
    let nodes = [cluster.lab.node("n1")?, cluster.lab.node("n2")?];
    rotate_certificates(cluster, &nodes)?;
    back_up_and_restore(cluster, &nodes)
}

#[apply(cluster_test)]
fn nodes_move_to_another_relay(cluster: &Cluster) -> Result<()> {
    let set_relays = |count: u8| {
        settings::upgrade(cluster, &[&format!("ovn.relays={count}")])?;
        // A change of a pod makes the kubelet update its volumes at once.
        let annotation = format!("relays={count}");
        cluster.kubectl(&[
            "annotate",
            "pods",
            "-n",
            SYSTEM,
            "-l",
            "app in (ovs, ovn-central)",
            "--overwrite",
            &annotation,
        ])?;
        eventually("the nodes to know the relays", || {
            for node in cluster.nodes()? {
                let remote = cluster
                    .in_switch(&node, &["ovs-vsctl", "get", "open", ".", "external_ids:ovn-remote"])?;
                ensure!(remote.contains(":6650") == (count == 2), "{}: {remote}", node.name);
            }
            Ok(())
        })
    };
    let signal_first_relay = |signal: &str| {
        cluster.in_central(&["sh", "-c", &format!("kill -{signal} $(cat /run/ovn/ovnsb_relay.pid)")])
    };
    let through_the_second = || {
        set_relays(2)?;
        let namespace = Namespace::create(cluster, "relays")?;
        eventually("the second relay", || cluster.in_central(&["test", "-S", "/run/ovn/ovnsb_relay2.ctl"]))?;
        signal_first_relay("STOP")?;
        let started = ["n1", "n2"]
            .into_iter()
            .try_for_each(|node| start_pod(cluster, &namespace, node, node).map(drop));
        signal_first_relay("CONT").and(started)
    };
    through_the_second().and(set_relays(0))
}
