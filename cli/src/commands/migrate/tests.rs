//! The migration's decisions, on the stand-in installation of the end-to-end test.

use controller_core::model::resource::Resource;
use rstest::rstest;
use serde_json::{Value, json};

use super::installation::{AGENT, CENTRAL, CONTROLLER, Installation, OVS, OVS_DPDK};
use super::order::{Order, Releases};
use super::plan::Plan;
use super::steps::{self, Step, Undo, undo};
use super::{checks, database, preview, values};
use crate::util::flags::Flags;
use crate::util::object::{container, id, words};

const STAND_INS: &str = include_str!("../../../../tests/e2e/lifecycle/migrate/kube-ovn.yaml");

/// A healthy installation on one node, after replacing text in its manifests.
pub(super) fn installation(edits: &[(&str, &str)]) -> Installation {
    let defaults = [("@MEMBERS@", "192.0.2.1"), ("@REPLICAS@", "1"), ("@SSL@", "true")];
    let yaml =
        edits.iter().chain(&defaults).fold(STAND_INS.to_owned(), |yaml, (from, to)| yaml.replace(from, to));
    let mut objects: Vec<Value> = serde_saphyr::from_str(&yaml).unwrap();
    objects.push(json!({
        "kind": "Node",
        "metadata": {"name": "n1", "labels": {"kubernetes.io/os": "linux", "kube-ovn/role": "master"}},
        "status": {"addresses": [{"address": "192.0.2.1"}]},
    }));
    objects.extend(["ovn-central", "ovs", "kube-ovn-controller", "kube-ovn-cni"].map(|app| {
        json!({
            "kind": "Pod",
            "metadata": {"name": app, "labels": {"app": app}},
            "spec": {"nodeName": "n1"},
            "status": {"phase": "Running", "podIP": "192.0.2.1", "conditions": [{"type": "Ready", "status": "True"}]},
        })
    }));
    let mut found = Installation::of(objects).unwrap();
    set_image(&mut found, "registry:5000/kubeovn/kube-ovn:v1.16.2@sha256:00");
    found
}

fn set_image(found: &mut Installation, image: &str) {
    found.controller["spec"]["template"]["spec"]["containers"][0]["image"] = image.into();
}

fn object<'a>(found: &'a mut Installation, wanted: &str) -> &'a mut Value {
    found.objects.iter_mut().find(|object| id(object) == wanted).unwrap()
}

fn plan(found: &Installation) -> Plan {
    Plan::new(found, values::derive(found).unwrap(), "kube-system", "weir").unwrap()
}

/// What a migration installs in place of a Kube-OVN without TLS.
pub(crate) fn migrated_objects() -> Vec<Value> {
    plan(&Installation { serves_admission_policies: true, ..installation(&[("@SSL@", "false")]) }).wanted
}

fn unsupported(found: &Installation) -> Vec<String> {
    checks::unsupported(found).into_iter().map(|feature| feature.name).collect()
}

fn problems(found: &Installation) -> String {
    let values = values::derive(found).unwrap();
    checks::problems(found, &values, &values).join("\n")
}

#[test]
fn a_default_installation_passes() {
    let found = installation(&[]);
    assert_eq!((unsupported(&found), problems(&found)), (vec![], String::new()));
}

#[test]
fn the_served_kinds_are_the_controllers() {
    let watched =
        Resource::watched().into_iter().filter(|resource| resource.api_version == crds::API_VERSION);
    let watched = std::collections::BTreeSet::from_iter(watched.map(|resource| resource.name));
    assert_eq!(watched, crds::KINDS.iter().map(|info| info.kind).collect());
}

#[test]
fn the_installer_is_recognized() {
    let mut found = installation(&[]);
    assert_eq!(found.summary().method, "install.sh");
    found.controller["metadata"]["annotations"] =
        json!({"meta.helm.sh/release-name": "ko", "meta.helm.sh/release-namespace": "default"});
    assert_eq!((found.summary().method, found.release()), ("chart v1", Some(("ko", "default"))));
    found.central["spec"]["selector"]["matchLabels"] = json!({"app.kubernetes.io/name": "ovn-central"});
    assert_eq!(found.summary().method, "chart v2");
}

#[test]
fn weir_is_not_mistaken_for_kube_ovn() {
    let error = Installation::of(plan(&installation(&[])).wanted).unwrap_err();
    assert!(error.to_string().contains("may already run Weir"), "{error}");
}

#[rstest]
#[case("kubeovn/kube-ovn:v1.14.0", true)]
#[case("kubeovn/kube-ovn:v1.15.3-arm", true)]
#[case("kubeovn/kube-ovn:v1.12.21", true)]
#[case("kubeovn/kube-ovn:v1.11.15", false)]
#[case("kubeovn/kube-ovn:v1.17.0", false)]
#[case("registry:1.14/kube-ovn", false)]
fn versions(#[case] image: &str, #[case] supported: bool) {
    let mut found = installation(&[]);
    set_image(&mut found, image);
    assert_eq!(unsupported(&found).is_empty(), supported);
}

#[rstest]
#[case(
    "--enable-ovn-ipsec=false",
    "--enable-ovn-ipsec\n              - --cert-manager-ipsec-cert",
    "cert-manager-ipsec-cert"
)]
#[case("--node-local-dns-ip=", "--node-local-dns-ip=169.254.20.10", "node-local-dns-ip")]
#[case(r#"HW_OFFLOAD, value: "false""#, r#"HW_OFFLOAD, value: "true""#, "hardware-offload")]
#[case("{name: kube-ovn-pinger}", "{name: kube-ovn-speaker}", "kube-ovn-speaker")]
#[case(
    "{name: kube-ovn-controller}",
    "{name: kube-ovn-controller, labels: {helm.toolkit.fluxcd.io/name: a}}",
    "managed"
)]
fn unsupported_settings_are_named(#[case] from: &str, #[case] to: &str, #[case] name: &str) {
    assert_eq!(unsupported(&installation(&[(from, to)])), [name]);
}

#[test]
fn dormant_policies_must_be_accepted_and_flags_without_effect_are_dropped() {
    let flags = "--skip-conntrack-dst-cidrs=10.0.0.0/8\n              - --enable-anp=false";
    let mut found = installation(&[("--skip-conntrack-dst-cidrs=", flags)]);
    assert!(checks::traffic_changes(&found).is_empty());

    found.consumers.push(json!({"kind": "AdminNetworkPolicy", "metadata": {"name": "deny"}}));
    let [change] = &checks::traffic_changes(&found)[..] else { panic!("not one change") };
    assert_eq!((&*change.name, &*change.objects.concat()), ("dormant-policies", "AdminNetworkPolicy/deny"));

    let values = plan(&found).values.to_string();
    assert!(!values.contains("skip-conntrack") && !values.contains("enable-anp"), "{values}");
}

#[test]
fn an_encrypted_cluster_stays_encrypted_and_keeps_its_ca() {
    let found = installation(&[("--enable-ovn-ipsec=false", "--enable-ovn-ipsec=true")]);
    assert!(unsupported(&found).is_empty());
    let plan = plan(&found);
    assert!(plan.ipsec().is_some() && !plan.values.to_string().contains("enable-ovn-ipsec"));
    let secret = plan.new_object("Secret/ovn-ipsec-ca").unwrap();
    assert!(secret["data"].is_null() && !plan.added().contains(secret));
}

#[rstest]
#[case("lax", "lax", 0)]
#[case(r#""standard""#, "standard", 0)]
#[case(r#""lax""#, "standard", 1)]
fn the_enforcement_in_effect_is_kept(#[case] value: &str, #[case] kept: &str, #[case] warnings: usize) {
    let found = installation(&[("--np-enforcement=standard", &format!("--np-enforcement={value}"))]);
    let arguments = values::derive(&found).unwrap()["controller"]["extraArgs"].to_string();
    assert!(arguments.contains(&format!("--np-enforcement={kept}")), "{arguments}");
    assert_eq!(values::warnings(&found).len(), warnings);
}

#[test]
fn a_secondary_cni_stays_secondary() {
    let found = installation(&[("--non-primary-cni-mode=false", "--non-primary-cni-mode=true")]);
    assert_eq!((unsupported(&found), problems(&found)), (vec![], String::new()));
    let plan = plan(&found);
    for workload in [CONTROLLER, AGENT] {
        assert!(Flags::of(container(plan.new_object(workload).unwrap())).is_on("non-primary-cni-mode"));
    }
}

#[test]
fn unsupported_objects_are_named() {
    let mut found = installation(&[]);
    found.resources = vec![
        json!({"kind": "Subnet", "metadata": {"name": "a"}}),
        json!({"kind": "Vpc", "metadata": {"name": "b"}, "spec": {"bfdPort": {"enabled": true}}}),
        json!({"kind": "Vpc", "metadata": {"name": "g"}, "spec": {"bfdPort": {"enabled": true}, "staticRoutes": [{"bfdId": "a"}]}}),
        json!({"kind": "Vip", "metadata": {"name": "c"}, "spec": {"attachSubnets": ["a"]}}),
        json!({"kind": "OfALaterRelease", "metadata": {"name": "d", "namespace": "x"}}),
        json!({"kind": "SecurityGroup", "metadata": {"name": "e"}}),
        json!({"kind": "VpcNatGateway", "metadata": {"name": "f"}, "spec": {"bfd": {"enabled": true}}}),
    ];
    let named: Vec<_> = checks::unsupported(&found).iter().map(|f| json!([f.name, f.objects])).collect();
    let expected = json!([
        ["OfALaterRelease", ["OfALaterRelease/x/d"]],
        ["bfdPort", ["Vpc/g"]],
        ["gateway-restart", ["VpcNatGateway/f"]],
    ]);
    assert_eq!(json!(named), expected);
}

#[test]
fn dpdk_nodes_get_weirs_daemon_set_with_their_settings() {
    let mut found = installation(&[]);
    let resources = json!({"limits": {"hugepages-1Gi": "1Gi", "memory": "1Gi"}});
    let mounts = json!([{"name": "config", "mountPath": "/opt/ovs-config"}]);
    found.objects.push(json!({
        "kind": "DaemonSet",
        "metadata": {"name": "ovs-ovn-dpdk"},
        "spec": {"template": {"metadata": {"labels": {"app": "ovs-dpdk"}}, "spec": {
            "containers": [{"resources": resources, "volumeMounts": mounts}],
            "volumes": [{"name": "config", "hostPath": {"path": "/srv/ovs"}}],
        }}},
    }));
    assert_eq!((problems(&found), unsupported(&found).len()), (String::new(), 0));
    let plan = plan(&found);
    let switch = plan.new_object(OVS_DPDK).unwrap();
    assert_eq!(container(switch)["resources"], resources);
    assert_eq!(crate::util::object::host_path(switch, "/opt/ovs-config"), Some("/srv/ovs"));
    assert_eq!(
        crate::util::object::app(switch),
        crate::util::object::app(plan.old_object(OVS_DPDK).unwrap())
    );
}

#[test]
fn bgp_and_interconnection_are_accepted() {
    let mut found = installation(&[]);
    let named = |kind, name| json!({"kind": kind, "metadata": {"name": name}, "data": {"enable-ic": "true"}});
    let parts = [
        ("ConfigMap", "ovn-ic-config"),
        ("Deployment", "ovn-ic-server"),
        ("Deployment", "ovn-ic-controller"),
    ];
    found.objects.extend(parts.map(|(kind, name)| named(kind, name)));
    found.resources = vec![
        named("BgpConf", "a"),
        named("EvpnConf", "a"),
        json!({"kind": "VpcEgressGateway", "metadata": {"name": "a"}, "spec": {"bgpConf": "a", "evpnConf": "a"}}),
        json!({"kind": "VpcNatGateway", "metadata": {"name": "a"}, "spec": {"bgpSpeaker": {"enabled": true}}}),
    ];
    assert_eq!(unsupported(&found), ["gateway-restart"]);
    let mut removed = plan(&found).changes().remove;
    removed.retain(|id| id.contains("ovn-ic"));
    assert_eq!(removed, ["Deployment/ovn-ic-controller"]);
}

#[rstest]
#[case("@MEMBERS@", "192.0.2.1, 192.0.2.2, 192.0.2.3", "does not run on each of its members")]
#[case("hostPath: {path: /etc/origin/ovn-data}", "persistentVolumeClaim: {claimName: a}", "hostPath")]
#[case("OVN_NORTHD_N_THREADS", "NB_PORT", "sets NB_PORT")]
fn unsuitable_installations_are_refused(#[case] from: &str, #[case] to: &str, #[case] problem: &str) {
    let problems = problems(&installation(&[(from, to)]));
    assert!(problems.contains(problem), "{problems}");
}

#[test]
fn unready_pods_and_missing_labels_are_problems() {
    let mut found = installation(&[]);
    object(&mut found, "Pod/ovs")["status"]["conditions"] = json!([]);
    object(&mut found, "Node/n1")["metadata"]["labels"] = json!({});
    let problems = problems(&found);
    assert!(problems.contains("pod ovs is not ready"), "{problems}");
    assert!(problems.contains("kubectl label node n1 kube-ovn/role=master"), "{problems}");
}

#[test]
fn overrides_cannot_move_the_databases() {
    let found = installation(&[]);
    let derived = values::derive(&found).unwrap();
    let mut values = derived.clone();
    values["tls"]["secretName"] = "other".into();
    let problems = checks::problems(&found, &derived, &values);
    assert_eq!(problems, ["--values changes tls.secretName; change it after the migration"]);
}

#[test]
fn values_follow_the_installation() {
    let mut found = installation(&[("@MEMBERS@", "")]);
    object(&mut found, "ServiceAccount/ovn")["imagePullSecrets"] = json!([{"name": "registry"}]);
    let values = values::derive(&found).unwrap();
    assert_eq!(values["ovn"], json!({"members": ["192.0.2.1"], "northdThreads": 2}));
    assert_eq!(values["tls"], json!({"secretName": "kube-ovn-tls"}));
    assert_eq!(values["image"], json!({"pullSecrets": ["registry"]}));
    assert_eq!(values["hostPaths"]["ovnData"], "/etc/origin/ovn-data");
    assert_eq!(values["ovs"]["extraEnv"][1], json!({"name": "OVN_REMOTE_PROBE_INTERVAL", "value": "20000"}));
}

/// Weir's programs get each of Kube-OVN's flags once and with its value, except those for logs and the image.
#[rstest]
#[case(&[])]
#[case(&[("--default-exclude-ips=", "--default-exclude-ips=10.16.0.1,10.16.0.5..10.16.0.9"), ("--encap-checksum=true", "--mtu=1300")])]
#[case(&[("--network-type=geneve", "--network-type=vlan"), ("--default-interface-name=", "--default-interface-name=eth2")])]
#[case(&[
    ("10.16.0.0/16", "10.16.0.0/16,fd00:1::/112"),
    ("--default-gateway=10.16.0.1", "--default-gateway=10.16.0.1,fd00:1::1"),
    ("100.64.0.0/16", "100.64.0.0/16,fd00:2::/112"),
])]
fn flags_are_carried_over(#[case] edits: &[(&str, &str)]) {
    let found = installation(edits);
    let plan = plan(&found);
    for (old, workload) in [(&found.controller, CONTROLLER), (&found.agent, AGENT)] {
        let new: Vec<_> = words(container(plan.new_object(workload).unwrap())).collect();
        let image =
            format!("--image={}", container(plan.new_object(workload).unwrap())["image"].as_str().unwrap());
        for flag in words(container(old)).filter(|word| word.starts_with("--") && !word.ends_with('=')) {
            let name = flag.split_inclusive('=').next().unwrap();
            let carried: Vec<_> = new.iter().copied().filter(|word| word.starts_with(name)).collect();
            let expected = match name {
                "--image=" => vec![&*image],
                _ if name.starts_with("--log") => vec![],
                // Weir always does both.
                "--enable-tproxy=" | "--enable-live-migration-optimize=" => vec![],
                // The chart passes these only when they are on. In `extraArgs` they would override its values.
                _ if ["--enable-ovn-ipsec=false", "--non-primary-cni-mode=false"].contains(&flag) => {
                    vec![]
                }
                _ => vec![flag],
            };
            assert_eq!(carried, expected);
        }
    }
}

#[test]
fn flags_are_read_in_every_spelling() {
    let flags = Flags::of(
        &json!({"command": ["bash", "start.sh", "--a", "1"], "args": ["-b=2", "--c", "--b=3", "--d="]}),
    );
    assert!(flags.is_on("c") && !flags.is_on("d"));
    assert_eq!(flags.into_arguments(), ["--a=1", "--c", "--b=3", "--d="]);
}

#[test]
fn the_plan_recreates_what_is_immutable() {
    let plan = plan(&installation(&[]));
    let changes = plan.changes();
    let has = |list: &[String], id: &str| list.iter().any(|entry| entry == id);
    for id in [CENTRAL, CONTROLLER, OVS, AGENT, "RoleBinding/ovn", "RoleBinding/kube-ovn-cni"] {
        assert!(has(&changes.recreate, id), "{id}");
    }
    // Deleting it would invalidate the tokens of running pods.
    assert!(has(&changes.update, "ServiceAccount/ovn"));
    assert_eq!(changes.remove[0], "ValidatingWebhookConfiguration/kube-ovn-webhook");
    assert!(has(&changes.remove, "ClusterRoleBinding/kube-ovn-app"));
    let added: Vec<_> = plan.added().iter().map(id).collect();
    assert!(
        has(&added, "ConfigMap/ovn-databases") && !added.iter().any(|id| id.starts_with("Custom")),
        "{added:?}"
    );
}

#[rstest]
#[case(true, 8)]
#[case(false, 0)]
fn the_admission_policy_is_added_and_rolled_back_where_served(#[case] served: bool, #[case] objects: usize) {
    let plan = plan(&Installation { serves_admission_policies: served, ..installation(&[]) });
    for list in [&plan.wanted, &plan.added()] {
        assert_eq!(
            list.iter().map(id).filter(|id| id.starts_with("ValidatingAdmissionPolicy")).count(),
            objects
        );
    }
    assert!(plan.values["admissionPolicy"].is_null());
}

#[test]
fn a_speaker_keeps_running_with_its_permissions() {
    let removed =
        plan(&installation(&[("{name: kube-ovn-pinger}", "{name: kube-ovn-speaker}")])).changes().remove;
    assert!(!removed.iter().any(|id| id.ends_with("kube-ovn-app") || id.ends_with("speaker")), "{removed:?}");
}

#[test]
fn the_preview_neither_leads_nor_joins_a_service() {
    let found = installation(&[]);
    let pod = preview::pod(plan(&found).new_object(CONTROLLER).unwrap(), &found, 300);
    assert!(Flags::of(container(&pod)).is_on("standby"));
    assert!(pod["metadata"]["labels"].is_null() && container(&pod)["ports"].is_null());
}

#[test]
fn a_rollback_undoes_only_what_has_begun() {
    let steps = |reached| undo(reached).into_iter().map(|(step, _)| step).collect::<Vec<_>>();
    assert_eq!(steps(Step::PrepareNodes), [Undo::CleanUp]);
    // The copies may be incomplete, but the files are still untouched.
    assert_eq!(
        steps(Step::StopDatabases),
        [
            Undo::StartDatabases,
            Undo::StartController,
            Undo::RestoreLeftovers,
            Undo::RestoreRelease,
            Undo::OpenDatabases,
            Undo::CleanUp
        ]
    );
    assert!(steps(Step::StartDatabases).contains(&Undo::RestoreDatabases));
    // Resuming compares steps.
    assert!(steps(Step::CleanUp).is_sorted());
    for order in [Order::DatabasesFirst, Order::NodesFirst { northd: "25.03.0".into() }] {
        assert!(steps::steps(&order).is_sorted());
    }
}

#[rstest]
#[case::rolling("25.03.0", json!({}), true, None)]
#[case::same_release("26.03.1", json!({}), false, None)]
#[case::too_old("22.12.3", json!({}), false, Some("no rolling upgrade"))]
#[case::relays("25.03.0", json!({"ovn": {"relays": 1}}), true, None)]
#[case::encrypted("25.03.0", json!({"ipsec": {"enabled": true}}), false, Some("IPsec"))]
fn the_nodes_go_first_if_they_can(
    #[case] old: &str,
    #[case] overrides: Value,
    #[case] nodes_first: bool,
    #[case] reason: Option<&str>,
) {
    let found = installation(&[]);
    let mut values = values::derive(&found).unwrap();
    json_patch::merge(&mut values, &overrides);
    let plan = Plan::new(&found, values, "kube-system", "weir").unwrap();
    let releases = Releases { old: old.into(), new: "26.03.1".into() };

    assert_eq!(releases.order(&plan) == Order::NodesFirst { northd: old.into() }, nodes_first);
    match reason {
        Some(reason) => assert!(releases.unsupported(&plan).unwrap().consequence.contains(reason)),
        None => assert!(releases.unsupported(&plan).is_none()),
    }
}

#[test]
fn a_saved_plan_without_an_order_switches_the_databases_first() {
    let mut saved = json!(plan(&installation(&[])));
    saved.as_object_mut().unwrap().remove("order").unwrap();

    assert_eq!(serde_json::from_value::<Plan>(saved).unwrap().order, Order::DatabasesFirst);
}

#[test]
fn schemas_are_compared_by_column() {
    let schema = |version: &str, columns: Value| json!({"name": "DB", "version": version, "tables": {"T": {"columns": columns}}});
    let stock = schema("7.11.0", json!({"a": {}, "b": {}}));
    let compare = |running, clustered| checks::compare_schemas(&running, &stock, clustered);
    assert_eq!(
        compare(schema("7.11.0", json!({"a": {}, "b": {}, "c": {}})), true),
        Ok(vec!["DB/T.c".into()])
    );
    assert_eq!(compare(schema("7.3.0", json!({"a": {}})), true), Ok(vec![]));
    assert_eq!(compare(schema("7.11.0", json!({"a": {}})), false), Ok(vec![]));
    assert!(compare(schema("7.11.0", json!({"a": {}})), true).unwrap_err().contains("lacks DB/T.b"));
}

#[test]
fn a_truncated_backup_is_rejected() {
    let file = b"OVSDB JSON 3 aa\n{}\nOVSDB JSON 8 bb\n{\"T\":1}\n";
    database::check_backup(file).unwrap();
    assert!((0..file.len()).all(|length| database::check_backup(&file[..length]).is_err()));
}

#[rstest]
#[case("enable-lb-svc", json!({"kind": "Deployment", "metadata": {"name": "lb-svc-web"}}))]
#[case("enable-dns-name-resolver", json!({"kind": "DNSNameResolver", "metadata": {"name": "a"}}))]
#[case("enable-external-vpc", json!({"kind": "Subnet", "metadata": {"name": "a"}, "spec": {"vpc": "neutron-1"}}))]
fn a_flag_counts_only_if_something_uses_it(#[case] flag: &str, #[case] user: Value) {
    let mut found = installation(&[("--enable-lb-svc=false", &format!("--{flag}=true"))]);
    let labels = json!({crds::keys::VPC_EXTERNAL_LABEL: "true"});
    found.resources.push(json!({"kind": "Vpc", "metadata": {"name": "neutron-1", "labels": labels}}));
    assert!(unsupported(&found).is_empty());
    let list = if user["kind"] == "Deployment" { &mut found.all_workloads } else { &mut found.resources };
    list.push(user);
    assert_eq!(unsupported(&found), [flag]);
}
