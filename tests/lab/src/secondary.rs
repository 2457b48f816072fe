//! Secondary networks, with Multus's thin plugin.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::json;

use crate::node_init::INSIDE;
use crate::run::capture_with_input;
use crate::state::{Lab, Node};
use crate::{api, cache, kernel, node, programs};

const CONFIGURATIONS: &str = "etc/cni/net.d";
/// The runtime uses the first configuration in alphabetical order.
const MULTUS: &str = "etc/cni/net.d/00-multus.conf";
/// Not a list, since Multus 4.3 drops the own keys of a list's plugins in DEL, and host-local fails.
const BRIDGE: &str = "10-primary.conf";

/// Turns secondary networks off when dropped, unless they were on before.
#[must_use]
pub struct Enabled<'a>(Option<&'a Lab>);

impl Drop for Enabled<'_> {
    fn drop(&mut self) {
        if let Some(Err(error)) = self.0.map(turn_off) {
            eprintln!("cannot turn secondary networks off: {error:#}");
        }
    }
}

/// Turns secondary networks on for a test. Delete the test's pods before dropping the result.
pub fn enable(lab: &Lab) -> Result<Enabled<'_>> {
    let was_on = lab.nodes()?.iter().any(|node| path(lab, node, MULTUS).exists());
    turn_on(lab)?;
    Ok(Enabled((!was_on).then_some(lab)))
}

/// Installs the NetworkAttachmentDefinition CRD.
pub fn install_definition(lab: &Lab) -> Result<()> {
    api::apply(lab, include_str!("../manifests/secondary-networks.yaml"))?;
    let crd = "crd/network-attachment-definitions.k8s.cni.cncf.io";
    api::kubectl(lab, ["wait", "--for=condition=Established", crd]).map(drop)
}

/// Installs the NetworkAttachmentDefinition CRD, and Multus on every node. The nodes must have a network.
pub fn turn_on(lab: &Lab) -> Result<()> {
    install_definition(lab)?;
    let multus = programs::multus(&lab.cache)?;
    for node in lab.nodes()? {
        let primary = configurations(lab, &node)?
            .into_iter()
            .filter(|name| name == BRIDGE || name.ends_with(".conflist"))
            .min();
        let primary = primary.with_context(|| format!("{} has no network; run `lab install`", node.name))?;
        let config = json!({
            "cniVersion": "0.3.1", "name": "multus-cni-network", "type": "multus",
            "capabilities": {"portMappings": true},
            "kubeconfig": format!("{INSIDE}/etc/kubelet.kubeconfig"),
            "clusterNetwork": format!("/{CONFIGURATIONS}/{primary}"),
        });
        install_plugin(lab, &node, &multus)?;
        replace(lab, &node, MULTUS, config.to_string().as_bytes(), 0o600)?;
    }
    Ok(())
}

/// Returns the nodes to the plain CNI configuration. The CRD stays.
pub fn turn_off(lab: &Lab) -> Result<()> {
    lab.nodes()?.iter().try_for_each(|node| match kernel::is_guest(lab, node) {
        true => node::exec(lab, node, ["rm", "-f", &format!("/{MULTUS}")]).map(drop),
        false => cache::remove(&path(lab, node, MULTUS)),
    })
}

/// Puts standard CNI plugins, such as `tuning`, on every node.
pub fn install_plugins(lab: &Lab, names: &[&str]) -> Result<()> {
    let folder = programs::cni_tools(&lab.cache)?;
    for node in lab.nodes()? {
        names.iter().try_for_each(|name| install_plugin(lab, &node, &folder.join(name)))?;
    }
    Ok(())
}

/// Puts the plugin `loopback`, which containerd needs, on every node of a lab without Weir.
pub fn install_loopback(lab: &Lab) -> Result<()> {
    let loopback = programs::ensure(&lab.cache)?.cni.join("loopback");
    lab.nodes()?.iter().try_for_each(|node| install_plugin(lab, node, &loopback))
}

/// Gives a lab without Weir a primary network of `bridge` and `host-local`: 10.244.N.0/24 on node N, with routes
/// between the nodes.
pub fn install_bridge_network(lab: &Lab) -> Result<()> {
    install_plugins(lab, &["bridge", "host-local"])?;
    install_loopback(lab)?;
    let nodes = lab.nodes()?;
    let cidr = |node: &Node| format!("10.244.{}.0/24", node.number);
    for node in &nodes {
        let ipam = json!({"type": "host-local", "subnet": cidr(node)});
        let config = json!({
            "cniVersion": "0.3.1", "name": "primary", "type": "bridge",
            "isDefaultGateway": true, "hairpinMode": true, "ipam": ipam,
        });
        replace(lab, node, &format!("{CONFIGURATIONS}/{BRIDGE}"), config.to_string().as_bytes(), 0o600)?;
        let mut script =
            "iptables -t nat -A POSTROUTING -s 10.244.0.0/16 ! -d 10.244.0.0/16 -j MASQUERADE".to_owned();
        for other in nodes.iter().filter(|other| other.name != node.name) {
            let via = lab.plan.v4(crate::plan::Net::Management, other.host());
            script += &format!("; ip route replace {} via {via}", cidr(other));
        }
        node::exec(lab, node, ["sh", "-ec", &script])?;
    }
    Ok(())
}

pub(crate) fn install_plugin(lab: &Lab, node: &Node, program: &Path) -> Result<()> {
    let name = program.file_name().unwrap_or_default().display();
    replace(lab, node, &format!("opt/cni/bin/{name}"), &fs::read(program)?, 0o755)
}

/// Where the machine has a file of a node that is no guest, even while the node is off.
fn path(lab: &Lab, node: &Node, inside: &str) -> PathBuf {
    lab.node_dir(node).join("fs").join(inside)
}

fn configurations(lab: &Lab, node: &Node) -> Result<Vec<String>> {
    if kernel::is_guest(lab, node) {
        return Ok(node::exec(lab, node, ["ls", &format!("/{CONFIGURATIONS}")])?
            .lines()
            .map(String::from)
            .collect());
    }
    let files = fs::read_dir(path(lab, node, CONFIGURATIONS))?.flatten();
    Ok(files.filter_map(|file| file.file_name().into_string().ok()).collect())
}

/// Writes a file by renaming, since the runtime may read it at any time.
fn replace(lab: &Lab, node: &Node, inside: &str, content: &[u8], mode: u32) -> Result<()> {
    if kernel::is_guest(lab, node) {
        let script = format!(
            "file=/{inside}; mkdir -p ${{file%/*}}; cat >$file.draft; chmod {mode:o} $file.draft; mv $file.draft $file"
        );
        return capture_with_input(node::command_in(lab, node)?.args(["sh", "-ec", &script]), content)
            .map(drop);
    }
    let file = path(lab, node, inside);
    let draft = file.with_extension("draft");
    fs::write(&draft, content)?;
    fs::set_permissions(&draft, fs::Permissions::from_mode(mode))?;
    fs::rename(&draft, &file).with_context(|| format!("cannot write {}", file.display()))
}
