//! The two parts of Weir's image in a lab: the layers of `deploy/Dockerfile`, and programs compiled outside it.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::buildah::Buildah;
use crate::cache::{Cache, Key};
use crate::ovn::{Ovn, Part};
use crate::progress::{at_once, step};
use crate::run::{check, command};
use crate::{debian, oci, workspace_folder};

const KIND: &str = "image-weir-base";
const NAME: &str = "localhost/weir-base:lab";

/// The archive of the image without its programs, with this OVN or else the stable suite's.
pub(crate) fn without_programs(cache: &Cache, ovn: Option<&Ovn>) -> Result<PathBuf> {
    let deploy = workspace_folder().join("deploy");
    // The stable suite's OVN runs with the pinned Open vSwitch.
    let pinned = if ovn.is_none() { Ovn::pinned_if_available()? } else { None };
    let key = Key::default()
        .text("debian", debian::SUITE)
        .text("ovn", ovn.map_or("", Ovn::key))
        .text("switch", pinned.as_ref().map_or("", Ovn::key))
        .file("Dockerfile", &deploy.join("Dockerfile"))?
        .folder("scripts", &deploy.join("scripts"))?;

    let archive = cache.get(KIND, &format!("{}.tar", key.finish()), |draft| {
        let packages = ovn.map(|ovn| ovn.packages(cache)).transpose()?;
        let switch = pinned.as_ref().map(|pinned| pinned.part(cache, Part::Switch)).transpose()?;
        let packages = packages.as_deref().or(switch.as_ref().map(tempfile::TempDir::path));
        step("install the packages of Weir's image", || {
            let buildah = Buildah::with_debian(cache)?;
            let options = ["--layers", "--target=without-programs", "--tag", NAME];
            buildah.build_dockerfile(&options, packages)?;
            buildah.save(NAME, draft)?;
            let _ = buildah.prune();
            Ok(())
        })
    })?;
    cache.prune(KIND, 3)?;
    Ok(archive)
}

/// The last layer, as a tar archive.
pub(crate) fn programs(files: &[PathBuf]) -> Result<Vec<u8>> {
    let root = tempfile::tempdir()?;
    let folder = root.path().join("kube-ovn");
    fs::create_dir(&folder)?;

    // Symbols are a third of an unoptimized program.
    let copies = files.iter().map(|file| -> Box<dyn FnOnce() -> Result<()> + Send> {
        let mut strip = command("strip", ["-o"]);
        strip.arg(folder.join(file.file_name().unwrap_or_default())).arg(file);
        Box::new(move || check(&mut strip).with_context(|| format!("failed to copy {}", file.display())))
    });
    at_once(copies.collect())?;

    // Some pods do not run as root, and the machine may have a strict umask.
    check(command("chmod", ["--recursive", "755"]).arg(&folder))?;
    oci::layer_of(root.path())
}
