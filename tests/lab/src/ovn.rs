//! Another OVN than that of Debian's stable suite, in the image and in the tools root.

use std::path::PathBuf;

use anyhow::Result;

use crate::buildah::{BUILD_FLAGS, Buildah};
use crate::cache::{Cache, Key};
use crate::run::{capture, check, command};
use crate::workspace_folder;

/// A folder with OVN's Debian packages or source archives.
#[derive(Debug)]
pub struct Ovn {
    folder: PathBuf,
    key: String,
}

fn dockerfile() -> PathBuf {
    workspace_folder().join("deploy/ovn.Dockerfile")
}

impl Ovn {
    /// Gets the files for a value of `make image OVN=`.
    pub fn fetch(setting: &str) -> Result<Self> {
        let script = workspace_folder().join("scripts/ovn.sh");
        let mut fetch = command(&script.to_string_lossy(), [setting]);
        let folder = PathBuf::from(capture(fetch.current_dir(workspace_folder()))?.trim());
        let key = Key::default().folder("ovn", &folder)?.file("Dockerfile", &dockerfile())?.finish();
        Ok(Self { folder, key })
    }

    /// The one that `WEIR_OVN` names.
    pub(crate) fn selected() -> Result<Option<Self>> {
        let setting = std::env::var("WEIR_OVN").ok().filter(|setting| !setting.is_empty());
        setting.map(|setting| Self::fetch(&setting)).transpose()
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
        let key = Key::default().text("stable", &stable.to_string_lossy()).text("ovn", &self.key).finish();
        cache.get("ovn-root", &key, |draft| {
            check(command("cp", ["--archive"]).arg(&stable).arg(draft))?;
            packages
                .iter()
                .try_for_each(|file| check(command("dpkg-deb", ["--extract"]).arg(file).arg(draft)))
        })
    }
}
