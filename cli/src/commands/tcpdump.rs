//! `weir tcpdump`: captures the packets of a pod or VM from the daemon on its node.

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::Pod;
use serde_json::Value;

use crate::cluster::{Cluster, MetaExt, Nic, PodExt, Target};

/// The first argument is the pod or VM, and the rest are tcpdump's.
pub(crate) fn run(cluster: &Cluster, arguments: &[String]) -> Result<ExitCode> {
    let (name, arguments) = arguments.split_first().context("give a pod as [NAMESPACE/]POD")?;
    let Target { pod, nic } = cluster.target(name)?;
    let node = pod.node_name();
    ensure!(!node.is_empty(), "pod {} is not scheduled", pod.metadata.full_name());
    let daemon = cluster.daemon(node)?;
    let mut program = vec!["tcpdump".to_owned(), "-nn".to_owned()];
    if !pod.is_host_network() {
        let enter = format!("--net={}", netns(cluster, &pod)?);
        let nic = nic.or_else(|| Nic::all(&pod).into_iter().find(Nic::is_ovn));
        let name = nic.map_or_else(|| "eth0".to_owned(), |nic| nic.name);
        ensure!(!name.is_empty(), "Multus has not reported the pod's interfaces yet");
        // KubeVirt renames an interface that it bridges to the guest, and leaves a dummy in its place.
        let renamed = format!("{}-nic", name.trim_start_matches("pod"));
        let is_bridged = pod.metadata.label("kubevirt.io") == Some("virt-launcher")
            && cluster
                .run_in(&daemon, &["nsenter", &enter, "ip", "link", "show", "dev", &renamed], b"")
                .is_ok();
        program.splice(..0, ["nsenter".to_owned(), enter]);
        program.push(format!("--interface={}", if is_bridged { renamed } else { name }));
    }
    cluster.exec(&daemon, &program.iter().chain(arguments).map(OsString::from).collect::<Vec<_>>())
}

/// The path of a pod's network namespace, which any of its OVS interfaces records.
fn netns(cluster: &Cluster, pod: &Pod) -> Result<String> {
    let owner = [("pod_namespace", pod.metadata.namespace()), ("pod_name", pod.metadata.name())];
    let [namespace, name] = owner.map(|(key, value)| format!("external_ids:{key}={}", Value::from(value)));
    let find = ["ovs-vsctl", "--bare", "--columns=external_ids", "find", "Interface", &namespace, &name];
    let ids = String::from_utf8(cluster.run_in(&cluster.ovs(pod.node_name())?, &find, b"")?)?;
    let netns = ids.split_whitespace().find_map(|id| id.strip_prefix("pod_netns=")).map(str::to_owned);
    netns.with_context(|| {
        format!("the pod has no interface on node {}; see `weir explain pod`", pod.node_name())
    })
}
