//! Checks of the databases that hold for one member and for several.

use anyhow::{Result, ensure};
use lab::api;
use lab::plan::Net;
use lab::state::Node;

use crate::cluster::Cluster;
use crate::load::{start_pod, under_load};
use crate::servers::eventually;

/// Runs `kubectl ko` with these space-separated arguments.
pub fn ko(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.kubectl(&format!("ko {line}").split(' ').collect::<Vec<_>>())
}

/// What the database and Raft ports answer to a TLS client with these curl options.
fn handshakes(cluster: &Cluster, from: &Node, options: &str) -> Result<Vec<String>> {
    let member = cluster.lab.plan.primary(Net::Management, cluster.master()?.host());
    let member = if member.is_ipv6() { format!("[{member}]") } else { member.to_string() };
    let ports =
        if cluster.system_pods("ovn-central")?.len() > 1 { "6641 6642 6643 6644" } else { "6641 6642" };
    let script = format!(
        "for port in {ports}; do \
           curl -sS --noproxy '*' --max-time 3 --insecure {options} https://{member}:$port 2>&1 | head -n 1; done"
    );
    Ok(cluster.in_switch(from, &["sh", "-c", &script])?.lines().map(str::to_owned).collect())
}

/// Checks that clients need the shared certificate, not a node's, and rotates it under load between two nodes.
pub fn rotate_certificates(cluster: &Cluster, [a, b]: &[Node; 2]) -> Result<()> {
    // Repeated, because curl may see the closed connection before the alert.
    let refused = |options: &str, alert: &str| {
        eventually(alert, || {
            let answers = handshakes(cluster, a, options)?;
            ensure!(
                !answers.is_empty() && answers.iter().all(|answer| answer.contains(alert)),
                "{answers:?}"
            );
            Ok(())
        })
    };
    refused("", "certificate required")?;
    refused("--cert /run/ovn/chassis.pem", "unknown ca")?;
    for file in ["cert", "key"] {
        let text = cluster.in_central(&["cat", &format!("/var/run/tls/{file}")])?;
        cluster.in_switch(a, &["sh", "-c", &format!("echo \"$0\" > /tmp/{file}"), &format!("\n{text}")])?;
    }
    let old = "--cert /tmp/cert --key /tmp/key";
    let answers = handshakes(cluster, a, old)?;
    ensure!(!answers.concat().contains("alert"), "a client with the certificate got {answers:?}");

    under_load(cluster, "rotation", [&a.name, &b.name], |namespace| {
        ko(cluster, "tls rotate")?;
        refused(old, "unknown ca")?;
        // Every client must have loaded the new files.
        for pod in cluster.system_pods("ovn-central")? {
            let node = cluster.lab.node(api::text(&pod, "/spec/nodeName"))?;
            for socket in ["/run/ovn/ovnnb_db.ctl", "/run/ovn/ovnsb_db.ctl"] {
                cluster.in_switch(&node, &["ovs-appctl", "-t", socket, "ovsdb-server/reconnect"])?;
            }
        }
        start_pod(cluster, namespace, "after", &a.name)?;
        ko(cluster, "nbctl --wait=hv --timeout=60 sync").map(drop)
    })
}

/// Restores a backup that lacks a running pod, under load between two nodes.
pub fn back_up_and_restore(cluster: &Cluster, [a, b]: &[Node; 2]) -> Result<()> {
    let file = cluster.lab.path("run/nb.backup").display().to_string();
    let switch = || ko(cluster, "nbctl --bare --columns=_uuid,other_config find Logical_Switch name=by-hand");
    under_load(cluster, "restore", [&a.name, &b.name], |namespace| {
        ko(cluster, "nbctl ls-add by-hand -- set Logical_Switch by-hand other_config:note=kept")?;
        let before = switch()?;
        ko(cluster, &format!("nb backup {file}"))?;
        ko(cluster, "nbctl ls-del by-hand")?;
        start_pod(cluster, namespace, "newer", &a.name)?;
        ko(cluster, &format!("nb restore {file}"))?;
        ensure!(before.contains("kept") && switch()? == before, "the switch did not come back");
        eventually("the port of the pod that the backup lacks", || {
            ko(cluster, "nbctl get Logical_Switch_Port newer.restore name")
        })?;
        start_pod(cluster, namespace, "after", &b.name)?;
        ko(cluster, "nbctl ls-del by-hand")?;
        Ok(std::fs::remove_file(&file)?)
    })
}
