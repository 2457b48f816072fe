//! The DPDK variant of Weir's image, and an image with Debian's `dpdk-testpmd`.

use anyhow::Result;

use crate::buildah::{BUILD_FLAGS, Buildah, build_context, ovn_argument};
use crate::cache::Key;
use crate::images::{self, Binaries};
use crate::ovn::Ovn;
use crate::progress::step;
use crate::run::check;
use crate::state::Lab;
use crate::{debian, programs, workspace_folder};

/// The image that `examples/dpdk.yaml` names.
pub const TESTPMD: &str = "localhost/testpmd:lab";

/// Imports both images into every node.
pub fn import(lab: &Lab) -> Result<()> {
    let cache = &lab.cache;
    let deploy = workspace_folder().join("deploy");
    let dockerfile = deploy.join("dpdk.Dockerfile");
    let weir = images::weir_archive(cache, &programs::ensure(cache)?, Binaries::AsTheyAre)?;
    let key = Key::default().text("weir", &weir.to_string_lossy()).file("Dockerfile", &dockerfile)?.finish();
    let variant = cache.get("image-weir-dpdk", &format!("{key}.tar"), |draft| {
        step("build the DPDK variant of Weir's image", || {
            let name = format!("{}-dpdk", images::WEIR);
            let base = format!("--build-arg=WEIR_IMAGE=docker-archive:{}", weir.display());
            let pinned = ovn_argument(Some(Ovn::fetch("")?.folder()));
            let context = build_context()?;
            let buildah = Buildah::open(cache, "buildah")?;
            let mut bud = buildah.command(["bud", "--layers", &base, &pinned, "--tag", &name]);
            check(bud.args(BUILD_FLAGS).arg("--file").arg(&dockerfile).arg(context.path()))?;
            buildah.save(&name, draft)
        })
    })?;
    cache.prune("image-weir-dpdk", 1)?;
    let root = debian::root_with(cache, "dpdk-root", "dpdk-testpmd", &["dpdk-dev"])?;
    let testpmd = cache.get("image-testpmd", &format!("{}.tar", debian::SUITE), |draft| {
        debian::write_image(cache, &root, TESTPMD, draft, |_| Ok(()))
    })?;
    let archives = [variant, testpmd];
    lab.nodes()?.iter().try_for_each(|node| images::import_into(lab, node, &archives))
}
