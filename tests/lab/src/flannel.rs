//! Flannel, built from its Go module and installed with its own manifest.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use serde_json::json;

use crate::cache::{Cache, Key};
use crate::plan::POD_CIDR;
use crate::progress::step;
use crate::run::{check, command};
use crate::state::{Lab, Node};
use crate::{api, debian, go_source, images, programs, secondary, source_folder};

const MODULE: &str = "github.com/flannel-io/flannel@v0.28.4";
const IMAGE: &str = "localhost/flannel:lab";

/// Flannel's CNI executable.
pub(crate) fn plugin(cache: &Cache) -> Result<PathBuf> {
    let outputs = [("flannel", "github.com/containernetworking/plugins/plugins/meta/flannel")];
    Ok(programs::module(cache, "flannel", "-s -w", &outputs)?.join("flannel"))
}

/// The standard plugins that it needs.
pub(crate) fn standard_plugins(cache: &Cache) -> Result<Vec<PathBuf>> {
    let tools = programs::cni_tools(cache)?;
    let mut plugins = ["bridge", "host-local", "portmap", "bandwidth"].map(|name| tools.join(name)).to_vec();
    plugins.push(programs::cni_plugins(cache)?.join("loopback"));
    Ok(plugins)
}

/// The archive of one image for the daemon and the executable.
fn archive(cache: &Cache) -> Result<PathBuf> {
    let script = source_folder().join("flannel/build.sh");
    let plugin = plugin(cache)?;

    let key =
        Key::default().text("module", MODULE).file("script", &script)?.file("plugin", &plugin)?.finish();
    cache.get("image-flannel", &format!("{key}.tar"), |draft| {
        let root = debian::root_with(cache, "flannel-root", "iptables", &["iptables", "nftables"])?;
        debian::write_image(cache, &root, IMAGE, draft, |copy| {
            fs::copy(&plugin, copy.join("flannel"))?;
            let mut build =
                command("bash", [script, go_source::download(cache, MODULE)?, copy.join("opt/bin/flanneld")]);
            step("build flanneld (minutes, once per machine)", || check(&mut build))
        })
    })
}

/// Gives a node the image, and what kubeadm and its packages would: a pod CIDR and the standard plugins.
pub fn prepare(lab: &Lab, node: &Node) -> Result<()> {
    images::import_into(lab, node, &[archive(&lab.cache)?])?;
    for plugin in standard_plugins(&lab.cache)? {
        secondary::install_plugin(lab, node, &plugin)?;
    }

    let subnet = POD_CIDR.0.replace("0.0/16", &format!("{}.0/24", node.number));
    let patch = json!({"spec": {"podCIDR": subnet}}).to_string();
    api::kubectl(lab, ["patch", "node", &node.name, "--patch", &patch]).map(drop)
}

/// The manifest, with the lab's image and pod CIDR.
pub fn manifest(lab: &Lab) -> Result<String> {
    let file = go_source::download(&lab.cache, MODULE)?.join("Documentation/kube-flannel.yml");
    let adapt = |line: &str| match line.split_once("image: ") {
        Some((indent, _)) => format!("{indent}image: {IMAGE}\n"),
        None => line.replace("10.244.0.0/16", POD_CIDR.0) + "\n",
    };
    Ok(fs::read_to_string(file)?.lines().map(adapt).collect())
}
