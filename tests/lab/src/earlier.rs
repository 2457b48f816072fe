//! Builds an earlier commit of Weir with its own Dockerfile and scripts, for upgrade tests.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::buildah::{BUILD_FLAGS, Buildah};
use crate::cache::{Cache, remove};
use crate::progress::step;
use crate::run::{check, command};
use crate::{debian, images, programs, workspace_folder};

/// A debug build of a commit whose image is made from a folder of prebuilt programs.
#[derive(Debug)]
pub struct Release {
    /// The image's name, which is tagged with the commit.
    pub image: String,
    /// The image.
    pub archive: PathBuf,
    /// Its `weir`.
    pub weir: PathBuf,
}

/// Builds a commit of this repository, unless it is cached.
pub fn release(cache: &Cache, commit: &str) -> Result<Release> {
    let image = format!("docker.io/weir/weir:{commit}");
    let folder = cache.get("release", commit, |draft| {
        // Kept after a failure, so that the next attempt reuses what was compiled.
        let work = workspace_folder().join("target/earlier");
        step(&format!("build the programs of {commit}"), || compile(commit, &work))?;
        let context = work.join("src/deploy");
        fs::create_dir_all(context.join("bin"))?;
        let built = ["kube-ovn-controller", "kube-ovn-daemon", "kube-ovn", "weir"]
            .map(|name| (work.join("target/debug"), name));
        let plugins = programs::ensure(cache)?.cni;
        for (folder, name) in
            built.into_iter().chain(["portmap", "loopback"].map(|name| (plugins.clone(), name)))
        {
            fs::copy(folder.join(name), context.join("bin").join(name))?;
        }
        fs::create_dir_all(draft)?;
        fs::copy(context.join("bin/weir"), draft.join("weir"))?;
        step(&format!("build the image of {commit}"), || {
            let base = debian::base_tarball(cache)?;
            let buildah = Buildah::open(cache, "buildah")?;
            buildah.ensure_base(&base)?;
            check(buildah.command(["bud", "--layers", "--tag", &image]).args(BUILD_FLAGS).arg(&context))?;
            buildah.save(&image, &draft.join("image.tar"))
        })?;
        remove(&work)
    })?;
    Ok(Release { image, archive: folder.join("image.tar"), weir: folder.join("weir") })
}

fn compile(commit: &str, work: &Path) -> Result<()> {
    let (source, archive) = (work.join("src"), work.join("src.tar"));
    remove(&source)?;
    fs::create_dir_all(&source)?;
    let mut git = command("git", ["archive", commit, "--output"]);
    check(git.arg(&archive).current_dir(workspace_folder())).with_context(|| {
        format!("failed to export commit {commit}; a shallow clone needs `git fetch --unshallow`")
    })?;
    check(command("tar", ["-xf"]).arg(&archive).current_dir(&source))?;
    let programs = "build --quiet --locked --bins -p controller -p daemon -p cli -p cni".split(' ').collect();
    for arguments in [programs, [images::SHIM, images::STATIC].concat()] {
        let mut cargo = command("cargo", arguments);
        cargo.env("CARGO_TARGET_DIR", work.join("target")).env("CARGO_PROFILE_DEV_DEBUG", "false");
        check(cargo.env("CARGO_INCREMENTAL", "0").current_dir(&source))?;
    }
    Ok(())
}
