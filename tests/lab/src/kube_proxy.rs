//! The nodes' kube-proxy: its configuration, and changing its mode on a running lab.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::node_init::INSIDE;
use crate::plan::POD_CIDR;
use crate::process::Process;
use crate::run::{capture, command};
use crate::state::{Lab, Node, read_json, write_json};
use crate::{cache, kernel, node};

/// How the nodes run kube-proxy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// In iptables mode.
    #[default]
    Iptables,
    /// In nftables mode.
    Nftables,
    /// In IPVS mode, which the kernel may lack.
    Ipvs,
    /// Not at all.
    None,
}

const RECORD: &str = "run/kube-proxy.json";

/// The lab's current mode.
pub fn mode(lab: &Lab) -> Mode {
    read_json(&lab.path(RECORD)).unwrap_or_default()
}

/// Changes the mode of all present and future nodes, and removes the rules of the old mode.
pub fn set(lab: &Lab, new: Mode) -> Result<()> {
    if mode(lab) == new {
        return Ok(());
    }
    // After a failure, any mode that runs kube-proxy must count as a change.
    write_json(&lab.path(RECORD), &Mode::None)?;
    for node in lab.nodes()? {
        configure(lab, &node, Mode::None)?;
        if kernel::is_guest(lab, &node) {
            node::exec(lab, &node, ["sh", "-c", "while pkill --exact kube-proxy; do sleep 1; done"])?;
        } else if let Some(running) = process(lab, &node) {
            running.end(Duration::from_secs(5));
        }
        // After IPVS mode, the first run fails on chains that it empties only later.
        node::exec(lab, &node, ["sh", "-c", "kube-proxy --cleanup || kube-proxy --cleanup"])?;
        configure(lab, &node, new)?;
    }
    write_json(&lab.path(RECORD), &new)
}

/// The running kube-proxy of a node.
pub fn process(lab: &Lab, node: &Node) -> Option<Process> {
    let init = node::init(lab, node)?.pid.to_string();
    let pid = capture(&mut command("pgrep", ["--parent", &init, "--exact", "kube-proxy"])).ok()?;
    Process::of(pid.trim().parse().ok()?).ok()
}

/// Writes or removes the configuration. The node runs kube-proxy only while it exists.
pub(crate) fn configure(lab: &Lab, node: &Node, mode: Mode) -> Result<()> {
    if mode == Mode::None {
        return cache::remove(&file(lab, node));
    }
    write_json(&file(lab, node), &configuration(lab, node, mode))
}

fn file(lab: &Lab, node: &Node) -> PathBuf {
    lab.node_dir(node).join("etc/kube-proxy.json")
}

fn configuration(lab: &Lab, node: &Node, mode: Mode) -> Value {
    json!({
        "apiVersion": "kubeproxy.config.k8s.io/v1alpha1",
        "kind": "KubeProxyConfiguration",
        "mode": mode,
        "ipvs": {"strictARP": true},
        "clusterCIDR": lab.plan.family.join(POD_CIDR.0, POD_CIDR.1),
        "hostnameOverride": node.name,
        "clientConnection": {"kubeconfig": format!("{INSIDE}/etc/kube-proxy.kubeconfig")},
        "oomScoreAdj": 0,
        // nf_conntrack_max belongs to the machine and can't be set in a node.
        "conntrack": {
            "maxPerCore": 0, "min": 0, "tcpEstablishedTimeout": "0s", "tcpCloseWaitTimeout": "0s",
        },
    })
}
