//! An EgressIP loses its node, on three nodes that each have a controller and a database member.

use std::time::Instant;

use anyhow::{Context, Result};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::egress::{PAYMENTS, ensure_only, example, expect_seen, move_to, start_sender};
use e2e::lifecycle::with_lab;
use e2e::load_balancer::gap;
use e2e::loss::while_cut;
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::probe::PodView;
use lab::images::Binaries;
use lab::install::Options;
use lab::plan::{Family, Net};
use lab::progress::say;
use lab::{api, demo, outside};
use serde_json::Value;

fn node_of(pod: &Value) -> String {
    api::text(pod, "/spec/nodeName").to_owned()
}

/// The node of the leading controller.
fn leader(cluster: &Cluster) -> Result<String> {
    let path = format!("/apis/coordination.k8s.io/v1/namespaces/{SYSTEM}/leases/kube-ovn-controller");
    let lease = api::get(&cluster.lab, &path)?;
    let holds = |pod: &&Value| {
        api::text(&lease, "/spec/holderIdentity").starts_with(api::text(pod, "/metadata/name"))
    };
    cluster.system_pods("kube-ovn-controller")?.iter().find(holds).map(node_of).context("no controller leads")
}

/// The node that has the least to do with a failover.
fn follower(cluster: &Cluster) -> Result<String> {
    let leader = leader(cluster)?;
    let roles = |pod: &&Value| {
        let leads = |role: &&str| pod["metadata"]["labels"][format!("ovn-{role}-leader")] == "true";
        ["nb", "sb", "northd"].into_iter().filter(leads).count()
    };
    let members = cluster.system_pods("ovn-central")?;
    members
        .iter()
        .filter(|pod| node_of(pod) != leader)
        .min_by_key(roles)
        .map(node_of)
        .context("no other member")
}

fn cut_off(cluster: &Cluster, pods: &[PodView], node: &str, what: &str) -> Result<()> {
    let addresses = move_to(cluster, node)?;
    expect_seen(cluster, pods, &addresses)?;

    let others: Vec<_> = pods.iter().filter(|pod| pod.node != node).cloned().collect();
    let client = Host::pod(cluster, &others[0])?;
    while_cut(cluster, &cluster.lab.node(node)?, &Net::ALL, || {
        let longest = gap(&client, outside::addresses(&cluster.lab)[0], Instant::now())?;
        say(format!("{what} was cut off: no new connection for {longest:.1?} (target: 3 s)"));
        expect_seen(cluster, &others, &addresses)
    })?;
    expect_seen(cluster, pods, &addresses)
}

#[test]
fn the_address_moves_also_without_the_controller() -> Result<()> {
    let options = Options { members: 3, ..Options::default() };
    let create = |name: &str| demo::prepare(name, 3, Family::Dual, Binaries::Build, &options);

    with_lab("egress", create, |cluster| {
        let _example = example(cluster)?;
        let _namespace = Namespace::create(cluster, PAYMENTS)?;
        ensure_only(cluster, || {
            let pods = ["n1", "n2", "n3"].map(|node| start_sender(cluster, node, node, 0.02));
            let pods = pods.into_iter().collect::<Result<Vec<_>>>()?;
            let addresses = move_to(cluster, "n1")?;

            cut_off(cluster, &pods, &follower(cluster)?, "the EgressIP's node")?;
            cut_off(cluster, &pods, &leader(cluster)?, "the node of the EgressIP and the controller")?;
            Ok(addresses)
        })
    })
}
