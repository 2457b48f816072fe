//! Other CNI configurations that call Weir: that of Multus, and chains such as Cilium's.

use serde_json::Value;

use super::{Finding, Severity};
use crate::base::flags::Flags;

const WEIR: &str = "kube-ovn";

/// The types of the plugins that a file runs.
fn plugins(flags: &Flags, name: &str) -> Vec<String> {
    let content = std::fs::read(flags.cni_conf_dir.join(name)).unwrap_or_default();
    let file: Value = serde_json::from_slice(&content).unwrap_or_default();
    let all = file["plugins"].as_array().into_iter().flatten().chain([&file]);
    all.filter_map(|plugin| plugin["type"].as_str().map(str::to_owned)).collect()
}

/// Removes from the sorted `names` those that do not compete with Weir, and reports a chain that is hidden.
pub(super) fn review(names: &mut Vec<String>, flags: &Flags) -> Option<Finding> {
    let runs = |name: &str, plugin: &str| plugins(flags, name).iter().any(|it| it == plugin);
    // Multus delegates to the next file.
    names.retain(|name| !runs(name, "multus") && !runs(name, "multus-shim"));
    let first = names.first().filter(|first| runs(first, WEIR))?.clone();
    std::mem::take(names).iter().filter(|name| runs(name, WEIR) && **name != flags.cni_conf_name).find_map(
        |name| {
            let skipped = plugins(flags, name).into_iter().find(|plugin| !runs(&first, plugin))?;
            Some(Finding {
                check: "cni",
                severity: Severity::Warning,
                problem: format!("{first} hides {name}, so the plugin {skipped} does not run for new pods"),
                remedy: format!(
                    "set agent.cniConfName (--cni-conf-name) to a later name, then delete {first}"
                ),
            })
        },
    )
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use rstest::rstest;

    use super::super::{Facts, check, gather};
    use super::*;

    const MULTUS: (&str, &str) = ("00-multus.conf", r#"{"type": "multus-shim"}"#);
    const CHAIN: (&str, &str) =
        ("05-cilium.conflist", r#"{"plugins": [{"type": "kube-ovn"}, {"type": "cilium-cni"}]}"#);
    const OTHER: (&str, &str) = ("05-flannel.conflist", r#"{"plugins": [{"type": "flannel"}]}"#);

    #[rstest]
    #[case("01", &[MULTUS, OTHER], None)]
    #[case("10", &[MULTUS, OTHER], Some("05-flannel.conflist comes before"))]
    #[case("10", &[MULTUS, CHAIN], None)]
    #[case("01", &[MULTUS, CHAIN], Some("the plugin cilium-cni does not run"))]
    fn only_a_bypassed_plugin_is_reported(
        #[case] prefix: &str,
        #[case] files: &[(&str, &str)],
        #[case] expected: Option<&str>,
    ) {
        let folder = tempfile::tempdir().unwrap();
        let own = format!("{prefix}-kube-ovn.conflist");
        for (name, content) in files.iter().chain(&[(own.as_str(), r#"{"plugins": [{"type": "kube-ovn"}]}"#)])
        {
            std::fs::write(folder.path().join(name), content).unwrap();
        }
        let flags =
            Flags { cni_conf_dir: folder.path().into(), cni_conf_name: own, ..Flags::parse_from(["x"]) };
        let facts = Facts { configurations: gather::read_configurations(folder.path()), ..Facts::default() };
        let found = check(facts, &flags).into_iter().find(|finding| finding.check == "cni");
        assert_eq!(found.is_some(), expected.is_some(), "{found:?}");
        assert!(found.zip(expected).is_none_or(|(found, text)| found.problem.contains(text)));
    }
}
