//! Runs `make release`, which compiles inside the build, with base and builder images made on this machine.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::buildah::{BUILD_FLAGS, Buildah, DEBIAN};
use crate::cache::Cache;
use crate::progress::{Heartbeat, step};
use crate::run::{capture, check, command};
use crate::{debian, images};

/// Debian with a C compiler and this machine's Rust and Go.
const BUILDER: &str = "localhost/weir-builder:lab";
const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Runs `make release` in a checkout, with the lab's cargo profile. The image gets that `name`.
pub fn make_release(cache: &Cache, checkout: &Path, name: &str, folder: &Path) -> Result<()> {
    let base = debian::base_tarball(cache)?;
    // Its own store, so that labs need not wait for the compiler.
    let buildah = Buildah::open(cache, "buildah-release")?;
    buildah.ensure_base(&base)?;
    step("make the builder image", || ensure_builder(&buildah, &base))?;
    step("make release", || {
        let _heartbeat = Heartbeat::start(Duration::from_secs(60), |since| {
            format!("  still building the image ({:.0} s)", since.as_secs_f64())
        });
        let mut make = command("nice", ["make"]);
        make.arg("release").arg(format!("RELEASE_DIR={}", folder.display()));
        make.arg(format!("PUSH_FLAGS={}", buildah.policy_flag()));
        make.arg(format!("IMAGE={name}")).arg(format!("CARGO_PROFILE={}", images::profile()));
        make.args([
            format!("BASE_IMAGE={DEBIAN}"),
            format!("RUST_IMAGE={BUILDER}"),
            format!("GO_IMAGE={BUILDER}"),
        ]);
        make.arg(format!("CONTAINER_TOOL=buildah {}", buildah.global.join(" ")));
        make.arg(format!("IMAGE_FLAGS={} {}", BUILD_FLAGS.join(" "), buildah.policy_flag()));
        check(make.current_dir(checkout))
    })?;
    buildah.prune()
}

fn ensure_builder(buildah: &Buildah, base: &Path) -> Result<()> {
    let ask =
        |program: &str, args: &[&str]| anyhow::Ok(capture(&mut command(program, args))?.trim().to_owned());
    let (rust, go) = (ask("rustc", &["--print", "sysroot"])?, ask("go", &["env", "GOROOT"])?);
    let inputs =
        format!("{} {} {}", base.display(), ask("rustc", &["-V"])?, ask("go", &["env", "GOVERSION"])?);
    buildah.ensure(BUILDER, DEBIAN, &inputs, |container| {
        let install = "apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev";
        check(
            buildah
                .command(["run", "--isolation=chroot", "--network=host", container])
                .args(["sh", "-c", install]),
        )?;
        for (from, to) in [
            (format!("{rust}/bin"), "/opt/rust/bin"),
            (format!("{rust}/lib"), "/opt/rust/lib"),
            (go, "/opt/go"),
            // The machine may reach the registries through a mirror with a private CA.
            (CERTIFICATES.to_owned(), CERTIFICATES),
        ] {
            check(&mut buildah.command(["copy", "--quiet", container, &from, to]))?;
        }
        let path = "PATH=/opt/rust/bin:/opt/go/bin:/usr/sbin:/usr/bin";
        check(&mut buildah.command(["config", "--env", path, container]))
    })
}
