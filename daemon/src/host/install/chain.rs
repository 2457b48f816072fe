//! Keeps the plugins that others, such as Istio and Linkerd, add to Weir's CNI configuration.
//!
//! A plugin after Weir's is foreign unless Weir's own configuration has its type, or had it when it was last installed. A file beside the
//! configuration records those types, so that a plugin that the administrator has removed from the chain does not stay.

use std::io;
use std::path::{Path, PathBuf};

use serde_json::Value;

use super::atomic::{Outcome, replace};
use super::conflist;

/// The types in the built-in configuration, which need no record.
const BUILT_IN: [&str; 2] = [cni::api::PLUGIN_TYPE, "portmap"];

/// Runtimes ignore a file with this extension.
pub(super) fn record_name(name: &str) -> String {
    format!("{name}.weir-plugins")
}

/// Installs Weir's configuration, followed by the foreign plugins of the present one.
pub(crate) fn install(folder: &Path, name: &str, own: &[u8]) -> io::Result<Outcome> {
    let mut wanted: Value = serde_json::from_slice(own)?;
    let own_types: Vec<_> = plugins(&wanted).iter().map(|plugin| kind(plugin).to_owned()).collect();

    let record = folder.join(record_name(name));
    let former_types = recorded(&record);
    let is_own = |plugin: &Value| own_types.iter().chain(&former_types).any(|it| it == kind(plugin));

    let mut present = read(folder.join(name));
    let from_weir = plugins(&present).iter().skip_while(|plugin| kind(plugin) != cni::api::PLUGIN_TYPE);
    let foreign: Vec<_> = from_weir.filter(|plugin| !is_own(plugin)).cloned().collect();

    let outcome = if foreign.is_empty() {
        conflist::install(folder, name, own)?
    } else {
        let others = plugins(&present).iter().filter(|plugin| !foreign.contains(plugin));
        present["plugins"] = others.cloned().collect();
        if present == wanted {
            // The other installer would undo a change of its order, format or mode.
            Outcome::Unchanged
        } else {
            wanted["plugins"] = [plugins(&wanted), &foreign].concat().into();
            conflist::install(folder, name, format!("{wanted:#}\n").as_bytes())?
        }
    };

    if own_types != former_types {
        replace(&record, own_types.join("\n").as_bytes(), 0o600)?;
    }
    Ok(outcome)
}

fn recorded(record: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(record).unwrap_or_else(|_| BUILT_IN.join("\n"));
    text.lines().map(str::to_owned).collect()
}

/// A missing or invalid file has no plugins.
fn read(file: PathBuf) -> Value {
    serde_json::from_slice(&std::fs::read(file).unwrap_or_default()).unwrap_or_default()
}

fn plugins(configuration: &Value) -> &[Value] {
    configuration["plugins"].as_array().map_or(&[], Vec::as_slice)
}

/// An entry without a type counts as a damaged one of Weir's.
fn kind(plugin: &Value) -> &str {
    plugin["type"].as_str().unwrap_or(cni::api::PLUGIN_TYPE)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NAME: &str = "01-kube-ovn.conflist";

    fn configuration(types: &[&str]) -> Vec<u8> {
        let plugins: Value = types.iter().map(|kind| json!({ "type": kind })).collect();
        json!({ "name": "kube-ovn", "plugins": plugins }).to_string().into_bytes()
    }

    /// The outcome, and the types in the file afterwards.
    fn install_own(folder: &Path, types: &[&str]) -> (Outcome, String) {
        let outcome = install(folder, NAME, &configuration(types)).unwrap();
        let installed = read(folder.join(NAME));
        (outcome, plugins(&installed).iter().map(kind).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_foreign_plugin_outlasts_changes_of_the_own_chain() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let edit = |types| std::fs::write(folder.join(NAME), configuration(types)).unwrap();

        install_own(folder, &BUILT_IN);
        assert_eq!(std::fs::read_dir(folder).unwrap().count(), 1);

        edit(&["kube-ovn", "istio-cni", "portmap"]);
        assert_eq!(install_own(folder, &BUILT_IN), (Outcome::Unchanged, "kube-ovn istio-cni portmap".into()));

        assert_eq!(install_own(folder, &["kube-ovn", "tuning"]).1, "kube-ovn tuning istio-cni");
        assert_eq!(install_own(folder, &["kube-ovn", "tuning"]).0, Outcome::Unchanged);
        assert_eq!(install_own(folder, &BUILT_IN).1, "kube-ovn portmap istio-cni");

        edit(&["macvlan", "kube-ovn", "portmap", "istio-cni"]);
        assert_eq!(install_own(folder, &BUILT_IN).1, "kube-ovn portmap istio-cni");

        edit(&["kube-ovn", "istio-cni"]);
        assert_eq!(install_own(folder, &BUILT_IN).1, "kube-ovn portmap istio-cni");

        edit(&["kube-ovn", "portmap"]);
        assert_eq!(install_own(folder, &BUILT_IN).1, "kube-ovn portmap");

        conflist::remove(folder, NAME).unwrap();
        assert_eq!(std::fs::read_dir(folder).unwrap().count(), 0);
    }

    #[test]
    fn another_network_in_the_file_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(NAME), configuration(&["bridge", "istio-cni"])).unwrap();

        assert_eq!(install_own(folder.path(), &BUILT_IN), (Outcome::Written, "kube-ovn portmap".into()));
    }
}
