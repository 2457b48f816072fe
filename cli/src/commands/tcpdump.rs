//! `weir tcpdump`: captures a pod's packets from the daemon on its node.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::Value;

use crate::cluster::{Cluster, PodExt};

/// Captures on a pod's `eth0`. The first argument is the pod, and the rest are tcpdump's.
pub(crate) fn run(cluster: &Cluster, arguments: &[String]) -> Result<ExitCode> {
    let (name, arguments) = arguments.split_first().context("give a pod as [NAMESPACE/]POD")?;
    let (namespace, name) = cluster.qualify(name);
    let pod = cluster.find::<Pod>(&namespace, name)?;
    let pod = pod.with_context(|| format!("pod {name} not found in namespace {namespace}"))?;
    let node = pod.node_name();
    ensure!(!node.is_empty(), "pod {namespace}/{name} is not scheduled");
    let mut program = vec!["tcpdump".to_owned(), "-nn".to_owned()];
    if !pod.is_host_network() {
        let switch = cluster.ovs(node)?;
        let owner = [("pod_namespace", &*namespace), ("pod_name", name)];
        let [namespace, name] =
            owner.map(|(key, value)| format!("external_ids:{key}={}", Value::from(value)));
        let find = ["ovs-vsctl", "--bare", "--columns=external_ids", "find", "Interface", &namespace, &name];
        let ids = String::from_utf8(cluster.run_in(&switch, &find, b"")?)?;
        let netns = ids.split_whitespace().find_map(|id| id.strip_prefix("pod_netns="));
        let netns = netns
            .with_context(|| format!("the pod has no interface on node {node}; see `weir explain pod`"))?;
        program.splice(..0, ["nsenter".to_owned(), format!("--net={netns}")]);
        program.push("--interface=eth0".to_owned());
    }
    let daemon = cluster.daemon(node)?;
    cluster.exec(&daemon, &program.iter().chain(arguments).map(OsString::from).collect::<Vec<_>>())
}
