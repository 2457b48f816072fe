//! `weir rpc`: calls a diagnostics method for a `weir` outside the pod.

use std::process::ExitCode;

use anyhow::Result;

use super::recipient::Controller;
use crate::cluster::Cluster;
use crate::util::output::print;

pub(crate) fn run(cluster: &Cluster, controller: &Controller, method: &str) -> Result<ExitCode> {
    let parameters = serde_json::from_reader(std::io::stdin().lock())?;
    let answer = controller.recipient().call(cluster, method, parameters)?;
    print(&format!("{answer:#}\n"))?;
    Ok(ExitCode::SUCCESS)
}
