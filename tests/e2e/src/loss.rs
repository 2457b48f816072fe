//! Helpers for tests in which a node fails and recovers.

use anyhow::{Result, ensure};
use lab::plan::Net;
use lab::progress::{Look, wait_for};
use lab::state::Node;
use lab::{api, life, netns, node};

use crate::cluster::{Cluster, PATIENCE, SYSTEM};

/// Moves the controller off a node that is about to fail, since Kubernetes would take minutes to replace its
/// pod.
pub fn controller_elsewhere(cluster: &Cluster, doomed: &Node) -> Result<()> {
    let pods = cluster.system_pods("kube-ovn-controller")?;
    if pods.iter().any(|pod| api::text(pod, "/spec/nodeName") == doomed.name) {
        // The chart keeps it on the members, and most labs have only one.
        let anywhere = r#"{"spec": {"template": {"spec": {"nodeSelector": {"kube-ovn/role": null}}}}}"#;
        cluster.kubectl(&["-n", SYSTEM, "patch", "deployment/kube-ovn-controller", "-p", anywhere])?;
        cluster.kubectl(&["cordon", &doomed.name])?;
        let moved = cluster
            .kubectl(&["-n", SYSTEM, "delete", "pod", "-l", "app=kube-ovn-controller"])
            .and_then(|_| cluster.wait_system("kube-ovn-controller", 1));
        cluster.kubectl(&["uncordon", &doomed.name])?;
        moved?;
    }
    Ok(())
}

/// Runs `during` while a node's links to these networks silently drop everything.
pub fn while_cut<T>(
    cluster: &Cluster,
    node: &Node,
    nets: &[Net],
    during: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let (plan, member) = (&cluster.lab.plan, node.member());
    let result = netns::cut(plan, &member, nets).and_then(|()| during());
    netns::heal(plan, &member, nets)?;
    result
}

/// Runs `during` while a node's tunnels silently drop everything, and its other traffic passes.
pub fn while_tunnels_cut<T>(cluster: &Cluster, node: &Node, during: impl FnOnce() -> Result<T>) -> Result<T> {
    match cluster.lab.tunnel_net() {
        Net::Underlay => while_cut(cluster, node, &[Net::Underlay], during),
        shared => netns::without_tunnels(&cluster.lab.plan, &node.member(), shared, during),
    }
}

fn is_ready(cluster: &Cluster, node: &Node) -> Result<bool> {
    let object = api::get(&cluster.lab, &format!("/api/v1/nodes/{}", node.name))?;
    Ok(api::condition(&object, "Ready") == "True")
}

/// Waits until a node is NotReady.
pub fn wait_not_ready(cluster: &Cluster, node: &Node) -> Result<()> {
    wait_for("the node to be seen as NotReady", PATIENCE, || {
        Ok(if is_ready(cluster, node)? { Look::NotYet("Ready".into()) } else { Look::Ready(()) })
    })
}

/// Checks that a lost node is still Ready, so that a failover was the work of the controller's probes.
pub fn ensure_ready(cluster: &Cluster, node: &Node) -> Result<()> {
    ensure!(is_ready(cluster, node)?, "the failover waited until {} was NotReady", node.name);
    Ok(())
}

/// Starts a node that is off, and waits until it serves pods.
pub fn bring_back(cluster: &Cluster, node: &Node) -> Result<()> {
    node::start(&cluster.lab, node)?;
    life::wait_nodes_ready(&cluster.lab, PATIENCE)?;
    cluster.wait_system("kube-ovn-cni", cluster.nodes()?.len()).map(drop)
}
