//! Installs prebuilt programs from conda-forge with micromamba.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::cache::{Cache, Key};
use crate::progress::{say, step};
use crate::run::{check, command, find_program};

/// A cached folder with the `programs` of `packages`, and whatever `complete` adds. `None` means that the
/// caller must build them: micromamba is missing, `WEIR_LAB_CONDA` is `off`, or the installation failed.
pub(crate) fn install(
    cache: &Cache,
    kind: &str,
    packages: &[&str],
    programs: &[&str],
    complete: impl FnOnce(&Path) -> Result<()>,
) -> Option<PathBuf> {
    if find_program("micromamba").is_none() || std::env::var_os("WEIR_LAB_CONDA").is_some_and(|v| v == "off")
    {
        return None;
    }
    let names = packages.join(" ");
    let folder = cache.get(kind, &Key::default().text("packages", &names).finish(), |draft| {
        let root = tempfile::tempdir_in(cache.root().join("tmp"))?;
        let prefix = root.path().join("env");
        let mut create =
            command("micromamba", ["create", "--yes", "--override-channels", "-c", "conda-forge"]);
        create.arg("--root-prefix").arg(root.path()).arg("--prefix").arg(&prefix).args(packages);
        step(&format!("install {names}"), || check(&mut create))?;
        fs::create_dir(draft)?;
        for program in programs {
            fs::rename(prefix.join("bin").join(program), draft.join(program))?;
        }
        complete(draft)
    });
    folder.inspect_err(|error| say(format!("failed to install {names}; building instead: {error:#}"))).ok()
}
