//! The pages of the chart's values and of its permissions.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::{code, table};

/// A row for each value in `values.yaml`, with the comment above it.
pub(crate) fn values(file: &Path) -> Result<String> {
    let text = std::fs::read_to_string(file)?;
    let defaults: Value = serde_saphyr::from_str(&text)?;
    let mut rows = Vec::new();
    let mut path: Vec<&str> = Vec::new();
    let mut comment = String::new();
    for line in text.lines() {
        let content = line.trim_start();
        if let Some(words) = content.strip_prefix("# ") {
            comment = format!("{comment} {words}");
            continue;
        }
        let meaning = std::mem::take(&mut comment);
        let Some((key, _)) = content.split_once(':').filter(|_| !content.starts_with('-')) else { continue };
        path.truncate((line.len() - content.len()) / 2);
        path.push(key);
        let default = path.iter().fold(&defaults, |value, key| &value[*key]);
        let is_group = default.is_object() && content.ends_with(':');
        if !is_group || !meaning.is_empty() {
            let default = if is_group { String::new() } else { code(&default.to_string()) };
            rows.push([code(&path.join(".")), default, meaning]);
        }
    }
    let introduction = "The values of `deploy/chart`. Only `ovn.members`, or `ovn.external`, is required; see [installing](../start/install.md).\n\
        `extraEnv` holds Kubernetes EnvVar objects, and `extraArgs` [flags](flags.md).\n";
    Ok(introduction.to_owned() + &table(["value", "default", "meaning"], rows))
}

fn words(list: &Value) -> Vec<&str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// The roles that `weir manifests` renders with every feature that has any.
pub(crate) fn permissions(built: &Path) -> Result<String> {
    let mut page = String::from(
        "The roles of an installation with encryption, the speaker, flow records, monitoring and global Services.\n\
         Without a feature, its roles and rules are left out. [Security](../operations/security.md#privileges) lists the pods' privileges on\n\
         the nodes, and the roles of Helm's hooks.\n",
    );
    let mut manifests = Command::new(built.join("weir"));
    manifests.args(["manifests", "--values", concat!(env!("CARGO_MANIFEST_DIR"), "/features.yaml")]);
    let output = manifests.output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    for document in String::from_utf8(output.stdout)?.split("\n---\n") {
        let role: Value = serde_saphyr::from_str(document)?;
        let Some(kind @ ("Role" | "ClusterRole")) = role["kind"].as_str() else { continue };
        let mut by_verbs = BTreeMap::<String, Vec<String>>::new();
        for rule in role["rules"].as_array().into_iter().flatten() {
            let resources = [words(&rule["resources"]), words(&rule["nonResourceURLs"])].concat().join(", ");
            let names = words(&rule["resourceNames"]).join(", ");
            let entry = if names.is_empty() { resources } else { format!("{resources} named {names}") };
            by_verbs.entry(words(&rule["verbs"]).join(", ")).or_default().push(entry);
        }
        page += &format!("\n## {kind} {}\n", role["metadata"]["name"].as_str().unwrap_or_default());
        page +=
            &table(["verbs", "resources"], by_verbs.into_iter().map(|(verbs, all)| [verbs, all.join("; ")]));
    }
    Ok(page)
}
