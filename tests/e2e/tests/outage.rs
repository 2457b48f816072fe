//! Running pods are unaffected by outages of the databases, and recover from a restart of OVS.
//!
//! `WEIR_OUTAGE_SECONDS` sets the length of the database outage; `make soak` uses ten minutes.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::drops::Drops;
use e2e::flow::{Flow, Loss};
use e2e::network::{reaches, shell_pod, two_pods, view, views};
use e2e::settings::number;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe;
use lab::progress::{Look, say, wait_for};
use lab::state::Node;
use lab::{api, install, life, node};
use serde_json::json;

/// How long loss may continue after OVS restarts, while `ovn-controller` reconnects and installs flows.
/// Generous because the machine is shared; the measured value is printed.
const FLOW_RESTORE: Duration = Duration::from_secs(10);

/// A node for the new pods, until dropped. A userspace tunnel drops packets whenever its node gains a link
/// (docs/operations/nodes.md), which would hide what the outage costs.
struct ThirdNode<'a>(&'a Cluster, Node);

impl<'a> ThirdNode<'a> {
    fn add(cluster: &'a Cluster) -> Result<Self> {
        let third = Self(cluster, node::add(&cluster.lab, None)?);
        life::wait_registered(&cluster.lab, &third.1)?;
        cluster.wait_system("kube-ovn-cni", cluster.nodes()?.len())?;
        install::wait_ready(&cluster.lab)?;
        cluster.settle_flows()?;
        Ok(third)
    }
}

impl Drop for ThirdNode<'_> {
    fn drop(&mut self) {
        let selector = format!("--field-selector=spec.nodeName={}", self.1.name);
        let deleted = node::delete(&self.0.lab, &self.1)
            .and_then(|()| self.0.kubectl(&["delete", "pods", "--all-namespaces", "--force", &selector]));
        if let Err(error) = deleted {
            eprintln!("failed to delete the node: {error:#}");
        }
    }
}

/// Keeps the databases down until dropped.
pub(crate) struct DatabaseOutage<'a>(&'a Cluster);

impl<'a> DatabaseOutage<'a> {
    pub(crate) fn begin(cluster: &'a Cluster) -> Result<Self> {
        let away = Self(cluster);
        cluster.kubectl(&["-n", SYSTEM, "scale", "deployment/ovn-central", "--replicas=0"])?;
        cluster.wait_system("ovn-central", 0)?;
        Ok(away)
    }

    fn end(&self) -> Result<()> {
        self.0.kubectl(&["-n", SYSTEM, "scale", "deployment/ovn-central", "--replicas=1"])?;
        self.0.wait_system("ovn-central", 1).map(drop)
    }
}

impl Drop for DatabaseOutage<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            eprintln!("the databases did not come back: {error:#}");
        }
    }
}

/// Pods on both nodes, and pings between them in each family.
fn talking<'a>(cluster: &'a Cluster, name: &str) -> Result<(Namespace<'a>, Vec<Flow>)> {
    let namespace = two_pods(cluster, name)?;
    let views = views(&namespace)?;
    let mut flows = Vec::new();
    for v4 in cluster.lab.plan.family.select(true, false) {
        flows.push(Flow::start(cluster, &views[0], views[1].address(v4)?)?);
    }
    std::thread::sleep(Duration::from_secs(1));
    Ok((namespace, flows))
}

/// Control pings between node addresses. They bypass OVS, so their losses are the machine's.
fn control(cluster: &Cluster) -> Result<Vec<Flow>> {
    let nodes = cluster.nodes()?;
    let families = cluster.lab.plan.family.select(true, false).into_iter();
    families
        .map(|v4| Flow::start_on(cluster, &nodes[0], probe::node_address(&cluster.lab, &nodes[1], v4)))
        .collect()
}

fn end(flows: Vec<Flow>) -> Result<Vec<Loss>> {
    flows.into_iter().map(Flow::end).collect()
}

#[apply(cluster_test)]
fn a_database_outage_delays_only_new_pods(cluster: &Cluster) -> Result<()> {
    let length = Duration::from_secs(number("WEIR_OUTAGE_SECONDS", 30)?.try_into()?);
    let third = ThirdNode::add(cluster)?;
    let (namespace, flows) = talking(cluster, "outage")?;
    let (beside, drops) = (control(cluster)?, Drops::take(cluster)?);
    let restarts = cluster.restarts()?;
    let away = DatabaseOutage::begin(cluster)?;
    let begun = Instant::now();
    namespace.apply(&[
        shell_pod(&namespace, "new-0", &third.1.name, &json!({})),
        shell_pod(&namespace, "new-1", &third.1.name, &json!({})),
    ])?;
    while begun.elapsed() < length {
        std::thread::sleep(Duration::from_secs(1));
    }
    let during = namespace.pods()?;
    let ready = during.iter().filter(|pod| api::condition(pod, "Ready") == "True").count();
    let restarted = cluster.restarts()?;
    away.end()?;
    let back = Instant::now();
    namespace.wait_ready(4, PATIENCE)?;
    say(format!("new pods ready {:.1} s after the databases were back", back.elapsed().as_secs_f64()));
    // Keep measuring through the recompute that follows.
    cluster.settle_flows()?;
    std::thread::sleep(Duration::from_secs(2));
    let (losses, beside) = (end(flows)?, end(beside)?);
    let dropped = Drops::take(cluster)?.since(&drops).join(", ");
    let mut wrong = Vec::new();
    for loss in &beside {
        say(format!("control flow, bypassing OVS: {loss}"));
    }
    say(format!("drop counters: {dropped}"));
    for loss in losses {
        say(format!("databases down for {} s: {loss}", length.as_secs()));
        let alone = loss.alone(&beside);
        if !alone.is_empty() {
            wrong.push(format!("{loss}; gaps that the control flow did not have: {alone:?}"));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("; "));
    ensure!(ready == 2, "{ready} pods were ready without databases, not just the two old ones");
    // No pod that ran throughout may have restarted.
    for (pod, count) in restarts.iter().filter(|(pod, _)| !pod.starts_with("ovn-central")) {
        let now = restarted.get(pod).with_context(|| format!("{pod} is gone"))?;
        ensure!(now == count, "{pod} restarted while the databases were down");
    }
    let views = views(&namespace)?;
    for v4 in cluster.lab.plan.family.select(true, false) {
        for (from, to) in [("new-0", "new-1"), ("new-1", "a"), ("b", "new-0")] {
            let (source, target) = (view(&views, from)?.source(), view(&views, to)?.address(v4)?);
            ensure!(reaches(cluster, &source, target)?, "{from} does not reach {to} at {target}");
        }
    }
    drop(away);
    namespace.delete_pods(true)
}

#[apply(cluster_test)]
fn forwarding_resumes_after_an_ovs_restart(cluster: &Cluster) -> Result<()> {
    let node = cluster.nodes()?[1].clone();
    let (namespace, flows) = talking(cluster, "switch")?;
    let pods = cluster.system_pods("ovs")?;
    let pod = pods.iter().find(|pod| api::text(pod, "/spec/nodeName") == node.name);
    let pod = api::text(pod.with_context(|| format!("no switch on {}", node.name))?, "/metadata/name");
    let old = cluster.process(&node, "ovs-vswitchd")?.context("no ovs-vswitchd")?;
    cluster.kubectl(&["-n", SYSTEM, "delete", "pod", pod, "--wait=false"])?;
    let mut gone = None;
    let begun = Instant::now();
    let away = loop {
        match cluster.process(&node, "ovs-vswitchd")? {
            Some(now) if now == old => {}
            Some(_) => break gone.unwrap_or(begun).elapsed(),
            None => drop(gone.get_or_insert_with(Instant::now)),
        }
        ensure!(begun.elapsed() < PATIENCE, "ovs-vswitchd did not come back");
        std::thread::sleep(Duration::from_millis(20));
    };
    cluster.wait_system("ovs", cluster.nodes()?.len())?;
    let views = views(&namespace)?;
    for v4 in cluster.lab.plan.family.select(true, false) {
        let (source, target) = (views[0].source(), views[1].address(v4)?);
        wait_for("traffic after the restart", PATIENCE, || {
            let well = reaches(cluster, &source, target)?;
            Ok(if well { Look::Ready(()) } else { Look::NotYet(format!("{target} does not answer")) })
        })?;
    }
    let allowed = away + FLOW_RESTORE;
    let mut wrong = Vec::new();
    for flow in flows {
        let loss = flow.end()?;
        say(format!("OVS down for {:.1} s: {loss}", away.as_secs_f64()));
        if loss.outage > allowed {
            wrong.push(loss.to_string());
        }
    }
    ensure!(wrong.is_empty(), "more than {:.1} s: {}", allowed.as_secs_f64(), wrong.join("; "));
    namespace.delete_pods(true)
}
