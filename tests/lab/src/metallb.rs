//! MetalLB in layer 2 mode, built from its Go module and installed with its own manifest.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::cache::Key;
use crate::oci::{Image, write_archive};
use crate::run::{capture, command};
use crate::state::Lab;
use crate::{images, programs, source_folder};

const MODULE: &str = "go.universe.tf/metallb";

/// Imports MetalLB's images into the nodes, and returns the manifest that runs them.
pub fn manifest(lab: &Lab) -> Result<String> {
    let packages = ["controller", "speaker"].map(|name| (name, format!("{MODULE}/{name}")));
    let outputs = packages.each_ref().map(|(name, package)| (*name, &**package));
    let folder = programs::module(&lab.cache, "metallb", "-s -w", &outputs)?;
    let mut go = command("go", ["mod", "download", "-json", MODULE]);
    let module = capture(go.current_dir(source_folder().join("go/metallb")))?;
    let module: serde_json::Value = serde_json::from_str(&module)?;
    let source = Path::new(module["Dir"].as_str().context("go did not download MetalLB")?);
    let manifest = fs::read_to_string(source.join("config/manifests/metallb-native.yaml"))?;

    for (name, _) in outputs {
        let mut images = manifest.lines().filter_map(|line| line.trim().strip_prefix("image: "));
        let image =
            images.find(|image| image.contains(name)).with_context(|| format!("no image of {name}"))?;
        let key = Key::default().text("name", image).file(name, &folder.join(name))?.finish();
        let archive = lab.cache.get(&format!("image-metallb-{name}"), &format!("{key}.tar"), |draft| {
            let root = tempfile::tempdir()?;
            fs::copy(folder.join(name), root.path().join("metallb"))?;
            write_archive(
                draft,
                root.path(),
                &Image { names: &[image], entrypoint: &["/metallb"], ..Image::default() },
            )
        })?;
        lab.nodes()?
            .iter()
            .try_for_each(|node| images::import_into(lab, node, std::slice::from_ref(&archive)))?;
    }
    Ok(manifest)
}
