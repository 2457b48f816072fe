//! Records the interfaces of a release in `snapshots/`; see README.md.

use std::path::PathBuf;

use anyhow::{Result, bail};
use released::{commands, declarations, metrics, rust, schemas, snapshot, snapshot_path};

fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [source, programs, rustdoc] = &arguments[..] else {
        bail!("usage: renew-snapshots SOURCE_DIR PROGRAM_DIR RUSTDOC_JSON_DIR");
    };
    for (name, mut entries) in [
        ("commands.txt", commands::list(programs)?),
        ("crds.txt", schemas::crds(source)?),
        ("chart.txt", schemas::chart(source)?),
        ("metrics.txt", metrics::documented(source)?),
    ] {
        entries.extend(snapshot(name)?);
        std::fs::write(snapshot_path(name), entries.into_iter().map(|line| line + "\n").collect::<String>())?;
    }
    for (name, code) in rust::snapshots(rustdoc)? {
        std::fs::write(snapshot_path(&format!("rust/{name}.txt")), code)?;
    }

    let declared = declarations::of_workspace(source)?;
    let lines: String = declared.into_keys().map(|line| line + "\n").collect();
    std::fs::write(snapshot_path("public.txt"), lines)?;
    Ok(())
}
