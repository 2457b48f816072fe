//! `weir env-check`: runs the daemon's preflight checks on every node.

use std::process::ExitCode;

use anyhow::Result;

use crate::cluster::{Cluster, MetaExt, PodExt};
use crate::util::output::say;

pub(crate) fn run(cluster: &Cluster) -> Result<ExitCode> {
    let mut code = ExitCode::SUCCESS;
    for pod in cluster.daemons()? {
        say(format!("== node {}", pod.node_name()));
        let mut check = cluster.command();
        check.args(["exec", pod.metadata.name(), "--container=cni-server", "--"]);
        let flags = pod.main_container().and_then(|daemon| daemon.args.as_deref()).unwrap_or_default();
        if !check.args(["/kube-ovn/kube-ovn-daemon", "--check"]).args(flags).status()?.success() {
            code = ExitCode::FAILURE;
        }
    }
    Ok(code)
}
