//! The kernel's meters: many of them across a restart of Open vSwitch, and a bandwidth limit under a ping flood.

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::servers::{eventually, start};
use e2e::workload::Namespace;
use lab::checks::probe::{self, Source};
use lab::progress::{Look, say, step, wait_for};
use lab::vlan::Vlan;
use lab::{api, install};
use serde_json::json;

use super::{in_pod, with_nodes};
use crate::upgrade::{EXTERNAL_GATEWAY, connect_vpc};

/// Open vSwitch before 3.5.3 loses all meters in a restart from about 1,018 on.
const METERS: usize = 1100;

#[test]
fn they_limit_a_flood_and_survive_a_restart() -> Result<()> {
    with_nodes(&[], &install::Options::default(), |cluster| {
        step("a ping flood", || a_ping_flood_obeys_a_routers_limit(cluster))?;
        step("many meters", || many_survive_a_restart(cluster))
    })
}

fn many_survive_a_restart(cluster: &Cluster) -> Result<()> {
    let node = cluster.lab.node("n2")?;
    let count = || {
        let dump = cluster.in_switch(&node, &["ovs-ofctl", "-O", "OpenFlow15", "dump-meters", "br-int"])?;
        anyhow::Ok(dump.matches(" kbps").count())
    };
    let wait_for_all = || {
        wait_for("all meters", std::time::Duration::from_secs(600), || {
            Ok(match count() {
                Ok(found) if found >= METERS => Look::Ready(found),
                found => Look::NotYet(format!("{found:?}")),
            })
        })
    };

    let rules = format!(
        "for port in $(seq {METERS}); do echo -- qos-add join from-lport 100 udp.dst==$port rate=1000; done"
    );
    cluster.in_central(&["sh", "-ec", &format!("ovn-nbctl $({rules})")])?;
    let before = wait_for_all()?;

    let switch = |pods: Vec<serde_json::Value>| {
        let pod =
            pods.into_iter().find(|pod| pod["spec"]["nodeName"] == "n2").context("n2 has no ovs-ovn pod")?;
        anyhow::Ok(api::text(&pod, "/metadata/name").to_owned())
    };
    cluster.kubectl(&["-n", SYSTEM, "delete", "pod", &switch(cluster.system_pods("ovs")?)?])?;
    let after = wait_for_all()?;
    install::wait_rollout(&cluster.lab, "daemonset", "ovs-ovn")?;

    let log = cluster.kubectl(&["-n", SYSTEM, "logs", &switch(cluster.system_pods("ovs")?)?])?;
    say(format!("{before} meters before the restart, and {after} after it"));
    ensure!(after == before && log.contains(": restored ") && !log.contains("broken meter"), "{log}");
    cluster.in_central(&["ovn-nbctl", "qos-del", "join"]).map(drop)
}

fn a_ping_flood_obeys_a_routers_limit(cluster: &Cluster) -> Result<()> {
    const SECONDS: f64 = 20.0;
    const BYTES: f64 = 1300.0;

    cluster.kubectl(&["label", "node", "n2", EXTERNAL_GATEWAY, "--overwrite"])?;
    let namespace = Namespace::create(cluster, "flood")?;
    connect_vpc(cluster, &namespace)?;
    let [pod] = start(&namespace, [("pinger", "n2", json!({crds::keys::LOGICAL_SWITCH: "tenant-pods"}))])?;

    let outside = Vlan::V100.host(true);
    let megabits = || {
        let flood = format!("ping -q -f -l 32 -s {BYTES} -w {SECONDS} {outside} || true");
        let summary = in_pod(cluster, &pod, &flood)?;
        let received =
            summary.split(", ").find_map(|part| part.strip_suffix(" received")?.parse::<f64>().ok());
        anyhow::Ok(received.with_context(|| summary.clone())? * BYTES * 8.0 / SECONDS / 1e6)
    };
    eventually("a way out", || in_pod(cluster, &pod, &format!("ping -c 1 -W 2 {outside}")))?;
    let unlimited = megabits()?;

    let limit = json!({"spec": {"externalBandwidth": {"ingress": 1, "egress": 1}}}).to_string();
    cluster.kubectl(&["patch", "vpc/tenant", "--type=merge", "-p", &limit])?;
    cluster.settle_flows()?;
    let limited = megabits()?;
    say(format!("a ping flood carries {unlimited:.2} Mbit/s, and {limited:.2} under a limit of 1"));
    ensure!(unlimited > 2.0 && (0.3..1.25).contains(&limited), "the limit does not hold");

    // ovs-vswitchd itself executes the actions for the router's answer, behind the meter.
    let port = api::get(&cluster.lab, "/apis/kubeovn.io/v1/ovn-eips/tenant-vlan100")?;
    let router = api::text(&port, "/status/v4Ip").parse()?;
    (0..3).try_for_each(|_| probe::ping(&cluster.lab, &Source::Vlan(Vlan::V100), router).map(drop))
}
