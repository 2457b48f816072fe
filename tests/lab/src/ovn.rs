//! The OVN and Open vSwitch that replace those of Debian's stable suite, in the image and in the tools root.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use crate::buildah::Buildah;
use crate::cache::{Cache, Key};
use crate::debian;
use crate::progress::step;
use crate::run::{capture, check, command, output};
use crate::workspace_folder;

/// The exit status of `deploy/tools/ovn.sh` if the files cannot be had.
const UNAVAILABLE: i32 = 3;
const MIRROR: &str = "WEIR_DEBIAN_MIRROR";
const SKIP_PATCHES: &str = "OVN_SKIP_PATCHES";
/// The tests of the match parser need an ovn-trace that reports invalid matches, which that of 26.03 does not.
const STABLE_TRACE: &str = "usr/bin/ovn-trace.stable";

/// A folder with OVN's Debian packages or source archives.
#[derive(Debug)]
pub struct Ovn {
    folder: PathBuf,
    key: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Switch,
    Ovn,
}

fn script(setting: &str) -> Result<Command> {
    let mut script = command(&workspace_folder().join("deploy/tools/ovn.sh").to_string_lossy(), [setting]);
    script.current_dir(workspace_folder());
    // The machine's apt knows no Debian mirror on Ubuntu.
    if std::env::var_os(MIRROR).is_none() {
        script.env(MIRROR, debian::mirror(&Cache::open()?)?);
    }
    Ok(script)
}

fn skipped_patches() -> String {
    std::env::var(SKIP_PATCHES).unwrap_or_default()
}

impl Ovn {
    /// Gets the files for a value of `make image OVN=`.
    pub fn fetch(setting: &str) -> Result<Self> {
        Self::in_folder(Path::new(capture(&mut script(setting)?)?.trim()))
    }

    fn in_folder(folder: &Path) -> Result<Self> {
        let key = Key::default()
            .folder("ovn", folder)?
            .folder("recipe", &workspace_folder().join("deploy/ovn"))?
            .text("skipped", &skipped_patches());
        Ok(Self { folder: folder.to_owned(), key: key.finish() })
    }

    /// The one that `WEIR_OVN` names, or else the pinned one. `None` stands for the stable suite's.
    pub(crate) fn selected() -> Result<Option<Self>> {
        match std::env::var("WEIR_OVN").unwrap_or_default().as_str() {
            "" => Self::pinned_if_available(),
            "stable" => Ok(None),
            setting => Self::fetch(setting).map(Some),
        }
    }

    pub(crate) fn pinned_if_available() -> Result<Option<Self>> {
        let result = output(&mut script("")?)?;
        let errors = String::from_utf8_lossy(&result.stderr);
        if result.status.code() == Some(UNAVAILABLE) {
            eprintln!(
                "{errors}warning: the pinned OVN is unavailable; using the older one of Debian's stable suite"
            );
            return Ok(None);
        }

        ensure!(result.status.success(), "failed to get the pinned OVN: {errors}");
        Self::in_folder(Path::new(String::from_utf8(result.stdout)?.trim())).map(Some)
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Identifies its files in cache keys.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// A folder with its finished packages. What must be compiled for them is compiled once.
    pub(crate) fn packages(&self, cache: &Cache) -> Result<PathBuf> {
        cache.get("ovn-packages", &self.key, |draft| {
            step("make OVN's packages (some minutes, once per machine)", || {
                let buildah = Buildah::with_debian(cache)?;
                let options = [
                    "--target=ovn-packages",
                    &format!("--output=type=local,dest={}", draft.display()),
                    &format!("--build-arg={SKIP_PATCHES}={}", skipped_patches()),
                ];
                buildah.build_dockerfile(&options, Some(&self.folder))
            })
        })
    }

    /// A folder with either its package of Open vSwitch, or all the others.
    pub(crate) fn part(&self, cache: &Cache, part: Part) -> Result<tempfile::TempDir> {
        let folder = tempfile::tempdir()?;
        for package in std::fs::read_dir(self.packages(cache)?)? {
            let package = package?;
            let is_switch = package.file_name().to_string_lossy().starts_with("openvswitch_");
            if is_switch == (part == Part::Switch) {
                std::fs::copy(package.path(), folder.path().join(package.file_name()))?;
            }
        }
        Ok(folder)
    }

    /// A copy of the tools root with its packages.
    pub(crate) fn root(&self, cache: &Cache, stable: PathBuf) -> Result<PathBuf> {
        let key = Key::default()
            .text("stable", &stable.to_string_lossy())
            .text("ovn", &self.key)
            .text("trace", STABLE_TRACE)
            .finish();
        cache.get("ovn-root", &key, |draft| {
            check(command("cp", ["--archive"]).arg(&stable).arg(draft))?;
            std::fs::copy(draft.join("usr/bin/ovn-trace"), draft.join(STABLE_TRACE))?;
            for package in std::fs::read_dir(self.packages(cache)?)? {
                check(command("dpkg-deb", ["--extract"]).arg(package?.path()).arg(draft))?;
            }
            Ok(())
        })
    }
}
