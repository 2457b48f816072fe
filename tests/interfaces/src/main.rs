//! Records the interfaces of a release in `snapshots/`; see README.md.

use std::path::PathBuf;

use anyhow::{Result, bail};
use interfaces::{annotations, commands, metrics, schemas, snapshot, snapshot_path};

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [source, programs] = &arguments[..] else {
        bail!("usage: renew-snapshots SOURCE_DIR PROGRAM_DIR");
    };
    for (name, mut entries) in [
        ("annotations.txt", annotations::documented(source)?),
        ("commands.txt", commands::list(programs)?),
        ("crds.txt", schemas::crds(source)?),
        ("chart.txt", schemas::chart(source)?),
        ("metrics.txt", metrics::documented(source)?),
    ] {
        entries.extend(snapshot(name)?);
        std::fs::write(snapshot_path(name), entries.into_iter().map(|line| line + "\n").collect::<String>())?;
    }
    Ok(())
}
