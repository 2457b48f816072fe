//! Installs the CRDs of policy.networking.k8s.io from the Go modules that the conformance suites pin.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::api;
use crate::cache::Key;
use crate::run::{capture, command};
use crate::state::Lab;

/// Each CRD, after the module in `tests/lab/go` whose version of network-policy-api has it.
const CRDS: [(&str, &str); 3] = [
    ("anp", "adminnetworkpolicies"),
    ("anp", "baselineadminnetworkpolicies"),
    ("cnp", "clusternetworkpolicies"),
];

/// Installs AdminNetworkPolicy, BaselineAdminNetworkPolicy and ClusterNetworkPolicy from the experimental
/// channel, and waits until they are served. Compiles nothing.
pub fn install(lab: &Lab) -> Result<()> {
    for (module, plural) in CRDS {
        api::apply(lab, &fs::read_to_string(file(lab, module, plural)?)?)?;
    }
    let names = CRDS.map(|(_, plural)| format!("crd/{plural}.policy.networking.k8s.io"));
    let wait = ["wait", "--for=condition=Established"];
    api::kubectl(lab, wait.into_iter().chain(names.iter().map(String::as_str))).map(drop)
}

fn file(lab: &Lab, module: &str, plural: &str) -> Result<PathBuf> {
    let module = crate::source_folder().join("go").join(module);
    let key = Key::default().file("module", &module.join("go.mod"))?.text("crd", plural).finish();
    lab.cache.get("policy-crds", &key, |draft| {
        let mut go = command("go", ["mod", "download", "-json", "sigs.k8s.io/network-policy-api"]);
        let answer = serde_json::from_str(&capture(go.current_dir(&module).env("GOTOOLCHAIN", "local"))?)?;
        let file = format!("config/crd/experimental/policy.networking.k8s.io_{plural}.yaml");
        let file = Path::new(api::text(&answer, "/Dir")).join(file);
        fs::copy(&file, draft).map(drop).with_context(|| format!("cannot copy {}", file.display()))
    })
}
