//! Builds Debian trixie roots in the cache: the base image of `deploy/Dockerfile`, and a tools root with OVS
//! and OVN for integration tests.
//!
//! Programs in the tools root run through its own dynamic loader (see [`ovs_root`]), so nothing newer than
//! Debian 12 is installed on the machine.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::buildah::Buildah;
use crate::cache::Cache;
use crate::oci::{self, Image};
use crate::ovn::Ovn;
use crate::progress::{Heartbeat, step};
use crate::run::{capture, check, command};

/// The release of images and tools root.
pub const SUITE: &str = "trixie";

/// Increment this when the build steps change, to invalidate the cache.
const RECIPE: &str = "1";

/// As in Debian's own images, apt fetches no long descriptions of packages.
const NO_TRANSLATIONS: &str = r#"--aptopt=Acquire::Languages "none""#;

/// The minimal root file system as a tarball: content of `debian:trixie-slim`.
pub fn base_tarball(cache: &Cache) -> Result<PathBuf> {
    cache.get("debian-base", &format!("{SUITE}-{RECIPE}.tar"), |draft| {
        step(&format!("make the Debian {SUITE} base image (about a minute, once per machine)"), || {
            // mmdebstrap infers the format from the extension.
            let draft_tar = draft.with_extension("tar");
            bootstrap(&[], &draft_tar)?;
            Ok(std::fs::rename(draft_tar, draft)?)
        })
    })
}

/// The mirror that the base image takes its packages from.
pub(crate) fn mirror(cache: &Cache) -> Result<String> {
    let mut tar =
        command("tar", ["--extract", "--to-stdout", "--occurrence", "./etc/apt/sources.list", "--file"]);
    let sources = capture(tar.arg(base_tarball(cache)?))?;
    let address = sources.split_whitespace().find(|word| word.contains("://"));
    Ok(address.context("the base image names no Debian mirror")?.to_owned())
}

/// A folder with trixie's ovsdb-server, ovs-vswitchd, ovn-northd,
/// ovn-controller, their tools and the schema files (`usr/share/openvswitch`,
/// `usr/share/ovn`).
///
/// A program in it runs as `ROOT/lib64/ld-linux-x86-64.so.2 --library-path
/// ROOT/usr/lib/x86_64-linux-gnu ROOT/usr/sbin/PROGRAM ...`; tests find the
/// root by the environment variable `WEIR_OVS_ROOT`.
///
/// OVN's packages are those that `WEIR_OVN` selects.
pub fn ovs_root(cache: &Cache) -> Result<PathBuf> {
    let stable = stable_root(cache)?;
    match Ovn::selected()? {
        Some(ovn) => ovn.root(cache, stable),
        None => Ok(stable),
    }
}

/// The same with the stable suite's OVN. It is a stage of Weir's image, so the packages are installed once for both.
pub(crate) fn stable_root(cache: &Cache) -> Result<PathBuf> {
    cache.get("ovs-root", &format!("{SUITE}-image-{RECIPE}"), |draft| {
        step("install the image's Debian packages (a minute, once per machine)", || {
            let buildah = Buildah::with_debian(cache)?;
            let image = "localhost/weir-packages:lab";
            buildah.build_dockerfile(&["--layers", "--target=debian-packages", "--tag", image], None)?;
            buildah.unpack(image, draft)
        })
    })
}

/// A root file system with trixie's NetworkManager and D-Bus; tests find it by `WEIR_NM_ROOT`.
pub fn network_manager_root(cache: &Cache) -> Result<PathBuf> {
    root_with(cache, "network-manager-root", "NetworkManager", &["network-manager", "dbus-daemon"])
}

/// A root file system with trixie's iperf 2.
pub(crate) fn iperf_root(cache: &Cache) -> Result<PathBuf> {
    root_with(cache, "iperf-root", "iperf", &["iperf"])
}

/// Puts a program from one of trixie's packages into `folder`. It must run with the machine's libraries.
pub(crate) fn extract_program(package: &str, program: &str, folder: &Path) -> Result<()> {
    step(&format!("fetch {package} of Debian {SUITE}"), || {
        let root = tempfile::tempdir_in(folder)?;
        let only = ["--mode=root", "--variant=extract", &format!("--include={package}"), SUITE];
        check(command("mmdebstrap", only).arg(root.path()))?;
        std::fs::rename(root.path().join("usr/bin").join(program), folder.join(program))?;
        check(Command::new(folder.join(program)).arg("--version"))
    })
}

/// The cached root file system `kind`, with `packages`. `what` names them in the progress output.
pub(crate) fn root_with(cache: &Cache, kind: &str, what: &str, packages: &[&str]) -> Result<PathBuf> {
    cache.get(kind, &format!("{SUITE}-{RECIPE}"), |draft| {
        step(&format!("make a {SUITE} root with {what} (a minute, once per machine)"), || {
            bootstrap(packages, draft)
        })
    })
}

/// Writes an image of a root file system. `add` gets a copy made of hard links, so it must change no file.
pub(crate) fn write_image(
    cache: &Cache,
    root: &Path,
    name: &str,
    archive: &Path,
    add: impl FnOnce(&Path) -> Result<()>,
) -> Result<()> {
    let folder = tempfile::tempdir_in(cache.root())?;
    let copy = folder.path().join("root");
    let layer = folder.path().join("layer.tar");
    check(command("cp", ["-al"]).arg(root).arg(&copy))?;
    add(&copy)?;
    let mut tar = command("tar", ["--create", "--numeric-owner", "--exclude=./dev/*", "--file"]);
    check(tar.arg(&layer).arg(".").current_dir(copy))?;
    oci::write_layer(archive, &std::fs::read(layer)?, &Image { names: &[name], ..Image::default() })
}

fn bootstrap(packages: &[&str], target: &Path) -> Result<()> {
    let _heartbeat = Heartbeat::start(Duration::from_secs(20), |since| {
        format!("  still fetching and unpacking Debian packages ({:.0} s)", since.as_secs_f64())
    });
    let mut mmdebstrap = command("mmdebstrap", ["--mode=root", "--variant=minbase"]);
    if !packages.is_empty() {
        mmdebstrap.arg(format!("--include={}", packages.join(",")));
    }
    // Documentation and translations are half of a small image's files.
    for pattern in ["/usr/share/doc/*", "/usr/share/man/*", "/usr/share/locale/*", "/usr/share/info/*"] {
        mmdebstrap.arg(format!("--dpkgopt=path-exclude={pattern}"));
    }
    mmdebstrap.arg(NO_TRANSLATIONS).arg(SUITE).arg(target);
    check(&mut mmdebstrap).context("mmdebstrap could not make a Debian root")
}
