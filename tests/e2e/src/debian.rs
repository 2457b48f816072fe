//! Programs from Debian's packages, which are unpacked because installing them would start a service.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use lab::run::{check, command};
use lab::workspace_folder;

/// Unpacks the package and its libraries into `target/PACKAGE`, unless `program` is there, and returns that folder.
pub fn unpack(package: &str, libraries: &[&str], program: &str) -> Result<PathBuf> {
    const UNPACK: &str = r#"apt-get update -qq; apt-get download -qq "$@"
        for package; do dpkg -x "$package"_*.deb .; done; rm ./*.deb"#;
    let folder = workspace_folder().join("target").join(package);
    if !folder.join(program).exists() {
        fs::create_dir_all(&folder)?;
        // The package is last, so that an interrupted run is repeated.
        check(command("sh", ["-ec", UNPACK, "sh"]).args(libraries).arg(package).current_dir(&folder))?;
    }
    Ok(folder)
}
