//! Multus's thick plugin, built from its Go module and installed with its own manifest.

use std::fs;
use std::os::unix::fs::symlink;

use anyhow::{Context, Result};

use crate::cache::Key;
use crate::go_source::{self, Build};
use crate::oci::{Image, write_archive};
use crate::run::{check, command, find_program};
use crate::state::Lab;
use crate::{api, images, install};

const MODULE: &str = "gopkg.in/k8snetworkplumbingwg/multus-cni.v4@v4.3.0";

/// Installs it on a lab that has a primary network.
pub fn install(lab: &Lab) -> Result<()> {
    let packages =
        &["./cmd/multus-daemon", "./cmd/multus-shim", "./cmd/install_multus", "./cmd/passthru-cni"];
    let programs =
        Build { name: "thick-multus", module: MODULE, packages, ..Build::default() }.folder(&lab.cache)?;
    let source = go_source::download(&lab.cache, MODULE)?;
    let manifest = fs::read_to_string(source.join("deployments/multus-daemonset-thick.yml"))?;
    let image = manifest.lines().find_map(|line| line.trim().strip_prefix("image: "));
    let image = image.context("Multus's manifest names no image")?;
    let key = Key::default().text("programs", &programs.to_string_lossy()).finish();
    let archive = lab.cache.get("image-multus", &format!("{key}.tar"), |draft| {
        let root = tempfile::tempdir()?;
        images::busybox_root(root.path(), &find_program("busybox").context("busybox is missing")?)?;
        symlink("/run/netns", root.path().join("var/run/netns"))?;
        let folder = root.path().join("usr/src/multus-cni");
        fs::create_dir_all(&folder)?;
        check(command("cp", ["-r"]).arg(&programs).arg(folder.join("bin")))?;
        fs::rename(folder.join("bin/passthru-cni"), folder.join("bin/passthru"))?;
        write_archive(draft, root.path(), &Image { names: &[image], ..Image::default() })
    })?;
    for node in lab.nodes()? {
        images::import_into(lab, &node, std::slice::from_ref(&archive))?;
    }
    // The plugins that it runs count against its limits, which are too low for several pods at once.
    api::apply(lab, &manifest.replace("50Mi", "500Mi").replace("100m", "300m"))?;
    install::wait_rollout(lab, "daemonset", "kube-multus-ds")
}
