//! The operator's tools of Kube-OVN's plugin: `tcpdump`, `dpctl`, `env-check`, `reload`, `log`, `diagnose`
//! and `perf`.

pub(crate) mod bundle;
pub(crate) mod diagnose;
pub(crate) mod perf;
mod probes;

use std::ffi::OsString;
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::arguments::PassNode;
use crate::kubectl::{self, Cluster, Container, field, items};
use crate::upgrade::wait::{say, with_client};
use crate::upgrade::{self, Pace};

/// A pod's container.
fn container(pod: &Value, container: &'static str) -> Container {
    Container { pod: field(pod, "/metadata/name").to_owned(), container }
}

/// The daemons' pods, which have the nodes' network and can enter that of pods.
fn daemons(cluster: &Cluster) -> Result<Vec<Value>> {
    let pods = cluster.pods("app=kube-ovn-cni")?;
    ensure!(!pods.is_empty(), "namespace {} has no kube-ovn-cni pod", cluster.namespace());
    Ok(pods)
}

/// Captures on a pod's `eth0`. The first argument is the pod, and the rest are tcpdump's.
pub(crate) fn tcpdump(cluster: &Cluster, arguments: &[String]) -> Result<ExitCode> {
    let (name, arguments) = arguments.split_first().context("give a pod as [NAMESPACE/]POD")?;
    let (namespace, name) = cluster.qualify(name);
    let pod = cluster.find("pod", &namespace, name)?;
    let pod = pod.with_context(|| format!("pod {name} not found in namespace {namespace}"))?;
    let node = field(&pod, "/spec/nodeName");
    ensure!(!node.is_empty(), "pod {namespace}/{name} is not scheduled");
    let mut program = vec!["tcpdump".to_owned(), "-nn".to_owned()];
    if pod["spec"]["hostNetwork"] != true {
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
    let daemon = Container { pod: cluster.pod("app=kube-ovn-cni", Some(node))?, container: "cni-server" };
    cluster.exec(&daemon, &program.iter().chain(arguments).map(OsString::from).collect::<Vec<_>>())
}

/// `ovs-dpctl` only knows the kernel's datapath. The userspace one has the same commands in `ovs-appctl`.
pub(crate) fn dpctl(cluster: &Cluster, pass: &PassNode) -> Result<ExitCode> {
    let switch = cluster.find("daemonset", cluster.namespace(), "ovs-ovn").ok().flatten().unwrap_or_default();
    let mut environment = items(&switch["spec"]["template"]["spec"]["containers"][0]["env"]);
    let userspace = environment.any(|it| it["name"] == "OVS_DATAPATH_TYPE" && it["value"] == "netdev");
    let mut arguments = pass.arguments.clone();
    let command = arguments.iter().position(|word| !word.as_encoded_bytes().starts_with(b"-"));
    let Some(command) = command.filter(|_| userspace) else {
        return kubectl::switch(cluster, "ovs-dpctl", pass);
    };
    let command = format!("dpctl/{}", arguments.remove(command).display());
    arguments.insert(0, command.into());
    kubectl::switch(cluster, "ovs-appctl", &PassNode { node: pass.node.clone(), arguments })
}

/// Runs the daemon's preflight checks on every node.
pub(crate) fn env_check(cluster: &Cluster) -> Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for pod in daemons(cluster)? {
        say(format!("== node {}", field(&pod, "/spec/nodeName")));
        let mut check = cluster.command();
        check.args(["exec", field(&pod, "/metadata/name"), "--container=cni-server", "--"]);
        let flags = items(&pod["spec"]["containers"][0]["args"]).filter_map(Value::as_str);
        if !check.args(["/kube-ovn/kube-ovn-daemon", "--check"]).args(flags).status()?.success() {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}

/// Restarts every component, in the order of an upgrade.
pub(crate) fn reload(cluster: &Cluster, pace: &Pace) -> Result<ExitCode> {
    // Restarting ovs-ovn only marks its pods as outdated.
    let stages: [&[&str]; 2] = [
        &["deployment/ovn-central", "daemonset/ovs-ovn"],
        &["deployment/kube-ovn-controller", "daemonset/kube-ovn-cni"],
    ];
    for workloads in stages {
        say(cluster.output(&[&["rollout", "restart"], workloads].concat())?);
        with_client(async |client| upgrade::finish(&client, cluster.namespace(), pace).await)?;
    }
    Ok(ExitCode::SUCCESS)
}
