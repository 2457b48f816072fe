//! Three database members with TLS, under load.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use e2e::cluster::{Cluster, PATIENCE, SYSTEM};
use e2e::databases::{back_up_and_restore, ko, rotate_certificates};
use e2e::lifecycle::with_lab;
use e2e::load::{start_pod, under_load};
use e2e::network::{shell_pod, views};
use e2e::servers::eventually;
use e2e::workload::Namespace;
use lab::checks::probe;
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::plan::{Family, Net};
use lab::progress::{Look, say, wait_for};
use lab::state::{Lab, Node};
use lab::{api, demo, life, netns, node};

fn three_nodes(name: &str, members: u8) -> Result<Lab> {
    demo::prepare(name, 3, Family::Dual, Binaries::Build, &Options { members, ..Options::default() })
}

/// Waits until both databases have exactly these nodes as servers, and every member is ready.
fn wait_members(cluster: &Cluster, nodes: &[Node]) -> Result<()> {
    let wanted: BTreeSet<_> =
        nodes.iter().map(|node| probe::node_address(&cluster.lab, node, true)).collect();
    wait_for("the database members", PATIENCE * 2, || {
        for database in ["nb", "sb"] {
            let status = ovsdb::unixctl::ClusterStatus::parse(&ko(cluster, &format!("{database} status"))?)?;
            let hosts =
                status.servers.iter().filter_map(|server| server.address.split(':').nth(1)?.parse().ok());
            ensure!(
                status.servers.len() == 3 && hosts.collect::<BTreeSet<_>>() == wanted,
                "{:?}",
                status.servers
            );
            ko(cluster, &format!("{database} dbstatus"))?;
        }
        Ok(Look::Ready(()))
    })?;
    install::wait_ready(&cluster.lab)?;
    // A node learns of a new member list when the kubelet updates the volume.
    wait_for("every node to know the members", PATIENCE * 2, || {
        for node in nodes {
            let remote =
                cluster.in_switch(node, &["ovs-vsctl", "get", "open", ".", "external_ids:ovn-remote"])?;
            ensure!(wanted.iter().all(|ip| remote.contains(&format!("ssl:{ip}:6649"))), "{remote}");
        }
        Ok(Look::Ready(()))
    })
}

/// The node whose ovn-central pod leads in that role, and the two others.
fn split(cluster: &Cluster, role: &str) -> Result<(Node, [Node; 2])> {
    let label = format!("ovn-{role}-leader");
    let leader = eventually("a leader", || {
        let pods = cluster.system_pods("ovn-central")?;
        let pod = pods.iter().find(|pod| pod["metadata"]["labels"][&label] == "true").context("none")?;
        cluster.lab.node(api::text(pod, "/spec/nodeName"))
    })?;
    let others: Vec<_> = cluster.nodes()?.into_iter().filter(|node| node.name != leader.name).collect();
    Ok((leader, others.try_into().ok().context("the lab needs three nodes")?))
}

/// Makes the leader's node fail, prints how long new pods take, and calls `repair` while the load goes on.
fn lose_leader(
    cluster: &Cluster,
    (what, role): (&str, &str),
    fail: impl FnOnce(&Node) -> Result<()>,
    repair: impl FnOnce(&Node) -> Result<()>,
) -> Result<()> {
    let (leader, [a, b]) = split(cluster, role)?;
    under_load(cluster, what, [&a.name, &b.name], |namespace| {
        let lease = format!("/apis/coordination.k8s.io/v1/namespaces/{SYSTEM}/leases/kube-ovn-controller");
        let holder = api::text(&api::get(&cluster.lab, &lease)?, "/spec/holderIdentity").to_owned();
        let controller_too = cluster.system_pods("kube-ovn-controller")?.iter().any(|pod| {
            holder.starts_with(api::text(pod, "/metadata/name"))
                && api::text(pod, "/spec/nodeName") == leader.name
        });
        fail(&leader)?;
        let took = start_pod(cluster, namespace, "after", &a.name)?;
        let target = if controller_too { "30 s, as the controller's leader was there too" } else { "15 s" };
        say(format!("{what} of the {role} leader: a new pod started after {took:.1?} (target: {target})"));
        repair(&leader)
    })?;
    wait_members(cluster, &cluster.nodes()?)
}

#[test]
fn growth_failover_rotation_and_restore() -> Result<()> {
    with_lab(
        "ha",
        |name| three_nodes(name, 1),
        |cluster| {
            ensure!(ko(cluster, "nb status")?.contains("Standalone"));
            under_load(cluster, "growth", ["n1", "n2"], |_| {
                install::install(&cluster.lab, &Options { members: 3, ..Options::default() })
            })?;
            wait_members(cluster, &cluster.nodes()?)?;
            let (_, followers) = split(cluster, "nb")?;
            rotate_certificates(cluster, &followers)?;
            back_up_and_restore(cluster, &followers)?;
            let lab = &cluster.lab;
            lose_leader(
                cluster,
                ("power-off", "nb"),
                |it| node::stop(lab, it, true),
                |it| node::start(lab, it),
            )
        },
    )
}

#[test]
fn partition_replacement_and_disasters() -> Result<()> {
    with_lab(
        "ha",
        |name| three_nodes(name, 3),
        |cluster| {
            let lab = &cluster.lab;
            wait_members(cluster, &cluster.nodes()?)?;
            let cut = |it: &Node| netns::cut(&lab.plan, &it.member(), &Net::ALL);
            lose_leader(cluster, ("partition", "sb"), cut, |it| {
                netns::heal(&lab.plan, &it.member(), &Net::ALL)
            })?;
            lose_leader(
                cluster,
                ("replacement", "northd"),
                |it| node::stop(lab, it, true),
                |dead| {
                    // Added first, so that it gets another address.
                    life::wait_registered(lab, &node::add(lab, None)?)?;
                    node::delete(lab, dead)?;
                    install::install(lab, &Options { members: 3, ..Options::default() })
                },
            )?;
            disasters(cluster)
        },
    )
}

/// All nodes reboot; the northbound cluster is rebuilt from one member; then all its files are lost.
fn disasters(cluster: &Cluster) -> Result<()> {
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    let namespace = Namespace::create(cluster, "disasters")?;
    let shell = |name, node: &Node| shell_pod(&namespace, name, &node.name, &serde_json::json!({}));
    namespace.apply(&[shell("a", &nodes[0]), shell("b", &nodes[1])])?;
    namespace.wait_ready(2, PATIENCE)?;
    let addresses =
        || anyhow::Ok(views(&namespace)?.into_iter().take(2).map(|pod| pod.addresses).collect::<Vec<_>>());
    let before = addresses()?;
    let reboot = |wipe: bool| {
        nodes.iter().try_for_each(|it| node::stop(lab, it, true))?;
        for it in nodes.iter().filter(|_| wipe) {
            std::fs::remove_file(lab.node_dir(it).join("fs/etc/origin/ovn/ovnnb_db.db"))?;
        }
        nodes.iter().try_for_each(|it| node::start(lab, it))
    };
    let rebuild = || ko(cluster, "nb restore").and_then(|_| ko(cluster, "sb restore")).map(drop);
    let steps: [(&str, &dyn Fn() -> Result<()>); 3] =
        [("reboot", &|| reboot(false)), ("rebuild", &rebuild), ("wipe", &|| reboot(true))];
    for (what, disturb) in steps {
        disturb()?;
        let begun = Instant::now();
        start_pod(cluster, &namespace, what, &nodes[2].name)?;
        say(format!("{what}: a new pod started after {:.1?}", begun.elapsed()));
        wait_members(cluster, &nodes)?;
        wait_for("the old pods to reach each other", PATIENCE, || {
            let pods = views(&namespace)?;
            probe::ping(lab, &pods[0].source(), pods[1].address(true)?).map(Look::Ready)
        })?;
        ensure!(addresses()? == before, "{what} changed the pods' addresses");
    }
    Ok(())
}
