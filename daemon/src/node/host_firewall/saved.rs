//! A copy of the table on the node's disk, which protects the node after a reboot until the API server answers.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::rules::TABLE;
use crate::base::flags::Flags;
use crate::host::{install, nft};
use crate::node::pause;

/// The folder of CNI configurations is writable and outlives a reboot. Container runtimes ignore this extension.
pub(crate) fn path(flags: &Flags) -> PathBuf {
    flags.cni_conf_dir.join("weir-host-firewall.nft")
}

/// Loads the copy, unless the node has a table or its repairs are paused.
pub(crate) async fn restore(path: &Path) -> anyhow::Result<()> {
    let script = match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        script => script?,
    };

    if !pause::is_paused() && !nft::has_table(TABLE.name).await? {
        nft::apply(&script).await?;
        tracing::info!("restored the host firewall from its saved copy");
    }
    Ok(())
}

pub(super) fn write(path: &Path, script: &str) -> io::Result<()> {
    install::replace(path, script.as_bytes(), 0o600).map(drop)
}

pub(super) fn delete(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}
