//! Nodes that run another program in place of containerd, the kubelet and kube-proxy, such as k3s or Docker.

use std::fs::{self, File};
use std::path::Path;

use anyhow::{Result, ensure};

use crate::images::{self, Binaries};
use crate::node_init::{OTHER_ROOT, OTHER_SERVICE};
use crate::plan::Family;
use crate::run::text;
use crate::state::{Lab, Node, write_json};
use crate::{control, demo, install, life, netns, node, source_folder};

/// Starts a new IPv4 lab with its networks and outside hosts, but without a control plane.
pub(crate) fn lab(name: &str) -> Result<Lab> {
    life::down(name)?;
    images::build_binaries()?;

    let lab = demo::control_plane(name, Family::Ipv4, None)?;
    control::COMPONENTS.iter().rev().try_for_each(|component| control::stop_component(&lab, component))?;
    install::install_plugin(&lab)?;
    Ok(lab)
}

/// The archives of the pause image, busybox, CoreDNS and Weir.
pub(crate) fn archives(lab: &Lab) -> Result<Vec<std::path::PathBuf>> {
    let programs = crate::programs::ensure(&lab.cache)?;
    let mut archives = images::base_archives(&lab.cache, &programs)?;
    archives.push(images::weir_archive(&lab.cache, &programs, Binaries::AsTheyAre)?);
    Ok(archives)
}

/// Adds a node, without starting it. `service` is a script in the lab's sources, and `root` replaces the machine's.
pub(crate) fn add(lab: &Lab, service: &str, root: Option<&Path>) -> Result<Node> {
    let number = lab.free_number()?;
    let node = Node { name: format!("n{number}"), number };
    node::configure(lab, &node)?;

    let folder = lab.node_dir(&node);
    fs::copy(source_folder().join(service), folder.join(OTHER_SERVICE))?;
    if let Some(root) = root {
        std::os::unix::fs::symlink(root, folder.join(OTHER_ROOT))?;
    }

    netns::add_node(&lab.plan, &node.name, number)?;
    write_json(&folder.join("node.json"), &node)?;
    Ok(node)
}

/// Puts programs on a node's `PATH`.
pub(crate) fn add_programs(lab: &Lab, node: &Node, programs: &[&Path]) -> Result<()> {
    for program in programs {
        let folder = lab.node_dir(node).join("fs/usr/local/bin");
        fs::copy(program, folder.join(program.file_name().unwrap_or_default()))?;
    }
    Ok(())
}

/// Runs a command in a node, with a file of the machine as its input.
pub(crate) fn feed(lab: &Lab, node: &Node, arguments: &[&str], input: &Path) -> Result<()> {
    let mut command = node::command_in(lab, node)?;
    let output = command.args(arguments).stdin(File::open(input)?).output()?;
    ensure!(output.status.success(), "{}: {}", text(&command), String::from_utf8_lossy(&output.stderr));
    Ok(())
}
