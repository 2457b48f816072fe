//! CRI-O in place of containerd, built from its Go module.

use std::fs;

use anyhow::Result;
use serde_json::Value;

use crate::go_source::{self, Build};
use crate::images::Wanted;
use crate::node_init::CRI_O_SOCKET;
use crate::run::{check, command};
use crate::state::{Lab, read_json, write_json};
use crate::{node, packages, source_folder};

const MODULE: &str = "github.com/cri-o/cri-o@v1.34.0";

/// Reboots the nodes with CRI-O and the lab's images. They must have no pods yet, and take no further images.
pub fn install(lab: &Lab) -> Result<()> {
    packages::ensure_programs(&[("conmon", "conmon"), ("skopeo", "skopeo")])?;
    let build = Build {
        name: "cri-o",
        module: MODULE,
        packages: &["./cmd/crio"],
        tags: "containers_image_openpgp,exclude_graphdriver_btrfs",
        link_flags: "",
        cgo: true,
    };
    let programs = build.folder(&lab.cache)?;
    let source = go_source::download(&lab.cache, MODULE)?;
    for node in lab.nodes()? {
        node::stop(lab, &node, false)?;
        let folder = lab.node_dir(&node);
        // The image store's mounts end with this namespace.
        let mut script = command("unshare", ["--mount", "bash"]);
        script.arg(source_folder().join("cri-o/install.sh")).args([&source, &programs]);
        check(script.args(Wanted::of(lab)?.archives).current_dir(folder.join("fs")))?;
        let settings = include_str!("../cri-o/crio.conf").replace("@PAUSE_IMAGE@", node::PAUSE_IMAGE);
        fs::write(folder.join("etc/crio.conf"), settings)?;
        let kubelet_file = folder.join("etc/kubelet.json");
        let mut kubelet: Value = read_json(&kubelet_file)?;
        kubelet["containerRuntimeEndpoint"] = format!("unix://{CRI_O_SOCKET}").into();
        write_json(&kubelet_file, &kubelet)?;
        node::start(lab, &node)?;
    }
    Ok(())
}
