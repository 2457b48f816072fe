//! Compares the compiled-in renderer with Helm. `make unit` sets `WEIR_HELM` to the Helm executable.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use rstest::rstest;
use serde_json::{Value, json};

use super::{chart, objects, parse};

fn folder() -> &'static Path {
    Path::new("../deploy/chart")
}

/// Runs Helm on the chart. Returns its standard output, or its standard error if it fails.
fn helm(arguments: &[&str], values: &Value) -> Result<String, String> {
    helm_on("1.34.4", arguments, values)
}

fn helm_on(kubernetes: &str, arguments: &[&str], values: &Value) -> Result<String, String> {
    let program = std::env::var_os("WEIR_HELM").expect("set WEIR_HELM to the output of `lab helm-path`");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values.to_string()).unwrap();
    let mut helm = Command::new(program);
    helm.args(arguments).arg(folder()).args(["--namespace=net", "--kube-version", kubernetes, "--values"]);
    let output = helm.arg(file.path()).env("KUBECONFIG", "/dev/null").output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

fn with_member(overrides: &Value) -> Value {
    let mut values = overrides.clone();
    if values["ovn"]["members"].is_null() {
        values["ovn"]["members"] = json!(["192.0.2.1"]);
    }
    values
}

fn by_name(objects: Vec<Value>) -> BTreeMap<String, Value> {
    objects
        .into_iter()
        .map(|object| (format!("{} {}", object["kind"], object["metadata"]["name"]), object))
        .collect()
}

#[rstest]
#[case::defaults(json!({}))]
#[case::one_node_with_two_addresses(json!({
    "ovn": {"members": ["192.0.2.1", "2001:db8::1"]}, "networking": {"family": "dual"}, "tls": {"enabled": false},
}))]
#[case::five_members(json!({
    "ovn": {"members": ["fd00::1", "fd00::2", "fd00::3", "fd00::4", "fd00::5"], "electionTimer": 600_000},
    "networking": {"family": "ipv6", "mtu": 9000, "tunnelType": "vxlan", "tunnelInterface": r"^eth\d+$,bond0"},
    "apiServer": {"host": "fd00::9", "port": 443},
    "tls": {"generate": false, "secretName": "own", "keys": {"ca": "ca.crt", "cert": "tls.crt", "key": "tls.key"}},
}))]
#[case::underlay(json!({"networking": {
    "mode": "underlay", "underlay": {"interface": "eth2", "vlanID": 100}, "podCIDR": "198.51.100.0/24",
    "podGateway": "198.51.100.254", "excludeIPs": ["198.51.100.1..198.51.100.9", "198.51.100.20"],
}}))]
#[case::workloads(json!({
    "image": {"repository": "example.com/weir@sha256:00", "tag": "", "pullPolicy": "Always", "pullSecrets": ["a", "no"]},
    "hostPaths": {"ovsRun": "/run/my ovs", "netns": "/run/containerd/netns", "modules": "", "dbus": ""},
    "central": {"resources": {"limits": {"cpu": 1.5, "memory": "1Gi"}}, "tolerations": []},
    "ovs": {"resources": null, "extraEnv": [{"name": "HW_OFFLOAD", "value": "true"}]},
    "controller": {"replicas": 0, "extraArgs": ["--a=\"b\": <c> #d\n{{ e }}"]},
    "agent": {"tolerations": [{"key": "on", "tolerationSeconds": 3_000_000}], "extraArgs": ["--v=5"]},
}))]
#[case::ipsec(json!({"ipsec": {"enabled": true, "forceUDP": true}}))]
#[case::node_certificates(json!({"tls": {"nodeCertificates": true}}))]
#[case::volume(json!({"ovn": {"members": ["192.0.2.1", "192.0.2.2"], "volume": {"claimName": "a"}}, "monitoring": {"enabled": true}}))]
#[case::external(json!({"ovn": {"members": [], "external": {"hosts": ["db.example", "fd00::1"], "sbPort": 30642}}}))]
#[case::interconnection(json!({"interconnection": {"server": {"enabled": true, "tls": false}}}))]
#[case::dpdk(json!({"dpdk": {"enabled": true, "config": ["a=1", "b=\"2 3\""]}, "hostPaths": {"ovsRun": "/run/ovs"}}))]
#[case::relays(json!({"ovn": {"relays": 4}}))]
#[case::speaker(json!({"speaker": {"enabled": true, "args": ["--cluster-as=1"], "passwordSecret": "bgp", "peerSecrets": ["a", "b"]}}))]
#[case::settings(json!({
    "logFormat": "json", "agent": {"clusterDNS": ["169.254.20.10"]}, "webhook": {"enabled": true, "ordering": "strict"},
}))]
#[case::monitoring(json!({"monitoring": {"enabled": true, "pingerArgs": ["--interval=9"]}}))]
#[case::isolation(json!({
    "admissionPolicy": {"enabled": false},
    "controller": {"vpcNamespaces": "warn", "flowBudget": 0, "namespaceFlowBudget": 20_000_000},
}))]
#[ignore = "needs Helm"]
fn both_render_the_same_objects(#[case] overrides: Value) {
    let values = with_member(&overrides);
    let mut from_helm = by_name(parse(&helm(&["template", "--no-hooks"], &values).unwrap()).unwrap());
    for object in from_helm.values_mut().filter(|object| object["kind"] == "CustomResourceDefinition") {
        let annotations = object["metadata"].as_object_mut().unwrap().remove("annotations");
        assert_eq!(annotations, Some(json!({"helm.sh/resource-policy": "keep"})));
    }
    let built_in = by_name(objects(&values, "net").unwrap());
    assert_eq!(built_in.keys().collect::<Vec<_>>(), from_helm.keys().collect::<Vec<_>>());
    for (name, object) in &built_in {
        assert_eq!(object, &from_helm[name], "{name}");
    }
}

#[rstest]
#[case(json!({"ovn": {"members": []}}), "ovn.members is empty")]
#[case(json!({"ovn": {"members": ["192.0.2.1", "192.0.2.2"]}}), "1, 3 or 5 members")]
#[case(json!({"ovn": {"members": ["192.0.2.1", "192.0.2.2", "fd00::1"]}}), "mixes IPv4 and IPv6")]
#[case(json!({"ovn": {"members": ["192.0.2.1", "192.0.2.2", "192.0.2.1"]}}), "/ovn/members")]
#[case(json!({"ovn": {"members": ["node-1"]}}), "/ovn/members/0")]
#[case(json!({"ovn": {"members": ["192.0.2.1"], "relays": 9}}), "/ovn/relays")]
#[case(json!({"ovn": {"members": ["192.0.2.1"], "external": {"hosts": ["db"]}}}), "leave ovn.members")]
#[case(json!({"ovn": {"members": [], "external": {"hosts": ["db:6641"]}}}), "/ovn/external/hosts/0")]
#[case(json!({"networking": {"podCidr": "10.0.0.0/16"}}), "podCidr")]
#[case(json!({"networking": {"family": "dual", "podCIDR": "10.0.0.0/16"}}), "networking.family is dual")]
#[case(json!({"networking": {"podCIDR": "fd00::/112"}}), "same families")]
#[case(json!({"networking": {"mtu": 100}}), "at least 576")]
#[case(json!({"networking": {"mode": "underlay"}}), "underlay.interface is empty")]
#[case(json!({"networking": {"mode": "underlay", "underlay": {"interface": "eth2"}}}), "podCIDR is empty")]
#[case(json!({"networking": {"underlay": {"vlanID": 7}}}), "networking.mode is overlay")]
#[case(json!({"hostPaths": {"ovnData": "ovn"}}), "/hostPaths/ovnData")]
#[case(json!({"tls": {"secretName": null}}), "secretName")]
#[case(json!({"controller": {"vpcNamespaces": "off"}}), "/controller/vpcNamespaces")]
#[case(json!({"controller": {"flowBudget": -1}}), "/controller/flowBudget")]
#[case(json!({"tls": {"enabled": false, "nodeCertificates": true}}), "needs tls.enabled")]
#[ignore = "needs Helm"]
fn both_reject_mistakes(#[case] overrides: Value, #[case] message: &str) {
    let values = with_member(&overrides);
    let built_in = objects(&values, "net").unwrap_err().to_string();
    for error in [built_in, helm(&["template"], &values).unwrap_err()] {
        assert!(error.contains(message), "{error}");
    }
}

#[rstest]
#[case("1.29.9", json!({}), 0)]
#[case("1.30.0-eks-1", json!({}), 4)]
#[case("1.34.4", json!({"admissionPolicy": {"enabled": false}}), 0)]
#[case("1.29.9", json!({"admissionPolicy": {"enabled": true}}), 4)]
// What --reuse-values keeps of a release without the policy.
#[case("1.34.4", json!({"admissionPolicy": null}), 4)]
#[ignore = "needs Helm"]
fn the_admission_policy_follows_the_cluster(
    #[case] version: &str,
    #[case] overrides: Value,
    #[case] objects: usize,
) {
    let text = helm_on(version, &["template"], &with_member(&overrides)).unwrap();
    assert_eq!(text.matches("kind: ValidatingAdmissionPolicy").count(), objects);
}

#[test]
#[ignore = "needs Helm"]
fn the_chart_passes_lint() {
    helm(&["lint", "--strict"], &with_member(&json!({}))).unwrap();
}

#[rstest]
#[case(json!({}), true)]
#[case(json!({"tls": {"generate": false}}), false)]
#[case(json!({"tls": {"enabled": false}}), false)]
#[ignore = "needs Helm"]
fn the_secret_is_generated_if_wanted(#[case] overrides: Value, #[case] wanted: bool) {
    let objects = parse(&helm(&["template"], &with_member(&overrides)).unwrap()).unwrap();
    let secret = objects.iter().find(|object| object["kind"] == "Secret");
    let keys = secret
        .map(|secret| secret["data"].as_object().unwrap().keys().cloned().collect::<Vec<_>>().join(" "));
    assert_eq!(keys.as_deref(), wanted.then_some("cacert cert key"));
}

#[test]
fn versions_are_the_workspace_version() {
    let text = std::fs::read_to_string(folder().join("Chart.yaml")).unwrap();
    let metadata: Value = serde_yaml_ng::from_str(&text).unwrap();
    let tag = concat!("v", env!("CARGO_PKG_VERSION"));
    assert_eq!(metadata["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(metadata["appVersion"], tag);
    assert_eq!(chart::defaults().unwrap()["image"]["tag"], tag);
}
