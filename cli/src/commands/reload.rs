//! `weir reload`: restarts every component, in the order of an upgrade.

use std::process::ExitCode;

use anyhow::Result;
use k8s_openapi::api::apps::v1::DaemonSet;

use super::upgrade::{self, Pace};
use crate::cluster::Cluster;
use crate::cluster::workloads::OVS_DPDK;
use crate::util::output::say;

pub(crate) fn run(cluster: &Cluster, pace: &Pace) -> Result<ExitCode> {
    // Restarting ovs-ovn only marks its pods as outdated.
    let mut switching = vec!["deployment/ovn-central", "daemonset/ovs-ovn"];
    if cluster.find::<DaemonSet>(cluster.namespace(), OVS_DPDK.name)?.is_some() {
        switching.push("daemonset/ovs-ovn-dpdk");
    }
    for workloads in [&switching[..], &["deployment/kube-ovn-controller", "daemonset/kube-ovn-cni"]] {
        say(cluster.output(&[&["rollout", "restart"], workloads].concat())?);
        cluster.connect(async |connection| upgrade::finish(connection, pace).await)?;
    }
    Ok(ExitCode::SUCCESS)
}
