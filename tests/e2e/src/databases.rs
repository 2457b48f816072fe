//! Checks of the databases that hold for one member and for several.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use lab::api;
use lab::plan::Net;
use lab::state::Node;

use crate::cluster::Cluster;
use crate::load::{start_pod, under_load};
use crate::servers::eventually;
use crate::sockets::Host;

/// Runs `kubectl ko` with these space-separated arguments.
pub fn ko(cluster: &Cluster, line: &str) -> Result<String> {
    cluster.kubectl(&format!("ko {line}").split(' ').collect::<Vec<_>>())
}

/// The database, Raft and relay ports that answer a client without a certificate on the lab's control host, which is no node.
pub fn open_ports(cluster: &Cluster) -> Result<Vec<String>> {
    const LIMIT: Duration = Duration::from_secs(2);
    let answers = |address| {
        let mut stream = TcpStream::connect_timeout(&address, LIMIT)?;
        stream.set_read_timeout(Some(LIMIT))?;
        stream.write_all(br#"{"id": 1, "method": "echo", "params": []}"#)?;

        let mut first = [0];
        stream.read_exact(&mut first)?;
        std::io::Result::Ok(first == *b"{")
    };

    let nodes = cluster.nodes()?;
    let hosts = nodes.iter().map(|node| cluster.lab.plan.primary(Net::Management, node.host()));
    let ports: Vec<_> =
        hosts.flat_map(|host| [6641, 6642, 6643, 6644, 6649].map(|port| (host, port).into())).collect();
    Host::lab(cluster, "cp")?.run(|| {
        Ok(ports
            .iter()
            .filter(|address| answers(**address).unwrap_or(false))
            .map(ToString::to_string)
            .collect())
    })
}

/// Checks that the databases require TLS, refuse a host that is no node, and serve each node under its own certificate.
pub fn assert_closed(cluster: &Cluster) -> Result<()> {
    let members = cluster.system_pods("ovn-central")?;
    for member in &members {
        let label = &member["metadata"]["labels"][crds::databases::TLS_LABEL];
        ensure!(label == "true", "{} does without TLS", api::text(member, "/metadata/name"));
    }
    let open = open_ports(cluster)?;
    ensure!(!members.is_empty() && open.is_empty(), "these ports answer an outside client: {open:?}");

    let script = "test ! -e /var/run/tls/key; ovs-vsctl get open . external_ids:ovn-remote; \
        ovn-appctl -t ovn-controller connection-status";
    for node in cluster.nodes()? {
        eventually(&format!("{} to use its own certificate", node.name), || {
            let state = cluster.in_switch(&node, &["sh", "-ec", script])?;
            ensure!(state.starts_with("\"ssl:") && state.ends_with(":6649\"\nconnected\n"), "{state}");
            Ok(())
        })?;
    }
    Ok(())
}

/// How many nodes can connect to their own northbound port.
fn listening_nodes(cluster: &Cluster) -> Result<usize> {
    let mut count = 0;
    for node in cluster.nodes()? {
        let own = (cluster.lab.plan.primary(Net::Management, node.host()), 6641).into();
        let connect = || Ok(TcpStream::connect_timeout(&own, Duration::from_secs(2)).is_ok());
        count += usize::from(Host::lab(cluster, &node.name)?.run(connect)?);
    }
    Ok(count)
}

/// Runs `change`, and fails if the databases answer an outside client at any time after they have first refused one.
pub fn stay_closed<T>(cluster: &Cluster, change: impl FnOnce() -> Result<T>) -> Result<T> {
    let members = listening_nodes(cluster)?;
    let has_ended = AtomicBool::new(false);
    let watch = || {
        let mut was_closed = false;
        while !has_ended.load(Ordering::Relaxed) {
            let before = listening_nodes(cluster)?;
            let open = open_ports(cluster)?;
            ensure!(open.is_empty() || !was_closed, "these ports have opened again: {open:?}");

            // A member that is restarting answers nobody, which is no refusal.
            was_closed |= open.is_empty() && before >= members && listening_nodes(cluster)? >= members;
            std::thread::sleep(Duration::from_millis(200));
        }
        ensure!(was_closed, "the databases never refused an outside client");
        Ok(())
    };

    std::thread::scope(|scope| {
        let watcher = scope.spawn(watch);
        let changed = catch_unwind(AssertUnwindSafe(change));
        has_ended.store(true, Ordering::Relaxed);

        let changed = changed.unwrap_or_else(|panic| resume_unwind(panic))?;
        watcher.join().unwrap_or_else(|panic| resume_unwind(panic)).map(|()| changed)
    })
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
