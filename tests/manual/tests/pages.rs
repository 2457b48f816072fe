//! Checks that the manual covers what the product has.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use controller_core::model::reasons::{KUBE_OVN_REASONS, OWN_REASONS};
use serde_json::Value;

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
fn every_metric_of_weirs_own_is_listed() {
    let mut files = vec!["daemon/src/records/server.rs".to_owned(), "runtime/src/serve/expiry.rs".to_owned()];
    for folder in ["controller/src/telemetry/metrics", "daemon/src/telemetry/metrics"] {
        let entries = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(folder).read_dir().unwrap();
        files.extend(
            entries.map(|entry| format!("{folder}/{}", entry.unwrap().file_name().to_string_lossy())),
        );
    }

    let source: String = files.iter().map(|file| read(file)).collect();
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut names: Vec<&str> =
        source.split('"').filter(|text| text.starts_with("weir_") && text.chars().all(is_word)).collect();
    assert!(names.contains(&"weir_ready"), "{names:?}");

    // The encoder appends `_total` to counters.
    let page = read("docs/reference/metrics.md");
    let listed: BTreeSet<&str> = page.split(|c: char| !is_word(c)).collect();
    names.retain(|name| !listed.contains(name) && !listed.contains(format!("{name}_total").as_str()));
    assert!(names.is_empty(), "docs/reference/metrics.md lacks {names:?}");
}

/// The numbers in the first column of the table of ports, with those within `A to B`.
fn documented_ports() -> Vec<u64> {
    let page = read("docs/start/requirements.md");
    let cells = page.split_once("## Ports").unwrap().1.lines().filter_map(|line| line.split('|').nth(1));
    let mut ports = Vec::new();
    for cell in cells {
        let numbers = Vec::from_iter(cell.split([' ', ',']).filter_map(|word| word.parse::<u64>().ok()));
        match numbers[..] {
            [first, last] if cell.contains(" to ") => ports.extend(first..=last),
            _ => ports.extend(numbers),
        }
    }
    ports
}

/// Adds the numbers of all fields named like `port`, `containerPort` or `targetPort`.
fn collect_ports(value: &Value, ports: &mut BTreeSet<u64>) {
    for (key, field) in value.as_object().into_iter().flatten() {
        ports.extend(field.as_u64().filter(|_| key.to_lowercase().ends_with("port")));
        collect_ports(field, ports);
    }
    value.as_array().into_iter().flatten().for_each(|item| collect_ports(item, ports));
}

#[test]
fn every_port_that_the_chart_opens_on_a_node_is_listed() {
    let weir = Path::new(env!("CARGO_BIN_EXE_manual-gen")).with_file_name("weir");
    let values = concat!(env!("CARGO_MANIFEST_DIR"), "/features.yaml");
    let output = Command::new(weir).args(["manifests", "--values", values]).output().unwrap();
    let mut ports = BTreeSet::new();
    for document in String::from_utf8(output.stdout).unwrap().split("\n---\n") {
        let object: Value = serde_saphyr::from_str(document).unwrap();
        let pod = &object["spec"]["template"]["spec"];
        if pod["hostNetwork"] == true {
            collect_ports(pod, &mut ports);
        }
        // The pinger is the only pod outside the host's network.
        if object["kind"] == "Service" && object["metadata"]["name"] != "kube-ovn-pinger" {
            for port in object["spec"]["ports"].as_array().unwrap() {
                ports.extend(port["targetPort"].as_u64().or(port["port"].as_u64()));
            }
        }
    }
    assert!(ports.is_superset(&[6641, 10660, 10663, 10665, 10667].into()), "{ports:?}");
    let documented = documented_ports();
    ports.retain(|port| !documented.contains(port));
    assert!(ports.is_empty(), "docs/start/requirements.md lacks {ports:?}");
}

#[test]
fn getting_started_names_the_rust_version() {
    let manifest = read("Cargo.toml");
    let version = manifest.lines().find_map(|line| line.strip_prefix("rust-version = ")).unwrap();
    assert!(read("docs/start/getting-started.md").contains(&format!("Rust {}", version.trim_matches('"'))));
}

#[test]
fn an_ovn_folder_needs_every_package_that_it_replaces() {
    let dockerfile = read("deploy/Dockerfile");
    let purged = dockerfile.split_once("dpkg --purge ").unwrap().1;
    let packages = Vec::from_iter(purged.split(';').next().unwrap().split(' '));
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("ovn-folder");
    let file = |package: &str| folder.join(format!("{package}_1_all.deb"));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/tools/ovn.sh");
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
