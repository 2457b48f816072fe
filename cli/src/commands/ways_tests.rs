//! Every way to a running Weir ends in the same settings, as far as they bear on safety.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{manifests, migrate, migrate_cni};
use crate::manifests::parse;
use crate::manifests::real::helm;
use crate::util::flags::Flags;
use crate::util::object::{container, env, find, id, items, kind, pod_spec, text};

const WORKLOADS: [&str; 4] = [
    "Deployment/ovn-central",
    "DaemonSet/ovs-ovn",
    "Deployment/kube-ovn-controller",
    "DaemonSet/kube-ovn-cni",
];
const VARIABLES: [&str; 4] = ["ENABLE_SSL", "OVN_NODE_CERTIFICATES", "WEIR_TLS_SECRET", "WEIR_WEBHOOK_PORT"];
/// Without these flags, the programs have their safe defaults.
const FLAGS: [&str; 14] = [
    "admission-policies",
    "control-plane-rate",
    "drop-invalid-packets",
    "enable-anp",
    "enable-port-security",
    "enable-tproxy",
    "flow-budget",
    "namespace-change-rate",
    "namespace-flow-budget",
    "pod-conntrack-limit",
    "refused-tcp-ports",
    "refused-udp-ports",
    "tenant-flow-budget",
    "vpc-namespaces",
];

/// The workloads' settings, and all accounts, permissions and admission policies.
fn settings(objects: &[Value]) -> BTreeMap<String, Value> {
    let mut settings = BTreeMap::new();

    for name in WORKLOADS {
        let workload = find(objects, name).unwrap();
        let (pod, flags) = (pod_spec(workload), Flags::of(container(workload)));
        let has_shared_key = items(&pod["volumes"]).iter().any(|volume| volume["name"] == "tls");

        settings
            .extend(VARIABLES.map(|variable| (format!("{name} {variable}"), json!(env(workload, variable)))));
        settings.extend(FLAGS.map(|flag| (format!("{name} --{flag}"), json!(flags.get(flag)))));
        settings.insert(format!("{name} has the shared key"), has_shared_key.into());
        settings.insert(format!("{name} nodes"), pod["nodeSelector"].clone());
        settings.insert(format!("{name} privileges"), container(workload)["securityContext"].clone());
    }

    let guards = ["Role", "ClusterRole", "RoleBinding", "ClusterRoleBinding", "ServiceAccount", "Secret"];
    let is_guard =
        |object: &&Value| guards.contains(&kind(object)) || kind(object).starts_with("ValidatingAdmission");
    for object in objects.iter().filter(is_guard) {
        let content = json!([object["rules"], object["roleRef"], object["spec"], object["data"]]);
        let content = content.to_string().replace("serviceaccount:kube-system:", "serviceaccount:net:");
        settings.insert(id(object), content.into());
    }
    settings
}

fn template(arguments: &[&str], values: &Value) -> Vec<Value> {
    parse(&helm(&[&["template", "--no-hooks"], arguments].concat(), values).unwrap()).unwrap()
}

fn helm_install(values: &Value) -> Vec<Value> {
    let release = helm(&["install", "--dry-run=client", "--output=json", "weir"], values).unwrap();
    parse(text(&serde_json::from_str(&release).unwrap(), "/manifest")).unwrap()
}

#[test]
#[ignore = "needs Helm"]
fn no_way_is_less_safe_than_another() {
    let members = json!({"ovn": {"members": ["192.0.2.1"]}});
    let stored_by_an_earlier_release = json!({
        "ovn": {"members": ["192.0.2.1"]},
        "tls": {"enabled": false, "generate": false, "nodeCertificates": false},
        "controller": {"adminPolicies": false, "anyNode": true, "vpcNamespaces": "warn"},
        "agent": {"probeProxy": false},
        "admissionPolicy": {"enabled": false},
        "tenantNetworks": {"enabled": false},
        "webhook": {"route": "service", "ordering": "strict"},
    });

    let expected = settings(&helm_install(&members));
    assert_eq!(expected["Deployment/ovn-central ENABLE_SSL"], "true");
    assert_eq!(expected["DaemonSet/ovs-ovn OVN_NODE_CERTIFICATES"], "true");
    assert_eq!(expected["DaemonSet/ovs-ovn has the shared key"], false);
    assert_eq!(expected["Deployment/kube-ovn-controller nodes"]["kube-ovn/role"], "master");
    for object in
        ["ValidatingAdmissionPolicy/weir-nodes", "ServiceAccount/weir-tenant-dns", "ClusterRole/weir-webhook"]
    {
        assert!(expected.contains_key(object), "{object}");
    }

    for (way, objects) in [
        ("helm template", template(&[], &members)),
        ("weir manifests", manifests::tests::documents(&[])),
        ("weir install", helm_install(&crate::setup::tests::chosen_values())),
        ("weir migrate-cni", template(&["--is-upgrade"], &migrate_cni::tests::final_values())),
        ("weir migrate", migrate::tests::migrated_objects()),
        ("an upgrade", template(&["--is-upgrade"], &stored_by_an_earlier_release)),
    ] {
        let found = settings(&objects);
        assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(expected.keys()), "{way}");
        for (setting, value) in &found {
            assert_eq!(value, &expected[setting], "{way}: {setting}");
        }
    }
}
