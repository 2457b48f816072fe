//! The manifests that open the task pages of `docs/`. `lab show` checks the other examples.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::flow::netns;
use e2e::network::{outside_address, reaches, wait_reaches, wait_seen_as};
use e2e::servers::eventually;
use e2e::{apply, cluster_test};
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::PodView;

fn with_example(cluster: &Cluster, file: &str, check: fn(&Cluster) -> Result<()>) -> Result<()> {
    let checked = example::apply(&cluster.lab, file).and_then(|()| check(cluster));
    checked.and(example::delete(&cluster.lab, file))
}

#[apply(cluster_test)]
fn subnets_work_as_documented(cluster: &Cluster) -> Result<()> {
    with_example(cluster, "subnets.yaml", subnets)
}

#[apply(cluster_test)]
fn addresses_work_as_documented(cluster: &Cluster) -> Result<()> {
    with_example(cluster, "addresses.yaml", addresses)
}

#[apply(cluster_test)]
fn racks_work_as_documented(cluster: &Cluster) -> Result<()> {
    with_example(cluster, "racks.yaml", racks)
}

#[apply(cluster_test)]
fn vpcs_work_as_documented(cluster: &Cluster) -> Result<()> {
    with_example(cluster, "vpcs.yaml", vpcs)
}

#[apply(cluster_test)]
fn gateways_work_as_documented(cluster: &Cluster) -> Result<()> {
    with_example(cluster, "gateways.yaml", gateways)
}

#[apply(cluster_test)]
fn qos_works_as_documented(cluster: &Cluster) -> Result<()> {
    with_example(cluster, "qos.yaml", qos)
}

fn subnets(cluster: &Cluster) -> Result<()> {
    let client = ready_pod(&cluster.lab, "example-subnets", "client")?;
    let v4 = ["10.211.0.10", "10.211.0.254"];
    expect_addresses(cluster, &client, v4, ["fd00:10:211::a", "fd00:10:211::ffff"])?;
    expect_egress_node(cluster, &client, &client.node)
}

fn addresses(cluster: &Cluster) -> Result<()> {
    const NAMESPACE: &str = "example-addresses";
    let fixed = ready_pod(&cluster.lab, NAMESPACE, "static")?;
    expect_addresses(cluster, &fixed, ["10.212.0.100"; 2], ["fd00:10:212::100"; 2])?;

    let db = ready_pod(&cluster.lab, NAMESPACE, "db")?;
    expect_addresses(cluster, &db, ["10.212.0.32", "10.212.0.47"], ["fd00:10:212::20", "fd00:10:212::2f"])?;
    cluster.kubectl(&["-n", NAMESPACE, "delete", "pod", "db-0", "--timeout=90s"])?;
    let after = ready_pod(&cluster.lab, NAMESPACE, "db")?.addresses;
    ensure!(after == db.addresses, "db-0 had {:?} and now has {after:?}", db.addresses);
    Ok(())
}

fn racks(cluster: &Cluster) -> Result<()> {
    let pods = eventually("a pod on each node", || {
        let pods = lab::checks::probe::pods(&cluster.lab, "example-racks", "everywhere")?;
        ensure!(pods.iter().filter(|pod| pod.ready).count() == 2, "{} pods", pods.len());
        Ok(pods)
    })?;
    pods.iter().try_for_each(|pod| match &*pod.node {
        "n1" => expect_addresses(
            cluster,
            pod,
            ["10.218.0.64", "10.218.0.127"],
            ["fd00:10:218::100", "fd00:10:218::1ff"],
        ),
        _ => expect_addresses(
            cluster,
            pod,
            ["10.218.0.128", "10.218.0.191"],
            ["fd00:10:218::200", "fd00:10:218::2ff"],
        ),
    })
}

fn vpcs(cluster: &Cluster) -> Result<()> {
    let red = ready_pod(&cluster.lab, "example-vpcs", "red")?.source();
    let green = ready_pod(&cluster.lab, "example-vpcs", "green")?;
    for v4 in cluster.lab.plan.family.select(true, false) {
        let (peer, outside) = (green.address(v4)?, outside_address(cluster, v4)?);
        wait_reaches(cluster, &red, peer)?;
        ensure!(!reaches(cluster, &red, outside)?, "red reaches the outside host {outside}");
    }
    Ok(())
}

fn gateways(cluster: &Cluster) -> Result<()> {
    let client = ready_pod(&cluster.lab, "example-gateways", "client")?;
    ensure!(client.node == "n2", "the client runs on {}", client.node);
    expect_egress_node(cluster, &client, "n1")
}

/// Checks that the limits are installed; `limits.rs` measures the throughput.
fn qos(cluster: &Cluster) -> Result<()> {
    let pod = ready_pod(&cluster.lab, "example-qos", "limited")?;
    let node = cluster.lab.node(&pod.node)?;
    let netns = netns(cluster, &node, &pod)?;
    eventually("both limits to be installed", || {
        let qdiscs = cluster.sh(&node, &format!("nsenter --net={netns} tc qdisc show dev eth0"))?;
        ensure!(qdiscs.contains("rate 10Mbit"), "no egress limit in {qdiscs}");
        let queues = cluster.in_switch(&node, &["ovs-vsctl", "list", "Queue"])?;
        ensure!(queues.contains("max-rate=\"20000000\""), "no ingress limit in {queues}");
        Ok(())
    })
}

/// Checks the pod's address of each of the lab's families against an inclusive range.
fn expect_addresses(cluster: &Cluster, pod: &PodView, v4: [&str; 2], v6: [&str; 2]) -> Result<()> {
    for [first, last] in cluster.lab.plan.family.select(v4, v6) {
        let (first, last): (IpAddr, IpAddr) = (first.parse()?, last.parse()?);
        let address = pod.address(first.is_ipv4())?;
        ensure!((first..=last).contains(&address), "{} has {address}, outside {first}..{last}", pod.name);
    }
    Ok(())
}

fn expect_egress_node(cluster: &Cluster, pod: &PodView, node: &str) -> Result<()> {
    let node = cluster.lab.node(node)?;
    for v4 in cluster.lab.plan.family.select(true, false) {
        wait_seen_as(cluster, &pod.source(), v4, &node)?;
    }
    Ok(())
}
