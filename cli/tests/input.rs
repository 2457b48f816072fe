//! Tests that every command reads a user's YAML as kubectl and Helm do.

// The lint does not recognize test helpers as test code.
#![allow(clippy::unwrap_used)]

use std::process::{Command, Stdio};

use rstest::rstest;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

const KUBECTL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fake-kubectl.sh");
const KUBE_OVN: &str = include_str!("../../tests/e2e/lifecycle/migrate/kube-ovn.yaml");

fn file(content: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

/// Appends a file with this content to the arguments. Returns standard output, or standard error on failure.
fn weir(arguments: &[&str], content: impl AsRef<[u8]>) -> Result<String, String> {
    let file = file(content);
    let mut weir = Command::new(env!("CARGO_BIN_EXE_weir"));
    weir.args(arguments).arg(file.path()).env("KUBECTL", KUBECTL).env_remove("KUBE_OVN_NS");

    let output = weir.stdin(Stdio::null()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

/// As PowerShell's `>` saves it.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn kube_ovn() -> String {
    let items =
        KUBE_OVN.replace("@MEMBERS@", "192.0.2.1").replace("@REPLICAS@", "1").replace("@SSL@", "true");
    format!("kind: List\nitems:\n{items}")
}

fn manifests(values: impl AsRef<[u8]>) -> String {
    weir(&["manifests", "--ovn-db-ips=192.0.2.1", "--part=kube-ovn", "--values"], values).unwrap()
}

#[rstest]
#[case::mark("\u{feff}logLevel: debug\nflows: {enabled: true}\n".into())]
#[case::utf16(utf16("logLevel: debug\nflows: {enabled: true}\n"))]
#[case::boolean("logLevel: debug\nflows: {enabled: yes}\n".into())]
#[case::documents("logLevel: debug\n---\nflows: {enabled: true}\n---\n".into())]
#[case::merge("logLevel: debug\nflows: {<<: {enabled: true}}\n".into())]
fn manifests_reads_values_as_helm_does(#[case] values: Vec<u8>) {
    let rendered = manifests(values);
    assert!(rendered.contains(r#"value: "debug""#) && rendered.contains("WEIR_FLOWS"));
}

#[test]
fn a_value_that_must_be_a_string_needs_no_quotes() {
    let rendered = manifests("logLevel: off\nimage: {tag: 0123}\nagent: {extraEnv: [{name: A, value: yes}]}");

    for expected in [r#"value: "off""#, "/weir:0123", r#"{"name":"A","value":"yes"}"#] {
        assert!(rendered.contains(expected), "{expected}");
    }
}

#[test]
fn migrate_reads_both_files_and_writes_values_for_helm() {
    let installed = file(utf16(&kube_ovn()));
    let arguments = ["migrate", "--from-manifests", installed.path().to_str().unwrap(), "--values"];

    let values = weir(&arguments, "\u{feff}logLevel: 'off'\nflows: {enabled: on}\n---\n").unwrap();
    for expected in ["logLevel: \"off\"\n", "flows:\n  enabled: true\n", "  - --enable-np=true\n"] {
        assert!(values.contains(expected), "{values}");
    }
}

#[test]
fn plan_sends_what_kubectl_would() {
    let manifest = "kind: Subnet\nmetadata: {name: a}\nspec:\n  <<: {private: yes}\n  mtu: 1_400\n---\n";

    // The fake kubectl rejects an object by printing it.
    let error = weir(&["plan", "-f"], utf16(manifest)).unwrap_err();
    let (_, sent) = error.split_once("kubectl apply failed: ").expect(&error);
    assert_eq!(serde_json::from_str::<Value>(sent).unwrap()["spec"], json!({"private": true, "mtu": 1400}));
}

#[rstest]
fn oversized_files_are_refused(
    #[values(&["manifests", "--values"], &["migrate", "--from-manifests"], &["plan", "-f"])]
    command: &[&str],
) {
    let long = weir(command, "- 192.0.2.1\n".repeat(1_500_000)).unwrap_err();
    assert!(long.contains("larger than 16 MiB"), "{long}");

    let deep = weir(command, "[".repeat(100_000) + &"]".repeat(100_000)).unwrap_err();
    assert!(deep.contains("more than 100 levels deep"), "{deep}");
}
