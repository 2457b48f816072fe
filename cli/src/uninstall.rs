//! `weir uninstall`.

use std::process::ExitCode;

use crate::kubectl::Cluster;

/// Options of `uninstall`.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {}

pub(crate) fn run(_cluster: &Cluster, _options: &Options) -> anyhow::Result<ExitCode> {
    anyhow::bail!("not implemented")
}
