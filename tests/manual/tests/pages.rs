//! Checks that the manual covers what the product has.
#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::process::Command;

use controller_core::model::reasons::{KUBE_OVN_REASONS, OWN_REASONS};

fn read(file: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(file)).unwrap()
}

#[test]
fn generated_pages_are_current() {
    let output = Command::new(env!("CARGO_BIN_EXE_manual-gen")).arg("--check").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn every_alert_has_a_section() {
    let (rules, page) = (read("deploy/chart/monitoring/alerts.yaml"), read("docs/operations/alerts.md"));
    let alerts: Vec<_> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let sections: Vec<_> = page.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    assert!(!alerts.is_empty());
    assert_eq!(sections, alerts);
}

#[test]
fn every_event_reason_of_the_controller_is_listed() {
    let page = read("docs/operations/diagnostics.md");
    let reasons = KUBE_OVN_REASONS.iter().chain(OWN_REASONS);
    let missing: Vec<_> = reasons.filter(|reason| !page.contains(&format!("`{reason}`"))).collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn getting_started_names_the_rust_version() {
    let manifest = read("Cargo.toml");
    let version = manifest.lines().find_map(|line| line.strip_prefix("rust-version = ")).unwrap();
    assert!(read("docs/start/getting-started.md").contains(&format!("Rust {}", version.trim_matches('"'))));
}

#[test]
fn an_ovn_folder_needs_every_package_that_it_replaces() {
    let dockerfile = read("deploy/ovn.Dockerfile");
    let purged = dockerfile.lines().find_map(|line| line.trim().strip_prefix("dpkg --purge ")).unwrap();
    let packages = Vec::from_iter(purged.split(';').next().unwrap().split(' '));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("ovn-folder");
    let file = |package: &str| folder.join(format!("{package}_1_all.deb"));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/ovn.sh");
    let is_accepted = || Command::new(script).arg(&folder).output().unwrap().status.success();
    std::fs::create_dir_all(&folder).unwrap();
    for missing in &packages {
        assert!(read("docs/start/install.md").contains(&format!("`{missing}`")), "{missing}");
        packages.iter().for_each(|package| std::fs::write(file(package), "").unwrap());
        assert!(is_accepted());
        std::fs::remove_file(file(missing)).unwrap();
        assert!(!is_accepted(), "{missing}");
    }
}
