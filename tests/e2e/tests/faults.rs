//! Silently dropped connections, paused leaders and crashed processes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::flow::Flow;
use e2e::loss::{controller_elsewhere, while_cut};
use e2e::network::{two_pods, views};
use e2e::servers::eventually;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::api;
use lab::plan::Net;
use lab::progress::{Look, say, wait_for};
use ovsdb::{Operation, Value};

/// How long packets are dropped: longer than every lease and probe interval.
const PARTITION: Duration = Duration::from_secs(60);
/// The deadline for recovery afterwards.
const RECOVERY: Duration = Duration::from_secs(10);

fn port_exists(cluster: &Cluster, name: &str) -> Result<bool> {
    Ok(cluster.northbound()?.by_name("Logical_Switch_Port", "name").contains_key(name))
}

#[apply(cluster_test)]
fn deletions_missed_in_a_silent_minute_are_delivered(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    controller_elsewhere(cluster, &nodes[1])?;
    let namespace = Namespace::create(cluster, "darkness")?;
    namespace.apply(&[namespace.pod("victim", &nodes[1].name), namespace.pod("other", &nodes[1].name)])?;
    namespace.wait_ready(2, PATIENCE)?;

    // Cut the node with the controller and the databases off from the API server, without RSTs.
    while_cut(cluster, &nodes[0], &[Net::Management], || {
        cluster.kubectl(&[
            "-n",
            &namespace.name,
            "delete",
            "pod",
            "victim",
            "--grace-period=0",
            "--force",
        ])?;
        let ports = || cluster.northbound().map(|nb| nb.by_name("Logical_Switch_Port", "name").len());
        let before = ports()?;
        std::thread::sleep(PARTITION);
        ensure!(before == ports()?, "a controller without the API server wrote to the database");
        Ok(())
    })?;
    let reconnected = Instant::now();
    wait_for("the port of the pod deleted meanwhile to be gone", RECOVERY, || {
        Ok(if port_exists(cluster, "victim.darkness")? {
            Look::NotYet("still there".into())
        } else {
            Look::Ready(())
        })
    })?;
    say(format!("missed deletion applied {} ms after reconnecting", reconnected.elapsed().as_millis()));
    cluster.wait_system("kube-ovn-controller", 1)?;
    namespace.delete_pods(true)
}

#[apply(cluster_test)]
fn a_silent_database_connection_is_noticed(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = Namespace::create(cluster, "silence")?;
    namespace.apply(&[namespace.pod("p", &nodes[1].name)])?;
    namespace.wait_ready(1, PATIENCE)?;
    let port = 6641;
    let rule = |verb: &str| -> Result<()> {
        for (program, wanted) in [("iptables", true), ("ip6tables", cluster.lab.plan.family.v6())] {
            for side in ["--dport", "--sport"] {
                if wanted {
                    cluster
                        .sh(&nodes[0], &format!("{program} -w {verb} INPUT -p tcp {side} {port} -j DROP"))?;
                }
            }
        }
        Ok(())
    };
    rule("-I")?;
    let begun = Instant::now();
    let altered = (|| -> Result<()> {
        let northbound = cluster.northbound()?;
        let switch = northbound.by_name("Logical_Switch", "name");
        let row = northbound.by_name("Logical_Switch_Port", "name");
        northbound.transact(vec![
            Operation::mutate("Logical_Switch")
                .by_uuid(switch.get("ovn-default").context("no switch")?.uuid)
                .delete_set("ports", Value::uuids([row.get("p.silence").context("no port")?.uuid]))
                .build(),
        ])?;
        while begun.elapsed() < PARTITION {
            std::thread::sleep(Duration::from_secs(1));
        }
        Ok(())
    })();
    rule("-D")?;
    let reconnected = Instant::now();
    altered?;
    wait_for("the row deleted meanwhile to be back", RECOVERY, || {
        Ok(if port_exists(cluster, "p.silence")? {
            Look::Ready(())
        } else {
            Look::NotYet("still gone".into())
        })
    })?;
    say(format!("repaired {} ms after reconnecting", reconnected.elapsed().as_millis()));
    namespace.delete_pods(true)
}

/// The name and node of the pod that leads.
fn leader(cluster: &Cluster) -> Result<String> {
    let lease = api::get(
        &cluster.lab,
        &format!("/apis/coordination.k8s.io/v1/namespaces/{SYSTEM}/leases/kube-ovn-controller"),
    )?;
    Ok(api::text(&lease, "/spec/holderIdentity").to_owned())
}

#[apply(cluster_test)]
fn a_leader_that_slept_through_a_hand_over_writes_nothing(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let namespace = Namespace::create(cluster, "sleeper")?;
    cluster.kubectl(&["label", "node", "--all", "kube-ovn/role=master", "--overwrite"])?;
    cluster.scale_controller(2)?;
    let old = leader(cluster)?;
    let pods = cluster.system_pods("kube-ovn-controller")?;
    let sleeper = pods
        .iter()
        .find(|pod| {
            old.contains(api::text(pod, "/metadata/name")) || old.contains(api::text(pod, "/metadata/uid"))
        })
        .with_context(|| format!("no pod is the leader {old}"))?;
    let on = cluster.lab.node(api::text(sleeper, "/spec/nodeName"))?;
    // Create a pod under the old leader, and a change that reaches it while it is paused.
    namespace.apply(&[namespace.pod("first", &nodes[0].name)])?;
    namespace.wait_ready(1, PATIENCE)?;
    cluster.sh(&on, "pkill -STOP -x kube-ovn-contro || pkill -STOP -f '^/kube-ovn/kube-ovn-controller'")?;
    let handed_over = (|| {
        cluster.kubectl(&["-n", &namespace.name, "delete", "pod", "first", "--grace-period=0", "--force"])?;
        wait_for("another leader", PATIENCE, || {
            let now = leader(cluster)?;
            Ok(if now == old || now.is_empty() { Look::NotYet(now) } else { Look::Ready(()) })
        })?;
        // The new leader serves new pods and deletes the old pod's port.
        namespace.apply(&[namespace.pod("second", &nodes[1].name)])?;
        namespace.wait_ready(1, PATIENCE)
    })();
    let token = |cluster: &Cluster| -> Result<Option<String>> {
        let northbound = cluster.northbound()?;
        let global = northbound.replica.table("NB_Global").and_then(|table| table.rows().next().cloned());
        Ok(global.and_then(|row| row.map_get("external_ids", "weir-epoch").map(str::to_owned)))
    };
    let epoch = token(cluster);
    cluster.sh(&on, "pkill -CONT -x kube-ovn-contro || pkill -CONT -f '^/kube-ovn/kube-ovn-controller'")?;
    handed_over?;
    // The old leader resumes, finds that it lost the Lease, and stands by.
    wait_for("the old leader to stand by", PATIENCE, || {
        let pods = cluster.system_pods("kube-ovn-controller")?;
        let woken = pods.iter().find(|pod| pod["metadata"]["name"] == sleeper["metadata"]["name"]);
        let count = |pod: &serde_json::Value| {
            pod.pointer("/status/containerStatuses/0/restartCount").and_then(serde_json::Value::as_u64)
        };
        let (restarts, before) = (woken.and_then(count), count(sleeper));
        let ready = woken.is_some_and(|pod| api::condition(pod, "Ready") == "True");
        let log =
            cluster.kubectl(&["-n", e2e::cluster::SYSTEM, "logs", api::text(sleeper, "/metadata/name")])?;
        ensure!(log.contains("standing by"), "it still leads");
        Ok(if restarts == before && ready { Look::Ready(()) } else { Look::NotYet(format!("{restarts:?}")) })
    })?;
    ensure!(token(cluster)? == epoch?, "the old leader took the epoch back");
    ensure!(!port_exists(cluster, "first.sleeper")?, "the old leader brought its port back");
    ensure!(port_exists(cluster, "second.sleeper")?, "the new leader's port is gone");
    namespace.delete_pods(true)?;
    cluster.scale_controller(1)?;
    for node in &nodes[1..] {
        cluster.kubectl(&["label", "node", &node.name, "kube-ovn/role-"])?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_crash_of_ovn_controller_costs_no_packet_and_no_container(cluster: &Cluster) -> Result<()> {
    only_ovn_controller_restarts(cluster, "crash", "KILL")
}

#[apply(cluster_test)]
fn a_hung_ovn_controller_costs_no_packet_and_no_container(cluster: &Cluster) -> Result<()> {
    only_ovn_controller_restarts(cluster, "hang", "STOP")
}

fn only_ovn_controller_restarts(cluster: &Cluster, namespace: &str, signal: &str) -> Result<()> {
    let namespace = two_pods(cluster, namespace)?;
    let (pods, node) = (views(&namespace)?, cluster.lab.node("n2")?);
    let process = |name| cluster.process(&node, name);
    let (switch, restarts) = (process("ovs-vswitchd")?, cluster.restarts()?);
    let crashed = process("ovn-controller")?.context("no ovn-controller")?;
    let flow = Flow::start(cluster, &pods[0], pods[1].addresses[0])?;
    cluster.sh(&node, &format!("kill -{signal} {crashed}"))?;
    eventually("another ovn-controller", || {
        process("ovn-controller")?.filter(|pid| *pid != crashed).context("none")
    })?;
    cluster.settle_flows()?;
    let loss = flow.end()?;
    ensure!(loss.lost == 0, "{loss}");
    ensure!(
        (process("ovs-vswitchd")?, cluster.restarts()?) == (switch, restarts),
        "more than one process restarted"
    );
    let oom_score = |name| -> Result<i32> {
        let pid = process(name)?.context("not running")?;
        Ok(cluster.sh(&node, &format!("cat /proc/{pid}/oom_score_adj"))?.trim().parse()?)
    };
    ensure!(
        oom_score("ovn-controller")? > oom_score("ovs-vswitchd")?,
        "an OOM kill may take the switch first"
    );
    cluster.wait_system("ovs", cluster.nodes()?.len())?;
    Ok(())
}
