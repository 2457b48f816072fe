//! Secondary networks without Multus: chains `secondary-networks.sh` to the nodes' CNI configuration.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::state::{Lab, Node, read_json};
use crate::{api, cache};

const PLUGIN: &str = "secondary-networks";
/// The runtime uses the first configuration in alphabetical order.
const CHAINED: &str = "etc/cni/net.d/00-secondary-networks.conflist";
const PLAIN: &str = "etc/cni/net.d/01-kube-ovn.conflist";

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
    let was_on = lab.nodes()?.iter().any(|node| path(lab, node, CHAINED).exists());
    turn_on(lab)?;
    Ok(Enabled((!was_on).then_some(lab)))
}

/// Installs the NetworkAttachmentDefinition CRD, and the plugin on every node. Weir must be installed.
pub fn turn_on(lab: &Lab) -> Result<()> {
    api::apply(lab, include_str!("../manifests/secondary-networks.yaml"))?;
    let crd = "crd/network-attachment-definitions.k8s.cni.cncf.io";
    api::kubectl(lab, ["wait", "--for=condition=Established", crd])?;
    for node in lab.nodes()? {
        let mut config: Value = read_json(&path(lab, &node, PLAIN))
            .with_context(|| format!("Weir is not installed on {}; run `lab install`", node.name))?;
        let plugins = config["plugins"].as_array_mut().context("the CNI configuration has no plugins")?;
        plugins.push(json!({"type": PLUGIN, "server": lab.plan.api_url()}));
        let plugin = path(lab, &node, "opt/cni/bin").join(PLUGIN);
        replace(&plugin, include_str!("../secondary-networks.sh"), 0o755)?;
        replace(&path(lab, &node, CHAINED), &config.to_string(), 0o600)?;
    }
    Ok(())
}

/// Returns the nodes to the plain CNI configuration. The CRD stays.
pub fn turn_off(lab: &Lab) -> Result<()> {
    lab.nodes()?.iter().try_for_each(|node| cache::remove(&path(lab, node, CHAINED)))
}

fn path(lab: &Lab, node: &Node, inside: &str) -> PathBuf {
    lab.node_dir(node).join("fs").join(inside)
}

/// Writes a file by renaming, since the runtime may read it at any time.
fn replace(file: &Path, content: &str, mode: u32) -> Result<()> {
    let draft = file.with_extension("draft");
    fs::write(&draft, content)?;
    fs::set_permissions(&draft, fs::Permissions::from_mode(mode))?;
    fs::rename(&draft, file).with_context(|| format!("cannot write {}", file.display()))
}
