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

impl Release {
    /// Its Helm chart, which the first release lacks.
    pub fn chart(&self) -> PathBuf {
        self.archive.with_file_name("chart")
    }
}

/// Builds a commit of this repository, unless it is cached.
pub fn release(cache: &Cache, commit: &str) -> Result<Release> {
    let image = format!("docker.io/weir/weir:{commit}");
    let folder = cache.get("release", commit, |draft| {
        // Kept after a failure, so that the next attempt reuses what was compiled.
        let work = workspace_folder().join("target/earlier");
        step(&format!("build the programs of {commit}"), || compile(commit, &work))?;
        // The first release has no chart, fewer programs, and deploy/ as its build context.
        let chart = work.join("src/deploy/chart");
        let context = work.join(if chart.exists() { "context" } else { "src/deploy" });
        fs::create_dir_all(context.join("bin"))?;
        fs::create_dir_all(draft)?;
        if chart.exists() {
            check(command("cp", ["-r"]).arg(work.join("src/deploy")).arg(&context))?;
            check(command("cp", ["-rL"]).arg(chart).arg(draft))?;
        }
        let built = images::BINARIES.iter().map(|name| (work.join("target/debug"), *name));
        let built = built.filter(|(folder, name)| folder.join(name).exists());
        let plugins = programs::ensure(cache)?.cni;
        for (folder, name) in built.chain(["portmap", "loopback"].map(|name| (plugins.clone(), name))) {
            fs::copy(folder.join(name), context.join("bin").join(name))?;
        }
        fs::copy(context.join("bin/weir"), draft.join("weir"))?;
        step(&format!("build the image of {commit}"), || {
            let base = debian::base_tarball(cache)?;
            let buildah = Buildah::open(cache, "buildah")?;
            buildah.ensure_base(&base)?;
            let mut bud =
                buildah.command(["bud", "--layers", "--build-arg=PROGRAMS=prebuilt", "--tag", &image]);
            check(bud.args(BUILD_FLAGS).arg("--file").arg(work.join("src/deploy/Dockerfile")).arg(&context))?;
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
    let crates =
        ["controller", "daemon", "cli", "cni", "central"].into_iter().filter(|it| source.join(it).exists());
    let programs = ["build", "--quiet", "--locked", "--bins"]
        .into_iter()
        .chain(crates.flat_map(|it| ["-p", it]))
        .collect();
    for arguments in [programs, [images::SHIM, images::STATIC].concat()] {
        let mut cargo = command("cargo", arguments);
        cargo.env("CARGO_TARGET_DIR", work.join("target")).env("CARGO_PROFILE_DEV_DEBUG", "false");
        check(cargo.env("CARGO_INCREMENTAL", "0").current_dir(&source))?;
    }
    Ok(())
}
