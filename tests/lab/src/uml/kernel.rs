//! The User-Mode Linux kernel, compiled from a pinned source package of Debian.
//!
//! Debian's own `user-mode-linux` lacks conntrack zones, and the stable suite's kernel lacks SMP and the fast way
//! to catch system calls.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::cache::{Cache, Key};
use crate::progress::{Heartbeat, step};
use crate::run::{check, command, run};
use crate::{debian, packages, source_folder};

const PACKAGE: &str = "pool/main/l/linux/linux-source-7.3_7.3.11-1~bpo13+1_all.deb";
const SHA256: &str = "ac7db6f8000418d4bdbc47e307818317e80d16b304ab7c358a95b466b16ed30d";
/// Debian's snapshot archive finds a file by this, after the mirrors have dropped it.
const SHA1: &str = "1d9e820c448d71c010ace33b909be98949366100";
const SNAPSHOT: &str = "http://snapshot.debian.org";

/// The files in `tests/lab/uml` that decide what is built.
const RECIPE: [&str; 3] = ["build.sh", "options.txt", "kernel.patch"];

/// A cached folder with `linux` and `modules`.
pub(super) fn folder(cache: &Cache) -> Result<PathBuf> {
    let recipe = source_folder().join("uml");
    let mut key = Key::default().text("source", SHA256);
    for name in RECIPE {
        key = key.file(name, &recipe.join(name))?;
    }

    cache.get("uml-kernel", &key.finish(), |draft| {
        let tools = [("flex", "flex"), ("bison", "bison"), ("bc", "bc"), ("patch", "patch")];
        packages::ensure_programs(&[&tools[..], &[("xz", "xz-utils"), ("depmod", "kmod")]].concat())?;

        let downloads = tempfile::tempdir()?;
        let package = downloads.path().join("source.deb");
        download(cache, &package)?;

        step("compile User-Mode Linux (minutes, once per machine)", || {
            let _heartbeat = Heartbeat::start(Duration::from_secs(30), |since| {
                format!("  still compiling the kernel ({:.0} s)", since.as_secs_f64())
            });
            run(&recipe.join("build.sh").to_string_lossy(), [&package, draft])
        })
    })
}

fn download(cache: &Cache, target: &Path) -> Result<()> {
    let from = |url: String| {
        let mut helper = command("/usr/lib/apt/apt-helper", ["-qq", "download-file", &url]);
        check(helper.arg(target).arg(format!("SHA256:{SHA256}")))
    };

    let mirror = debian::mirror(cache)?;
    let snapshot = std::env::var("WEIR_DEBIAN_SNAPSHOT").unwrap_or_else(|_| SNAPSHOT.into());
    from(format!("{mirror}/{PACKAGE}"))
        .or_else(|_| from(format!("{snapshot}/file/{SHA1}")))
        .with_context(|| format!("failed to download {PACKAGE} from Debian's mirror or its snapshot archive"))
}
