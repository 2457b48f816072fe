//! `weir reload`: restarts every component, in the order of an upgrade.

use std::process::ExitCode;

use anyhow::Result;

use super::upgrade::{self, Pace};
use crate::cluster::Cluster;
use crate::util::output::say;

pub(crate) fn run(cluster: &Cluster, pace: &Pace) -> Result<ExitCode> {
    // Restarting ovs-ovn only marks its pods as outdated.
    let stages: [&[&str]; 2] = [
        &["deployment/ovn-central", "daemonset/ovs-ovn"],
        &["deployment/kube-ovn-controller", "daemonset/kube-ovn-cni"],
    ];
    for workloads in stages {
        say(cluster.output(&[&["rollout", "restart"], workloads].concat())?);
        cluster.connect(async |connection| upgrade::finish(connection, pace).await)?;
    }
    Ok(ExitCode::SUCCESS)
}
