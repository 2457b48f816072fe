//! Adds a layer to an image in the format of `docker save`. buildah would copy and hash every layer several times.

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tar::{Archive, Builder};

use crate::cache::hex;
use crate::oci::append_bytes;

const MANIFEST: &str = "manifest.json";

/// Writes the image of the archive `base` to `out`, with another name and with the tar archive `layer` on top.
pub(crate) fn add_layer(base: &Path, layer: &[u8], name: &str, out: &Path) -> Result<()> {
    let manifests = read_json(base, MANIFEST)?;
    let config_file = manifests[0]["Config"].as_str().context("the image has no configuration")?;
    let mut config = read_json(base, config_file)?;
    let mut layers: Vec<String> = serde_json::from_value(manifests[0]["Layers"].clone())?;

    let mut archive = Builder::new(File::create(out)?);
    for entry in Archive::new(File::open(base)?).entries_with_seek()? {
        let entry = entry?;
        if layers.iter().any(|file| file.as_bytes() == &*entry.path_bytes()) {
            archive.append(&entry.header().clone(), entry)?;
        }
    }

    let hash = hex(&Sha256::digest(layer));
    let layer_file = format!("{hash}.tar");
    append_bytes(&mut archive, &layer_file, layer, 0o644)?;
    layers.push(layer_file);

    push(&mut config["rootfs"]["diff_ids"], json!(format!("sha256:{hash}")))?;
    let step = json!({"created": config["created"], "created_by": "lab"});
    push(&mut config["history"], step)?;
    append_bytes(&mut archive, "config.json", config.to_string().as_bytes(), 0o644)?;

    let manifests = json!([{"Config": "config.json", "RepoTags": [name], "Layers": layers}]);
    append_bytes(&mut archive, MANIFEST, manifests.to_string().as_bytes(), 0o644)?;
    Ok(archive.finish()?)
}

fn push(list: &mut Value, item: Value) -> Result<()> {
    list.as_array_mut().context("the image's configuration does not list its layers")?.push(item);
    Ok(())
}

fn read_json(archive: &Path, file: &str) -> Result<Value> {
    for entry in Archive::new(File::open(archive)?).entries_with_seek()? {
        let entry = entry?;
        if file.as_bytes() == &*entry.path_bytes() {
            return Ok(serde_json::from_reader(BufReader::new(entry))?);
        }
    }
    bail!("{} has no {file}", archive.display())
}
