//! Labs whose nodes are QEMU guests with Debian's kernel.
//!
//! The guests' CPUs are emulated. So the databases and the controller run on an ordinary node, [`CENTRAL`], which
//! has no Open vSwitch and is not among [`Lab::nodes`], and every time limit of the lab grows.

mod disk;
pub mod kubeadm;
mod machine;

use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::{Value, json};

pub use self::machine::become_shell;
pub(crate) use self::machine::{boot, shut_down};
use crate::progress::{self, quiet_step, say};
use crate::state::{Lab, Node, lock, read_json, write_json};
use crate::{api, control, life, netns, node, packages, uml};

/// The name of the node for the databases and the controller.
pub const CENTRAL: &str = "central";
/// Its taint and label.
const ROLE: &str = "lab/central";
/// Exists in such a lab.
const MARKER: &str = "run/kernel";
const FURTHER_IMAGES: &str = "run/guest-images.json";
/// How much longer everything may take.
const SLOWNESS: u32 = 8;

/// What a lab's nodes are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Nodes {
    /// They share the running kernel, and use its datapath if it has one.
    #[default]
    Namespaces,
    /// They share the running kernel, and use the userspace datapath.
    Userspace,
    /// Each has a kernel of its own.
    Guests,
}

/// Whether the lab's nodes are guests.
pub fn is_used(lab: &Lab) -> bool {
    lab.path(MARKER).exists()
}

/// Whether this node is a guest.
pub fn is_guest(lab: &Lab, node: &Node) -> bool {
    is_used(lab) && node.name != CENTRAL
}

/// The node [`CENTRAL`], if the lab has it.
pub fn central(lab: &Lab) -> Option<Node> {
    read_json(&lab.path("nodes/central/central.json")).ok()
}

/// Adds image archives to the disk of the guests, which must not exist yet.
pub fn add_images(lab: &Lab, archives: &[PathBuf]) -> Result<()> {
    write_json(&lab.path(FURTHER_IMAGES), &archives)
}

pub(crate) fn further_images(lab: &Lab) -> Vec<PathBuf> {
    read_json(&lab.path(FURTHER_IMAGES)).unwrap_or_default()
}

/// Extends this process's time limits if the lab needs that.
pub(crate) fn adapt_limits(lab: &Lab) {
    if is_used(lab) {
        progress::slow_down(SLOWNESS);
    } else if uml::is_inside() {
        progress::slow_down(uml::SLOWNESS);
    }
}

/// Adds the nodes to a lab that has only its control plane, or starts those that it has.
pub(crate) fn up(lab: &Lab, guests: u8) -> Result<()> {
    let _lock = lock(&lab.plan.name)?;
    if !is_used(lab) {
        ensure!(lab.nodes()?.is_empty(), "lab {} has ordinary nodes: take it down first", lab.plan.name);
        ensure!(cfg!(target_arch = "x86_64"), "guest nodes require an x86-64 machine");
        fs::write(lab.path(MARKER), "")?;
        control::stop_component(lab, "kube-controller-manager")?;
        control::start_component(lab, "kube-controller-manager")?;
    }
    adapt_limits(lab);
    packages::ensure_programs(&[
        (crate::guest::QEMU, "qemu-system-x86"),
        ("qemu-img", "qemu-utils"),
        ("depmod", "kmod"),
        ("mke2fs", "e2fsprogs"),
        ("ssh", "openssh-client"),
    ])?;
    if central(lab).is_none() {
        disk::make(lab)?;
        for number in 1..=guests {
            machine::create(lab, &Node { name: format!("n{number}"), number })?;
        }
        add_central(lab)?;
    }
    let all: Vec<_> = lab.nodes()?.into_iter().chain(central(lab)).collect();
    ensure!(all.len() == usize::from(guests) + 1, "to change the number of guests, take the lab down first");
    all.iter().try_for_each(|node| node::start(lab, node))?;
    say("the guests are booting");
    netns::route_pods(&lab.plan, all[0].host())?;
    all.iter().filter(|node| kubeadm::manages(lab, node)).try_for_each(|node| kubeadm::join(lab, node))?;
    quiet_step("nodes registered", || all.iter().try_for_each(|node| life::wait_registered(lab, node)))?;
    api::kubectl(lab, ["label", "--overwrite", "node", CENTRAL, &format!("{ROLE}=true")])?;
    api::kubectl(lab, ["taint", "--overwrite", "node", CENTRAL, &format!("{ROLE}:NoSchedule")]).map(drop)
}

fn add_central(lab: &Lab) -> Result<()> {
    let dir = lab.node_dir(&node::add(lab, Some(CENTRAL))?);
    // With any CNI configuration, the node becomes Ready. Its pods use the host's network.
    let loopback = json!({"cniVersion": "0.3.1", "name": "none", "plugins": [{"type": "loopback"}]});
    fs::write(dir.join("fs/etc/cni/net.d/none.conflist"), loopback.to_string())?;
    Ok(fs::rename(dir.join("node.json"), dir.join("central.json"))?)
}

/// Keeps the DaemonSets off [`CENTRAL`].
pub(crate) fn adapt_values(values: &mut Value) {
    for workload in ["ovs", "agent"] {
        values[workload]["tolerations"] =
            json!([{"key": "node.kubernetes.io/not-ready", "operator": "Exists"}]);
    }
}
