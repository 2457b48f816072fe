use std::time::Duration;

use k8s_openapi::api::core::v1::{Node, Pod};
use rstest::rstest;
use serde_json::{Value, json};

use super::found::{Distribution, Found, cidrs, named_range};
use super::overrides::{image_values, parse_settings};
use super::survey::{self, Survey};
use super::{Findings, check_values, conflicts, document, values};
use crate::cluster::MetaExt;

const HEALTHY: &str = "feature openvswitch\nfeature geneve\nfeature tun\nfeature ipset\nfeature xt_set\n\
    cniBin /opt/cni/bin\ncniConf /etc/cni/net.d\nkubelet /var/lib/kubelet\n\
    nameserver 10.96.0.10\ndomain cluster.local\nnetwork 192.0.2.11/24\n";

/// `count` nodes, of which the first `servers` run the control plane.
pub(crate) fn cluster(count: usize, servers: usize, changes: &Value) -> Found {
    let node = |number: usize| {
        let mut node = json!({
            "metadata": {"name": format!("n{number}"), "labels": {}},
            "status": {
                "addresses": [{"type": "InternalIP", "address": format!("192.0.2.1{number}")}],
                "conditions": [{"type": "Ready", "status": "False"}],
            },
        });
        if number <= servers {
            node["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = "".into();
        }
        json_patch::merge(&mut node, changes);
        serde_json::from_value::<Node>(node).unwrap()
    };

    let nodes: Vec<_> = (1..=count).map(node).collect();
    Found {
        distribution: Distribution::of(&nodes),
        surveys: nodes.iter().map(|node| (node.metadata.name().into(), Survey(HEALTHY.into()))).collect(),
        nodes,
        service_cidrs: cidrs("10.96.0.0/12"),
        system: vec![json!({"spec": {"clusterIPs": ["10.96.0.10"]}})],
        ..Found::default()
    }
}

pub(crate) fn k3s(arguments: &[&str]) -> Found {
    let arguments = json!([&["server"], arguments].concat()).to_string();
    let status = json!({"nodeInfo": {"kubeletVersion": "v1.35.1+k3s1"}});
    cluster(2, 1, &json!({"metadata": {"annotations": {"k3s.io/node-args": arguments}}, "status": status}))
}

fn edit_surveys(found: &mut Found, nodes: &[&str], old: &str, new: &str) {
    for node in nodes {
        let survey = found.surveys.get_mut(*node).unwrap();
        survey.0 = survey.0.replace(old, new);
    }
}

struct Outcome {
    values: Value,
    document: String,
    problems: String,
    warnings: String,
}

fn install(found: &Found, given: Value) -> Outcome {
    let mut findings = Findings::default();
    let choice = values::choose(found, given, &mut findings).unwrap();
    conflicts::check(found, &choice.values, &mut findings);
    check_values(&choice.values, "kube-system").unwrap();

    Outcome {
        document: document(&choice).unwrap(),
        values: choice.values,
        problems: findings.problems.join("\n"),
        warnings: findings.warnings.join("\n"),
    }
}

/// The values for an ordinary cluster.
pub(crate) fn chosen_values() -> Value {
    install(&cluster(2, 1, &json!({})), json!({})).values
}

#[test]
fn kubeadm_needs_no_input() {
    let mut found = cluster(2, 1, &json!({}));
    found.service_cidrs = cidrs("fd00:10:96::/112,10.96.0.0/16");
    found.system.push(
        json!({"data": {"config.conf": "mode: iptables\nclusterCIDR: 10.244.0.0/16,fd00:10:244::/56\n"}}),
    );

    let outcome = install(&found, json!({}));

    let networking = json!({
        "family": "dual", "datapath": "system", "serviceCIDR": "10.96.0.0/16,fd00:10:96::/112",
        "podCIDR": "10.244.0.0/16,fd00:10:244::/56", "joinCIDR": "100.64.0.0/16,fd00:100:64::/112",
    });
    let expected = json!({
        "ovn": {"members": ["192.0.2.11"]}, "networking": networking,
    });
    assert_eq!(outcome.values, expected);
    assert_eq!((&*outcome.problems, &*outcome.warnings), ("", ""));
    assert!(
        outcome.document.starts_with("# These values need: kubectl label node n1 kube-ovn/role=master\n")
    );
}

#[rstest]
#[case(4, 2, json!({}), json!(["192.0.2.11"]))]
#[case(5, 4, json!({}), json!(["192.0.2.11", "192.0.2.12", "192.0.2.13"]))]
#[case(4, 0, json!({}), json!(["192.0.2.11", "192.0.2.12", "192.0.2.13"]))]
#[case(4, 3, json!({"ovn": {"members": ["192.0.2.14"]}}), json!(["192.0.2.14"]))]
#[case(2, 1, json!({"ovn": {"external": {"hosts": ["192.0.2.9"]}}}), Value::Null)]
fn the_databases_go_on_the_control_plane(
    #[case] nodes: usize,
    #[case] servers: usize,
    #[case] given: Value,
    #[case] members: Value,
) {
    assert_eq!(install(&cluster(nodes, servers, &json!({})), given).values["ovn"]["members"], members);
}

#[test]
fn labelled_nodes_are_the_members() {
    let mut found = cluster(3, 1, &json!({}));
    found.nodes[2].metadata.labels = Some([("kube-ovn/role".into(), "master".into())].into());

    let outcome = install(&found, json!({}));
    assert_eq!(outcome.values["ovn"]["members"], json!(["192.0.2.13"]));
    assert!(!outcome.document.contains("kubectl label"));

    let others = install(&found, json!({"ovn": {"members": ["192.0.2.11"]}}));
    assert!(others.problems.contains("node n3 has the label"), "{}", others.problems);
}

#[test]
fn only_a_module_that_every_node_lacks_selects_the_userspace_datapath() {
    let mut found = cluster(2, 1, &json!({}));
    edit_surveys(&mut found, &["n2"], "feature openvswitch\n", "");
    let mixed = install(&found, json!({}));
    assert!(mixed.problems.contains("kernel of n2 lacks the module openvswitch"), "{}", mixed.problems);
    assert_eq!(install(&found, json!({"networking": {"datapath": "netdev"}})).problems, "");

    edit_surveys(&mut found, &["n1"], "feature openvswitch\n", "");
    let none = install(&found, json!({}));
    assert_eq!((&none.values["networking"]["datapath"], &*none.problems), (&json!("netdev"), ""));
    assert!(none.warnings.contains("modprobe openvswitch"), "{}", none.warnings);
    assert!(install(&found, json!({"networking": {"datapath": "system"}})).problems.contains("n1, n2"));
}

#[test]
fn ranges_avoid_the_networks_of_the_nodes() {
    let mut found = cluster(2, 1, &json!({}));
    edit_surveys(
        &mut found,
        &["n2"],
        "network",
        "route 0.0.0.0/1\nroute 10.16.3.0/24\nnetwork 100.64.9.9/32\nnetwork",
    );

    let networking = &install(&found, json!({})).values["networking"];
    assert_eq!(
        (&networking["podCIDR"], &networking["joinCIDR"]),
        (&json!("10.17.0.0/16"), &json!("100.66.0.0/16"))
    );

    let overlapping = install(&found, json!({"networking": {"podCIDR": "192.0.0.0/16"}}));
    assert!(overlapping.problems.contains("overlaps 192.0.2.0/24"), "{}", overlapping.problems);
}

#[test]
fn k3s_is_told_which_of_its_parts_to_turn_off() {
    let stock = install(&k3s(&[]), json!({}));
    assert!(
        stock.problems.contains("--flannel-backend=none")
            && stock.problems.contains("--disable-network-policy")
    );
    assert!(
        stock.warnings.contains("--disable=servicelb") && stock.warnings.contains("--egress-selector-mode")
    );
    assert_eq!(stock.values["networking"]["podCIDR"], "10.42.0.0/16");

    let arguments = "--flannel-backend none --disable-network-policy --disable traefik,servicelb \
        --egress-selector-mode disabled --cluster-cidr 10.52.0.0/16";
    let prepared = install(&k3s(&Vec::from_iter(arguments.split(' '))), json!({}));
    assert_eq!((&*prepared.problems, &*prepared.warnings), ("", ""));
    assert_eq!(prepared.values["networking"]["podCIDR"], "10.52.0.0/16");
}

#[test]
fn paths_and_dns_follow_the_nodes() {
    let mut found = cluster(2, 1, &json!({"status": {"nodeInfo": {"osImage": "Talos (v1.11.0)"}}}));
    edit_surveys(&mut found, &["n1", "n2"], "/opt/cni/bin", "/usr/lib/cni");
    edit_surveys(&mut found, &["n1", "n2"], "10.96.0.10", "169.254.20.10");
    found.has_policies = true;

    let values = install(&found, json!({})).values;
    let paths = json!({
        "cniBin": "/usr/lib/cni", "ovnData": "/var/lib/ovn", "ovsData": "/var/lib/openvswitch", "modules": "", "dbus": "",
    });
    assert_eq!(values["hostPaths"], paths);
    assert_eq!(values["agent"]["clusterDNS"], json!(["10.96.0.10", "169.254.20.10"]));
    assert_eq!(values["tenantNetworks"]["dnsPolicy"], true);

    edit_surveys(&mut found, &["n2"], "/usr/lib/cni", "/opt/cni/bin");
    assert!(install(&found, json!({})).problems.contains("different values of hostPaths.cniBin"));
}

#[rstest]
#[case("kindnet", "", "DaemonSet kube-system/kindnet belongs to another network plugin")]
#[case("kube-router", "", "would enforce NetworkPolicies")]
#[case("kube-proxy", "cni-file /etc/cni/net.d/10-flannel.conflist\n", "10-flannel.conflist on n2")]
#[case("kube-proxy", "process ovs-vswitchd\n", "another Open vSwitch runs on n2")]
#[case("other", "unreachable kubernetes\n", "agent.kubeProxyReplacement=true")]
fn a_competitor_is_named(#[case] daemon_set: &str, #[case] line: &str, #[case] words: &str) {
    let mut found = cluster(2, 1, &json!({}));
    found.daemon_sets.push(json!({"metadata": {"name": daemon_set, "namespace": "kube-system"}}));
    edit_surveys(&mut found, &["n2"], "domain", &format!("{line}domain"));

    let problems = install(&found, json!({})).problems;
    assert!(problems.contains(words) && problems.lines().count() == 1, "{problems}");
}

#[test]
fn beside_another_plugin_weir_takes_other_ranges() {
    let mut found = cluster(2, 1, &json!({}));
    found.daemon_sets.push(json!({"metadata": {"name": "cilium", "namespace": "kube-system"}}));
    found
        .system
        .push(json!({"spec": {"containers": [{"command": ["kube-proxy", "--cluster-cidr=10.16.0.0/16"]}]}}));

    let outcome = install(&found, json!({"networking": {"secondary": true}}));
    assert_eq!((&outcome.values["networking"]["podCIDR"], &*outcome.problems), (&json!("10.17.0.0/16"), ""));
}

#[test]
fn settings_are_read_as_helm_reads_them() {
    let text = "networking.podCIDR=10.16.0.0/16,fd00::/112,networking.mtu=1300,tls.enabled=false,\
        ovn.members={192.0.2.1, 192.0.2.2},hostPaths.dbus=,logLevel=a\\,b";
    let expected = json!({
        "networking": {"podCIDR": "10.16.0.0/16,fd00::/112", "mtu": 1300}, "tls": {"enabled": false},
        "ovn": {"members": ["192.0.2.1", "192.0.2.2"]}, "hostPaths": {"dbus": ""}, "logLevel": "a,b",
    });
    assert_eq!(parse_settings(text).unwrap(), expected);

    for wrong in ["", "netdev", "agent.extraEnv[0].name=A"] {
        parse_settings(wrong).unwrap_err();
    }
}

#[rstest]
#[case("example.com:5000/weir:v1", "example.com:5000/weir", "v1")]
#[case("example.com:5000/weir", "example.com:5000/weir", "")]
#[case("weir@sha256:0a", "weir@sha256:0a", "")]
fn an_image_is_split_at_its_tag(#[case] image: &str, #[case] repository: &str, #[case] tag: &str) {
    assert_eq!(image_values(image), json!({"repository": repository, "tag": tag}));
}

#[test]
fn an_old_api_server_names_its_range() {
    let refusal = "failed to allocate IP 192.0.2.1: the provided IP (192.0.2.1) is not in the valid range. \
        The range of valid IPs is 10.43.0.0/16";
    assert_eq!(named_range(refusal), "10.43.0.0/16".parse().ok());
    assert_eq!(named_range("IPv6 is not configured on this cluster"), None);
}

#[test]
fn a_missing_image_ends_the_checks_at_once() {
    let waiting = json!({"state": {"waiting": {"reason": "ErrImagePull", "message": "not found"}}});
    let pod =
        json!({"spec": {"nodeName": "n1", "containers": []}, "status": {"containerStatuses": [waiting]}});

    let error = survey::results(&[serde_json::from_value::<Pod>(pod).unwrap()], 1).unwrap_err().to_string();
    assert!(
        error.contains("node n1 cannot get Weir's image: not found") && error.contains("--image"),
        "{error}"
    );
}

#[test]
fn the_checks_wait_for_the_service_account_of_a_new_cluster() {
    let refusal = r#"kubectl create failed: pods "weir-check-" is forbidden: error looking up service account kube-system/default: serviceaccount "default" not found"#;
    let create = |error: &'static str, timeout: Duration| {
        let mut results = [Err(anyhow::anyhow!(error)), Ok(())].into_iter();
        survey::retry_without_account(timeout, || results.next().unwrap()).map_err(|error| error.to_string())
    };

    assert_eq!(create(refusal, Duration::from_secs(60)), Ok(()));
    assert_eq!(create(refusal, Duration::ZERO), Err(refusal.into()));
    assert_eq!(create("exceeded quota", Duration::from_secs(60)), Err("exceeded quota".into()));
}
