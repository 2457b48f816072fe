//! The OVN that replaces that of Debian's stable suite, in the image and in the tools root.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::buildah::{BUILD_FLAGS, Buildah};
use crate::cache::{Cache, Key};
use crate::run::{capture, check, command};
use crate::workspace_folder;

/// The exit status of `scripts/ovn.sh` if Debian does not offer a release.
const NOT_OFFERED: i32 = 3;
/// The tests of the match parser need an ovn-trace that reports invalid matches, which that of 26.03 does not.
const STABLE_TRACE: &str = "usr/bin/ovn-trace.stable";

/// A folder with OVN's Debian packages or source archives.
#[derive(Debug)]
pub struct Ovn {
    folder: PathBuf,
    key: String,
}

fn dockerfile() -> PathBuf {
    workspace_folder().join("deploy/ovn.Dockerfile")
}

fn script(setting: &str) -> Command {
    let mut script = command(&workspace_folder().join("scripts/ovn.sh").to_string_lossy(), [setting]);
    script.current_dir(workspace_folder());
    script
}

impl Ovn {
    /// Gets the files for a value of `make image OVN=`.
    pub fn fetch(setting: &str) -> Result<Self> {
        let folder = PathBuf::from(capture(&mut script(setting))?.trim());
        let key = Key::default().folder("ovn", &folder)?.file("Dockerfile", &dockerfile())?.finish();
        Ok(Self { folder, key })
    }

    /// The one that `WEIR_OVN` names, or else the default release. `None` stands for the stable suite's.
    pub(crate) fn selected() -> Result<Option<Self>> {
        let setting = std::env::var("WEIR_OVN").unwrap_or_default();
        if setting.is_empty() && script("").output()?.status.code() == Some(NOT_OFFERED) {
            eprintln!(
                "warning: Debian no longer offers Weir's default OVN; using the older one of its stable suite"
            );
            return Ok(None);
        }
        (setting != "stable").then(|| Self::fetch(&setting)).transpose()
    }

    /// Identifies its files in cache keys.
    pub(crate) fn key(&self) -> &str {
        &self.key
    }

    /// Replaces the OVN of an image, which keeps its name.
    pub(crate) fn install_in_image(&self, buildah: &Buildah, image: &str) -> Result<()> {
        let base = format!("--build-arg=WEIR_IMAGE={image}");
        let mut bud = buildah.command(["bud", "--layers", &base, "--tag", image]);
        check(bud.args(BUILD_FLAGS).arg("--file").arg(dockerfile()).arg(&self.folder))
    }

    /// A copy of the tools root with these packages. Sources are compiled only for the image.
    pub(crate) fn root(&self, cache: &Cache, stable: PathBuf) -> Result<PathBuf> {
        let files = std::fs::read_dir(&self.folder)?.map(|entry| Ok(entry?.path()));
        let mut packages = files.collect::<Result<Vec<_>>>()?;
        packages.retain(|file| file.extension().is_some_and(|extension| extension == "deb"));
        if packages.is_empty() {
            return Ok(stable);
        }
        let key = Key::default()
            .text("stable", &stable.to_string_lossy())
            .text("ovn", &self.key)
            .text("trace", STABLE_TRACE)
            .finish();
        cache.get("ovn-root", &key, |draft| {
            check(command("cp", ["--archive"]).arg(&stable).arg(draft))?;
            std::fs::copy(draft.join("usr/bin/ovn-trace"), draft.join(STABLE_TRACE))?;
            packages
                .iter()
                .try_for_each(|file| check(command("dpkg-deb", ["--extract"]).arg(file).arg(draft)))
        })
    }
}
