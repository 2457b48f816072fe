//! Subnets, Vpcs and connectivity checks for tests.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use lab::checks::probe::{self, PodView, Source};
use lab::images::BUSYBOX;
use lab::progress::{Look, wait_for};
use lab::state::Node;
use lab::{api, outside};
use serde_json::{Value, json};

use crate::cluster::{Cluster, PATIENCE};
use crate::servers::eventually;
use crate::workload::Namespace;

/// Cluster-scoped objects that a test created. They are deleted in reverse order on drop.
pub struct Made<'a> {
    cluster: &'a Cluster,
    names: Vec<(&'static str, String)>,
}

impl<'a> Made<'a> {
    /// An empty set.
    pub fn new(cluster: &'a Cluster) -> Self {
        Self { cluster, names: Vec::new() }
    }

    /// Creates a Subnet and waits until it is Ready.
    pub fn subnet(&mut self, name: &str, spec: Value) -> Result<()> {
        self.create("Subnet", "subnets", name, spec)?;
        wait_condition(self.cluster, "subnets", name, "Ready", "True")
    }

    /// Creates a Vpc.
    pub fn vpc(&mut self, name: &str, spec: Value) -> Result<()> {
        self.create("Vpc", "vpcs", name, spec)
    }

    /// Creates an object of any kind, without waiting.
    pub fn object(&mut self, kind: &str, plural: &'static str, name: &str, spec: Value) -> Result<()> {
        self.create(kind, plural, name, spec)
    }

    fn create(&mut self, kind: &str, plural: &'static str, name: &str, spec: Value) -> Result<()> {
        let object = json!({
            "apiVersion": "kubeovn.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec,
        });
        api::apply(&self.cluster.lab, &object.to_string())?;
        self.names.push((plural, name.to_owned()));
        Ok(())
    }
}

impl Drop for Made<'_> {
    fn drop(&mut self) {
        let _cleaning = crate::evidence::before_cleanup(&self.cluster.lab);
        for (plural, name) in self.names.iter().rev() {
            let gone = self.cluster.kubectl(&["delete", plural, name, "--ignore-not-found", "--timeout=60s"]);
            if let Err(error) = gone {
                eprintln!("could not remove {plural}/{name}: {error:#}");
            }
        }
    }
}

/// Waits for a condition of a `kubeovn.io` object.
pub fn wait_condition(cluster: &Cluster, plural: &str, name: &str, kind: &str, status: &str) -> Result<()> {
    wait_for(&format!("{plural}/{name}: {kind}={status}"), PATIENCE, || {
        let object = api::get(&cluster.lab, &format!("/apis/kubeovn.io/v1/{plural}/{name}"))?;
        if api::condition(&object, kind) == status {
            return Ok(Look::Ready(()));
        }
        Ok(Look::NotYet(object.pointer("/status/conditions").map(Value::to_string).unwrap_or_default()))
    })
}

/// A pod with a shell, on a node, with annotations.
pub fn shell_pod(namespace: &Namespace<'_>, name: &str, node: &str, annotations: &Value) -> Value {
    let mut pod = namespace.pod(name, node);
    pod["metadata"]["annotations"] = annotations.clone();
    pod["spec"]["containers"][0]["image"] = json!(BUSYBOX);
    pod["spec"]["containers"][0]["command"] = json!(["sleep", "1000000"]);
    pod
}

/// The pods of a namespace by name.
pub fn views(namespace: &Namespace<'_>) -> Result<Vec<PodView>> {
    let mut views: Vec<_> = namespace.pods()?.iter().map(probe::pod_view).collect();
    views.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(views)
}

/// Finds a pod by name.
pub fn view<'v>(views: &'v [PodView], name: &str) -> Result<&'v PodView> {
    views.iter().find(|view| view.name == name).with_context(|| format!("no pod {name}"))
}

/// Whether `from` gets an answer to one of three echo requests.
pub fn reaches(cluster: &Cluster, from: &Source, to: IpAddr) -> Result<bool> {
    let program = if to.is_ipv4() { "ping" } else { "ping -6" };
    let script = format!("{program} -c 3 -i 0.2 -W 1 {to} >/dev/null 2>&1 && echo yes || echo no");
    Ok(from.shell(&cluster.lab, &script)?.trim() == "yes")
}

/// Waits until a ping is answered. A busy node answers late, and learns late of a port on another node.
pub fn wait_reaches(cluster: &Cluster, from: &Source, to: IpAddr) -> Result<()> {
    eventually(&format!("{from:?} to reach {to}"), || {
        ensure!(reaches(cluster, from, to)?, "no reply");
        Ok(())
    })
}

/// The outside host's management address of a family.
pub fn outside_address(cluster: &Cluster, v4: bool) -> Result<IpAddr> {
    let found = outside::addresses(&cluster.lab).into_iter().find(|address| address.is_ipv4() == v4);
    found.context("the outside host lacks a family")
}

/// A node's management addresses.
pub fn node_addresses(cluster: &Cluster, name: &str) -> Result<Vec<IpAddr>> {
    Ok(cluster.lab.plan.addresses(lab::plan::Net::Management, cluster.lab.node(name)?.host()))
}

/// The CIDR of one address.
pub fn host_cidr(ip: &IpAddr) -> String {
    format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 })
}

/// The source address that the outside host sees.
pub fn seen_as(cluster: &Cluster, from: &Source, v4: bool) -> Result<IpAddr> {
    probe::outside(&cluster.lab, from, outside_address(cluster, v4)?)
}

/// Waits until a pod's outbound traffic has the given node's address.
pub fn wait_seen_as(cluster: &Cluster, from: &Source, v4: bool, expected: &Node) -> Result<()> {
    let expected = probe::node_address(&cluster.lab, expected, v4);
    wait_for(&format!("traffic to leave through {expected}"), PATIENCE, || {
        let seen = seen_as(cluster, from, v4)?;
        Ok(if seen == expected { Look::Ready(()) } else { Look::NotYet(format!("seen as {seen}")) })
    })
}

/// A new Namespace with running pods `a` and `b`, on the first and the second node.
pub fn two_pods<'a>(cluster: &'a Cluster, name: &str) -> Result<Namespace<'a>> {
    let namespace = Namespace::create(cluster, name)?;
    let placed = ["a", "b"].into_iter().zip(cluster.nodes()?);
    let pods: Vec<Value> =
        placed.map(|(pod, node)| shell_pod(&namespace, pod, &node.name, &json!({}))).collect();
    namespace.apply(&pods)?;
    namespace.wait_ready(2, PATIENCE)?;
    Ok(namespace)
}
