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
pub(crate) fn helm(arguments: &[&str], values: &Value) -> Result<String, String> {
    helm_on("1.34.4", arguments, values)
}

fn helm_on(kubernetes: &str, arguments: &[&str], values: &Value) -> Result<String, String> {
    let program = std::env::var_os("WEIR_HELM").expect("set WEIR_HELM to the output of `lab helm-path`");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, values.to_string()).unwrap();
    let mut helm = Command::new(program);
    helm.args(arguments).arg(folder()).arg("--namespace=net");
    // An install takes the version from its cluster, or else Helm's own.
    if arguments[0] != "install" {
        helm.args(["--kube-version", kubernetes]);
    }
    helm.arg("--values");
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
#[case::address_in_brackets(json!({"apiServer": {"host": "[fd00::9]"}, "image": {"repository": "[fd00::9]:5000/weir"}}))]
#[case::port_in_the_host(json!({"apiServer": {"host": "api.example:6443", "port": 443}}))]
#[case::digest_as_the_tag(json!({"image": {"repository": "localhost:5000/a/weir@sha256", "tag": "00ab"}}))]
#[case::stt_with_another_image(json!({"image": {"tag": "v0.5.0-stable"}, "networking": {"tunnelType": "stt"}}))]
#[case::overridden_by_a_flag(json!({
    "networking": {"serviceCIDR": "10.16.0.0/16"}, "controller": {"extraArgs": ["--default-cidr=10.17.0.0/16"]},
}))]
#[case::lists_in_entries(json!({
    "networking": {
        "family": "dual", "podGateway": "fd00:10:16::9, 10.16.0.9", "excludeIPs": ["10.16.0.9..10.16.0.10,fd00::f..fd00::10,"],
    },
    "agent": {"clusterDNS": ["10.96.0.10, fd00::a"]},
}))]
#[case::stored_by_an_earlier_release(json!({"controller": {
    "adminPolicies": false,
    "extraArgs": ["--enable-anp=false", "--cert-manager-ipsec-cert=false", "--skip-conntrack-dst-cidrs=", "--v=1"],
}}))]
#[case::ipsec(json!({"ipsec": {"enabled": true, "forceUDP": true}}))]
#[case::volume(json!({"ovn": {"members": ["192.0.2.1", "192.0.2.2"], "volume": {"claimName": "a"}}, "monitoring": {"enabled": true}}))]
#[case::external(json!({"ovn": {"members": [], "external": {"hosts": ["db.example", "fd00::1"], "sbPort": 30642}}}))]
#[case::interconnection(json!({"interconnection": {"server": {"enabled": true, "tls": false}}}))]
#[case::dpdk(json!({"dpdk": {"enabled": true, "config": ["a=1", "b=\"2 3\""]}, "hostPaths": {"ovsRun": "/run/ovs"}}))]
#[case::relays(json!({"ovn": {"relays": 4}}))]
#[case::global_services(json!({"interconnection": {"globalServices": {"enabled": true}}}))]
#[case::speaker(json!({"speaker": {"enabled": true, "args": ["--cluster-as=1"], "passwordSecret": "bgp", "peerSecrets": ["a", "b"]}}))]
#[case::settings(json!({
    "logFormat": "json", "agent": {"clusterDNS": ["169.254.20.10"]}, "webhook": {"enabled": true, "ordering": "strict"},
}))]
#[case::monitoring(json!({"monitoring": {"enabled": true, "pingerArgs": ["--interval=9"]}}))]
#[case::isolation(json!({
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
#[case(json!({"ovn": {"members": ["192.0.2.300"]}}), r#"ovn.members: "192.0.2.300" is not an IP address"#)]
#[case(json!({"ovn": {"members": ["fd00::1", "fd00::2", "FD00:0::1"]}}), "has FD00:0::1 twice")]
#[case(json!({"ovn": {"members": [], "external": {"hosts": ["192.0.2.300"]}}}), "ovn.external.hosts: ")]
#[case(json!({"ovn": {"volume": {"claimName": "My_Claim"}}}), "ovn.volume.claimName: ")]
#[case(json!({"networking": {"podCIDR": "10.96.0.0/16"}}), "10.96.0.0/16 overlaps networking.serviceCIDR")]
#[case(json!({"networking": {"joinCIDR": "10.16.8.0/24"}}), "10.16.0.0/16 overlaps networking.joinCIDR")]
#[case(json!({"networking": {"family": "dual", "serviceCIDR": "FD00:100::/32"}}), "overlaps networking.serviceCIDR")]
#[case(json!({"controller": {"extraArgs": ["--default-cidr", "100.64.0.0/10"]}}), "overlaps networking.joinCIDR")]
#[case(json!({"networking": {"podCIDR": "10.300.0.0/16"}}), r#""10.300.0.0/16" is not a CIDR"#)]
#[case(json!({"networking": {"serviceCIDR": "10.96.0.0/33"}}), r#""10.96.0.0/33" is not a CIDR"#)]
#[case(json!({"networking": {"podCIDR": "10.1.0.0/16,10.2.0.0/16"}}), "has two IPv4 CIDRs")]
#[case(json!({"networking": {"joinCIDR": "127.1.0.0/16"}}), "reserved addresses 127.0.0.0/8")]
#[case(json!({"networking": {"podGateway": "10.16.0.300"}}), r#""10.16.0.300" is not an IP address"#)]
#[case(json!({"networking": {"podGateway": "10.17.0.1"}}), "10.17.0.1 is not in networking.podCIDR")]
#[case(json!({"networking": {"family": "dual", "podGateway": "10.16.0.1"}}), "one address for each family")]
#[case(json!({"networking": {"family": "dual", "podGateway": "10.16.0.1,10.16.0.2"}}), "one address for each family")]
#[case(json!({"networking": {"excludeIPs": ["10.16.0.10..10.16.0.9"]}}), "nor an ascending range")]
#[case(json!({"networking": {"excludeIPs": ["10.16.0.1..fd00::1"]}}), "nor an ascending range")]
#[case(json!({"networking": {"excludeIPs": ["10.16.0.1-9"]}}), "nor an ascending range")]
#[case(json!({"networking": {"excludeIPs": ["10.16.0.0/24"]}}), "nor an ascending range")]
#[case(json!({"networking": {"excludeIPs": vec!["10.16.100.100"; 10_000]}}), "longer than a flag can be")]
#[case(json!({"networking": {"family": "dual", "mtu": 1279}}), "at least 1280")]
#[case(json!({"networking": {"family": "ipv5"}}), "/networking/family")]
#[case(json!({"networking": {"tunnelType": "STT"}}), "the default image's OVN lacks")]
#[case(json!({"networking": {"tunnelType": "stt", "datapath": "netdev"}}), "the userspace datapath lacks")]
#[case(json!({"networking": {"tunnelInterface": "eth1,bond[0"}}), r#""bond[0" is neither a name"#)]
#[case(json!({"networking": {"tunnelBridge": "br-int"}}), "networking.tunnelBridge is br-int")]
#[case(json!({"networking": {"datapath": "netdev", "tunnelBridge": "bridge-for-tunnels"}}), "up to 15 characters")]
#[case(
    json!({"networking": {"mode": "underlay", "podCIDR": "10.1.0.0/24", "underlay": {"interface": "a", "vlanName": "V_1"}}}),
    "networking.underlay.vlanName: "
)]
#[case(json!({"apiServer": {"host": "192.0.2.9:6443"}}), "put the port in apiServer.port")]
#[case(json!({"apiServer": {"host": "https://api.example", "port": 443}}), "leave out https://")]
#[case(json!({"apiServer": {"host": "192.0.2.300"}}), "apiServer.host: ")]
#[case(json!({"image": {"repository": "example.com/weir:v1"}}), "image.repository already has a tag")]
#[case(json!({"image": {"repository": "example.com/weir@sha256:00"}}), "image.repository already has a tag")]
#[case(json!({"image": {"repository": "https://example.com/weir"}}), "is not an image name")]
#[case(json!({"image": {"tag": "v1@sha256:00"}, "dpdk": {"enabled": true}}), "set dpdk.image")]
#[case(json!({"agent": {"clusterDNS": ["10.96.0.10:53"]}}), "agent.clusterDNS: ")]
#[case(json!({"tls": {"secretName": "net/tls"}}), "tls.secretName: ")]
#[case(json!({"agent": {"extraArgs": ["--cert-manager-ipsec-cert"]}}), "--cert-manager-ipsec-cert, which has no effect")]
#[case(json!({"controller": {"extraArgs": ["--skip-conntrack-dst-cidrs", "10.0.0.0/8"]}}), "which OVN ignores")]
#[case(json!({"controller": {"extraArgs": ["--enable-port-security=False"]}}), "has --enable-port-security=false")]
#[case(json!({"controller": {"extraArgs": ["--vpc-namespaces=warn"]}}), "has --vpc-namespaces=warn")]
#[case(json!({"webhook": {"enabled": true, "port": 10660}}), "webhook.port is 10660")]
#[ignore = "needs Helm"]
fn both_reject_mistakes(#[case] overrides: Value, #[case] message: &str) {
    let values = with_member(&overrides);
    let built_in = objects(&values, "net").unwrap_err().to_string();
    for error in [built_in, helm(&["template"], &values).unwrap_err()] {
        assert!(error.contains(message), "{error}");
    }
}

#[rstest]
#[case::letter_case(
    json!({
        "logFormat": "JSON", "controller": {"vpcNamespaces": "Warn"},
        "networking": {"family": "IPv6", "tunnelType": "VXLAN", "datapath": "Netdev", "mode": "Overlay"},
        "webhook": {"enabled": true, "route": "Service", "ordering": "STRICT"},
    }),
    json!({
        "logFormat": "json", "controller": {"vpcNamespaces": "warn"},
        "networking": {"family": "ipv6", "tunnelType": "vxlan", "datapath": "netdev", "mode": "overlay"},
        "webhook": {"enabled": true, "route": "service", "ordering": "strict"},
    }),
)]
#[case::ranges(
    json!({"networking": {"excludeIPs": ["10.16.0.2-10.16.0.9", "10.16.1.2 - 10.16.1.9", "fd00::1 .. fd00::2"]}}),
    json!({"networking": {"excludeIPs": ["10.16.0.2..10.16.0.9", "10.16.1.2..10.16.1.9", "fd00::1..fd00::2"]}}),
)]
#[ignore = "needs Helm"]
fn both_read_other_spellings(#[case] spelled: Value, #[case] plain: Value) {
    assert_same_objects(&with_member(&spelled), &with_member(&plain));
}

#[rstest]
#[case(json!({
    "image": {"repository": "example.com/weir", "tag": "v1"}, "apiServer": {"host": "192.0.2.9"}, "logFormat": "json",
    "ovn": {"members": ["192.0.2.1", "192.0.2.2"], "clientNamespaces": ["a", "b"], "volume": {"claimName": "a"}},
    "tls": {"secretName": "own"}, "agent": {"clusterDNS": ["10.96.0.10"]}, "dpdk": {"enabled": true, "image": "a:b"},
    "flows": {"enabled": true, "collectors": ["192.0.2.8:4739"]},
    "networking": {
        "family": "ipv4", "podCIDR": "10.1.0.0/16", "podGateway": "10.1.0.9", "excludeIPs": ["10.1.0.1", "10.1.0.2"],
        "joinCIDR": "10.2.0.0/16", "serviceCIDR": "", "tunnelType": "vxlan", "tunnelInterface": "eth1", "tunnelBridge": "br-a",
        "mode": "underlay", "underlay": {"interface": "eth2", "providerName": "a", "vlanName": "b"},
    },
}))]
#[case(json!({"ovn": {"members": [], "external": {"hosts": ["db.example", "fd00::1"]}}}))]
#[ignore = "needs Helm"]
fn both_ignore_blanks_around_values(#[case] plain: Value) {
    assert_same_objects(&padded(&plain), &plain);
}

fn padded(value: &Value) -> Value {
    match value {
        Value::String(text) => format!(" {text} ").into(),
        Value::Array(items) => items.iter().map(padded).collect(),
        Value::Object(map) => map.iter().map(|(key, value)| (key.clone(), padded(value))).collect(),
        other => other.clone(),
    }
}

fn assert_same_objects(spelled: &Value, plain: &Value) {
    let built_in = |values| by_name(objects(values, "net").unwrap());
    let from_helm = |values| by_name(parse(&helm(&["template", "--no-hooks"], values).unwrap()).unwrap());

    for (actual, expected) in [(built_in(spelled), built_in(plain)), (from_helm(spelled), from_helm(plain))] {
        assert!(actual.keys().eq(expected.keys()));
        for (name, object) in &actual {
            assert_eq!(object, &expected[name], "{name}");
        }
    }
}

#[rstest]
#[case("1.29.9", json!({}), 0)]
#[case("1.30.0-eks-1", json!({}), 8)]
// Stored values have no effect.
#[case("1.34.4", json!({"admissionPolicy": {"enabled": false}}), 8)]
#[case("1.29.9", json!({"admissionPolicy": {"enabled": true}}), 0)]
#[case("1.34.4", json!({"admissionPolicy": null}), 8)]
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

#[test]
#[ignore = "needs Helm"]
fn two_renderings_are_equal_and_hold_no_key() {
    let values = with_member(&json!({"ipsec": {"enabled": true}, "flows": {"enabled": true}}));
    let first = helm(&["template"], &values).unwrap();
    assert_eq!(first, helm(&["template"], &values).unwrap());

    let objects = parse(&first).unwrap();
    assert!(
        objects.iter().filter(|object| object["kind"] == "Secret").all(|secret| secret["data"].is_null())
    );
}

#[test]
fn versions_are_the_workspace_version() {
    let text = std::fs::read_to_string(folder().join("Chart.yaml")).unwrap();
    let metadata: Value = serde_saphyr::from_str(&text).unwrap();
    let tag = concat!("v", env!("CARGO_PKG_VERSION"));
    assert_eq!(metadata["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(metadata["appVersion"], tag);
    assert_eq!(chart::defaults().unwrap()["image"]["tag"], tag);
}
