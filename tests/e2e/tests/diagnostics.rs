//! `weir plan` and `weir verify` find nothing after churn, and report a manually edited row until it is
//! repaired.

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::network::Made;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::progress::{Look, say, wait_for};
use lab::run::{capture, command};
use ovsdb::{Operation, Value};
use serde_json::json;

/// The output of `weir ACTION`.
fn weir(cluster: &Cluster, action: &str) -> Result<String> {
    cluster.kubectl(&["ko", action])
}

/// Waits until `weir plan` is empty.
fn wait_nothing_planned(cluster: &Cluster) -> Result<()> {
    wait_for("weir plan to find nothing", PATIENCE, || {
        let plan = weir(cluster, "plan")?;
        Ok(if plan.starts_with("nothing to change") { Look::Ready(()) } else { Look::NotYet(plan) })
    })
}

/// Gives the controller's Lease to another holder; an empty name releases it.
fn give_lease(cluster: &Cluster, holder: &str) -> Result<()> {
    let now = capture(&mut command("date", ["-u", "+%Y-%m-%dT%H:%M:%S.000000Z"]))?;
    let seconds = if holder.is_empty() { 1 } else { 3600 };
    let spec = json!({"spec": {
        "holderIdentity": holder, "leaseDurationSeconds": seconds, "renewTime": now.trim(), "acquireTime": now.trim(),
    }});
    let patch =
        ["-n", SYSTEM, "patch", "lease", "kube-ovn-controller", "--type=merge", "-p", &spec.to_string()];
    cluster.kubectl(&patch).map(drop)
}

/// Releases the Lease on drop.
struct Follower<'a>(&'a Cluster);

impl Drop for Follower<'_> {
    fn drop(&mut self) {
        if let Err(error) = give_lease(self.0, "") {
            eprintln!("failed to restore the controller's leadership: {error:#}");
        }
    }
}

#[apply(cluster_test)]
fn plan_and_verify_find_nothing_after_churn_and_a_row_altered_by_hand(cluster: &Cluster) -> Result<()> {
    let nodes = cluster.nodes()?;
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, "plans")?;
    let cidr = cluster.lab.plan.family.join("10.140.0.0/24", "fd00:10:140::/64");
    made.subnet("plans", json!({"cidrBlock": cidr, "private": true, "natOutgoing": true}))?;
    for round in 0..3 {
        let pods: Vec<_> = (0..10)
            .map(|i| {
                let mut pod = namespace.pod(&format!("r{round}-{i}"), &nodes[i % 2].name);
                if i % 3 == 0 {
                    pod["metadata"]["annotations"] = json!({"ovn.kubernetes.io/logical_switch": "plans"});
                }
                pod
            })
            .collect();
        namespace.apply(&pods)?;
        if round > 0 {
            // Some are deleted before they have addresses.
            namespace.wait_ready(10, PATIENCE)?;
        }
        if round < 2 {
            namespace.delete_pods(true)?;
        }
    }
    wait_nothing_planned(cluster)?;
    let verified = weir(cluster, "verify")?;
    ensure!(verified.contains("no difference"), "{verified}");
    say(format!("after churn: {}", verified.trim()));

    // Make the controller a standby by giving the Lease to another holder.
    give_lease(cluster, "somebody-else")?;
    let follower = Follower(cluster);
    wait_for("the controller to stand by", PATIENCE, || {
        Ok(if cluster.has_leader() { Look::NotYet("it leads".into()) } else { Look::Ready(()) })
    })?;
    wait_nothing_planned(cluster)?;
    let northbound = cluster.northbound()?;
    let ports = northbound.by_name("Logical_Switch_Port", "name");
    let row = ports.get("r2-0.plans").context("no port of r2-0")?.clone();
    northbound.transact(vec![
        Operation::update("Logical_Switch_Port")
            .by_uuid(row.uuid)
            .column("addresses", Value::strings(["0a:00:00:00:00:01 10.140.0.200"]))
            .build(),
    ])?;
    let shown = wait_for("weir plan to show the altered row", PATIENCE, || {
        let plan = weir(cluster, "plan")?;
        Ok(if plan.starts_with("nothing to change") { Look::NotYet(plan) } else { Look::Ready(plan) })
    })?;
    let lines: Vec<_> = shown.lines().collect();
    ensure!(lines.len() == 1 && lines[0].contains("Logical_Switch_Port r2-0.plans"), "shown: {shown}");
    say(format!("altered by hand: {}", lines[0]));
    let altered = cluster.northbound()?.by_name("Logical_Switch_Port", "name");
    let now = altered.get("r2-0.plans").and_then(|row| row.get("addresses").cloned());
    ensure!(now != row.get("addresses").cloned(), "a standby controller wrote to the database");
    drop(follower);
    wait_for("the altered row to be repaired", PATIENCE, || {
        let rows = cluster.northbound()?.by_name("Logical_Switch_Port", "name");
        let repaired = rows.get("r2-0.plans").and_then(|now| now.get("addresses").cloned());
        Ok(if repaired == row.get("addresses").cloned() {
            Look::Ready(())
        } else {
            Look::NotYet("altered".into())
        })
    })?;
    wait_nothing_planned(cluster)?;
    let verified = weir(cluster, "verify")?;
    ensure!(verified.contains("no difference"), "{verified}");
    namespace.delete_pods(true)
}
