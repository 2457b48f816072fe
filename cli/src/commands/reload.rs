//! `weir reload`: restarts every component, in the order of an upgrade.

use std::process::ExitCode;

use anyhow::Result;

use super::upgrade::{self, Pace};
use crate::cluster::Cluster;
use crate::cluster::workloads::{CENTRAL, CONTROLLER, DAEMON, switches};
use crate::util::output::say;

pub(crate) fn run(cluster: &Cluster, pace: &Pace) -> Result<ExitCode> {
    // Restarting ovs-ovn only marks its pods as outdated.
    let mut switching = vec![CENTRAL];
    switching.extend(cluster.connect(async |connection| switches(connection).await)?);

    for workloads in [switching, vec![CONTROLLER, DAEMON]] {
        let names: Vec<String> = workloads.iter().map(|name| name.with_kind()).collect();
        let mut arguments = vec!["rollout", "restart"];
        arguments.extend(names.iter().map(String::as_str));

        say(cluster.output(&arguments)?);
        cluster.connect(async |connection| upgrade::finish(connection, pace).await)?;
    }
    Ok(ExitCode::SUCCESS)
}
