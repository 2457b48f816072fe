//! Builds an earlier commit of Weir with its own Dockerfile and scripts, for upgrade tests.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::buildah::{BUILD_FLAGS, Buildah, ovn_argument};
use crate::cache::{Cache, remove};
use crate::images::{self, Binaries};
use crate::install::{self, Options, RELEASE};
use crate::kernel::Nodes;
use crate::ovn::{Ovn, Part};
use crate::plan::Family;
use crate::progress::step;
use crate::run::{capture, check, command};
use crate::state::Lab;
use crate::{demo, programs, workspace_folder};

/// The crates with the image's programs. Earlier commits lack some of them.
const CRATES: [&str; 9] =
    ["controller", "daemon", "cli", "cni", "central", "monitor", "gateway", "speaker", "dns"];

/// Where release 0.4.0 has the script that its Dockerfile chooses the OVN with. Later ones have it in `deploy/tools`.
const OVN_SCRIPT: &str = "scripts/ovn.sh";
/// The file in `deploy` with which release 0.3.0 replaces the OVN of its image.
const OVN_DOCKERFILE: &str = "ovn.Dockerfile";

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

/// Like [`demo::prepare`], but installs the chart and the image of an earlier commit. The nodes have the present image too.
pub fn prepare(commit: &str, name: &str, nodes: u8, family: Family, options: &Options) -> Result<Lab> {
    let cache = Cache::open()?;
    if options.has_speaker() {
        programs::gobgp(&cache)?;
    }
    let release = release(&cache, commit)?;

    let lab = demo::boot(Nodes::default(), name, nodes, family, Binaries::Build, options.kube_proxy)?;
    images::import_into_all(&lab, std::slice::from_ref(&release.archive))?;
    install::label_members(&lab, options)?;

    let mut helm = install::helm_command(&lab)?;
    // Its schema may lack the lab's newer values.
    helm.args(["install", RELEASE, "--skip-schema-validation", "--timeout=10m"]).arg(release.chart());
    helm.arg("--values").arg(install::values_file(&lab, options)?);
    helm.args(options.set.iter().map(|value| format!("--set={value}")));
    capture(helm.arg(format!("--set-string=image.tag={commit}")))?;

    install::apply_dns(&lab)?;
    install::wait_ready(&lab)?;
    Ok(lab)
}

/// Builds a commit of this repository, unless it is cached. It gets the OVN that `WEIR_OVN` selects, or that of Debian's
/// stable suite if it can have no other.
pub fn release(cache: &Cache, commit: &str) -> Result<Release> {
    let compiled = compiled(cache, commit)?;
    let deploy = compiled.join("deploy");

    // Since release 0.4, the Dockerfile itself chooses the OVN.
    let has_script = compiled.join(OVN_SCRIPT).exists();
    let chooses_ovn = has_script || deploy.join("tools/ovn.sh").exists();
    let selected = Ovn::selected()?.filter(|_| chooses_ovn || deploy.join(OVN_DOCKERFILE).exists());
    let ovn = selected.as_ref();

    let image = format!("docker.io/weir/weir:{commit}");
    let gobgp = programs::gobgp_if_used(cache)?;
    let suffix = if gobgp.is_some() { "-gobgp" } else { "" };
    let key = format!("{commit}-{}{suffix}", ovn.map_or("stable", Ovn::key));

    let folder = cache.get("release", &key, |draft| {
        let work = tempfile::tempdir()?;
        check(command("cp", ["-r"]).arg(&deploy).arg(work.path()))?;
        if has_script {
            check(command("cp", ["--parents", OVN_SCRIPT]).arg(work.path()).current_dir(&compiled))?;
        }

        // The first release has no chart, and deploy/ as its build context.
        let chart = deploy.join("chart");
        let context = if chart.exists() { work.path().to_owned() } else { work.path().join("deploy") };
        check(command("cp", ["-r"]).arg(compiled.join("bin")).arg(&context))?;

        let plugins = programs::ensure(cache)?.cni;
        let mut others = Vec::from(["portmap", "loopback", "macvlan"].map(|name| plugins.join(name)));
        if let Some(folder) = &gobgp {
            others.extend(["gobgp", "gobgpd"].map(|name| folder.join(name)));
        }
        check(command("cp", ["-L"]).args(others).arg(context.join("bin")))?;

        fs::create_dir_all(draft)?;
        fs::copy(compiled.join("bin/weir"), draft.join("weir"))?;
        if chart.exists() {
            check(command("cp", ["-r"]).arg(chart).arg(draft))?;
        }

        let packages = ovn.filter(|_| chooses_ovn).map(|ovn| ovn.part(cache, Part::Ovn)).transpose()?;
        step(&format!("build the image of {commit}"), || {
            let buildah = Buildah::with_debian(cache)?;
            let mut bud =
                buildah.command(["bud", "--layers", "--build-arg=PROGRAMS=prebuilt", "--tag", &image]);
            // Earlier releases have Debian's Open vSwitch.
            if chooses_ovn {
                bud.arg(ovn_argument(packages.as_ref().map(tempfile::TempDir::path)));
            }
            check(bud.args(BUILD_FLAGS).arg("--file").arg(deploy.join("Dockerfile")).arg(&context))?;

            if let Some(ovn) = ovn.filter(|_| !chooses_ovn) {
                replace_ovn(&buildah, &image, &deploy, ovn)?;
            }
            buildah.save(&image, &draft.join("image.tar"))
        })
    })?;
    Ok(Release { image, archive: folder.join("image.tar"), weir: folder.join("weir") })
}

/// The second step of `make image` in release 0.3, which applies that release's own corrections to OVN.
fn replace_ovn(buildah: &Buildah, image: &str, deploy: &Path, ovn: &Ovn) -> Result<()> {
    let mut bud = buildah.command(["bud", "--layers", "--tag", image]);
    bud.args(BUILD_FLAGS).arg(format!("--build-arg=WEIR_IMAGE={image}"));
    bud.arg(format!("--build-context=deploy={}", deploy.display()));
    check(bud.arg("--file").arg(deploy.join(OVN_DOCKERFILE)).arg(ovn.folder()))
}

/// A cached folder with the commit's `deploy` and `scripts`, and its programs in `bin`.
fn compiled(cache: &Cache, commit: &str) -> Result<PathBuf> {
    cache.get("release-programs", commit, |draft| {
        // Kept after a failure, so that the next attempt reuses what was compiled.
        let work = workspace_folder().join("target/earlier");
        step(&format!("build the programs of {commit}"), || compile(commit, &work))?;

        fs::create_dir_all(draft.join("bin"))?;
        check(command("cp", ["-rL"]).arg(work.join("src/deploy")).arg(draft))?;
        if work.join("src").join(OVN_SCRIPT).exists() {
            check(command("cp", ["-r"]).arg(work.join("src/scripts")).arg(draft))?;
        }
        for name in images::BINARIES {
            let program = work.join("target/debug").join(name);
            if program.exists() {
                fs::copy(program, draft.join("bin").join(name))?;
            }
        }
        remove(&work)
    })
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

    let locked = fs::read_to_string(source.join("Cargo.lock"))?;
    let crates = CRATES.into_iter().filter(|it| locked.contains(&format!("name = \"{it}\"")));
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
