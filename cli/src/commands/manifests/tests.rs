//! Tests of the rendered manifests.

use std::collections::BTreeSet;

use clap::Parser;
use rstest::rstest;
use serde_json::{Value, json};

use super::*;
use crate::manifests::{objects, parse};

#[derive(Parser)]
#[command(args_override_self = true)]
struct Line {
    #[command(flatten)]
    options: Options,
}

fn options(arguments: &[&str]) -> Options {
    let base = ["manifests", "--ovn-db-ips", "192.0.2.1"];
    let line = Line::try_parse_from(base.iter().chain(arguments)).map_err(|error| error.to_string()).unwrap();
    line.options
}

pub(crate) fn documents(arguments: &[&str]) -> Vec<Value> {
    parse(&render(&options(arguments), "kube-system").unwrap()).unwrap()
}

fn members(documents: &[Value]) -> &Value {
    &find(documents, "ConfigMap", "ovn-databases")["data"]["members"]
}

fn find<'a>(documents: &'a [Value], kind: &str, name: &str) -> &'a Value {
    documents
        .iter()
        .find(|d| d["kind"] == kind && d["metadata"]["name"] == name)
        .unwrap_or_else(|| panic!("no {kind} {name}"))
}

fn container<'a>(documents: &'a [Value], kind: &str, name: &str) -> &'a Value {
    &find(documents, kind, name)["spec"]["template"]["spec"]["containers"][0]
}

fn env<'a>(container: &'a Value, name: &str) -> Option<&'a str> {
    let entries = container["env"].as_array().unwrap();
    entries.iter().find(|entry| entry["name"] == name).and_then(|entry| entry["value"].as_str())
}

fn args(container: &Value) -> Vec<&str> {
    container["args"].as_array().unwrap().iter().map(|arg| arg.as_str().unwrap()).collect()
}

#[test]
fn ipsec_needs_the_kernel_datapath() {
    let values = |datapath| json!({"ovn": {"members": ["192.0.2.1"]}, "ipsec": {"enabled": true}, "networking": {"datapath": datapath}});
    let error = objects(&values("netdev"), "net").unwrap_err().to_string();
    assert!(error.contains("ipsec.enabled needs networking.datapath=system"), "{error}");
    let rendered = json!(objects(&values("system"), "net").unwrap()).to_string();
    assert_eq!(rendered.matches("--enable-ovn-ipsec=true").count(), 2);
}

#[test]
fn everything_is_there_once() {
    let documents = documents(&[]);
    let names: Vec<_> = documents
        .iter()
        .map(|d| {
            assert!(d["apiVersion"].is_string());
            format!("{} {}", d["kind"].as_str().unwrap(), d["metadata"]["name"].as_str().unwrap())
        })
        .collect();
    let distinct: BTreeSet<_> = names.iter().collect();
    assert_eq!(distinct.len(), names.len());
    assert_eq!(names.iter().filter(|name| name.starts_with("CustomResourceDefinition ")).count(), 30);
    for name in [
        "ServiceAccount ovn",
        "ServiceAccount ovn-ovs",
        "ServiceAccount kube-ovn-cni",
        "ServiceAccount kube-ovn-app",
        "Service ovn-nb",
        "Service ovn-sb",
        "Service ovn-northd",
        "Deployment ovn-central",
        "DaemonSet ovs-ovn",
        "Deployment kube-ovn-controller",
        "DaemonSet kube-ovn-cni",
    ] {
        assert!(names.iter().any(|found| found == name), "{name} is missing");
    }
    // CRDs come first, since later documents may need them.
    let last_definition = names.iter().rposition(|name| name.starts_with("CustomResource")).unwrap();
    assert_eq!(last_definition, 29);
}

#[test]
fn nothing_is_left_to_fill_in() {
    let text = render(&options(&[]), "kube-system").unwrap();
    assert!(!text.contains("{{") && !text.contains("<no value>"));
}

#[test]
fn workloads_hold_together() {
    let documents = documents(&[]);
    for (kind, name) in [
        ("Deployment", "ovn-central"),
        ("DaemonSet", "ovs-ovn"),
        ("Deployment", "kube-ovn-controller"),
        ("DaemonSet", "kube-ovn-cni"),
    ] {
        let workload = find(&documents, kind, name);
        let labels = &workload["spec"]["template"]["metadata"]["labels"];
        for (label, value) in workload["spec"]["selector"]["matchLabels"].as_object().unwrap() {
            assert_eq!(&labels[label], value);
        }
        let pod = &workload["spec"]["template"]["spec"];
        assert_eq!(pod["hostNetwork"], true);
        find(&documents, "ServiceAccount", pod["serviceAccountName"].as_str().unwrap());
        let volumes: BTreeSet<_> =
            pod["volumes"].as_array().unwrap().iter().map(|v| v["name"].as_str().unwrap()).collect();
        let mut mounted = BTreeSet::new();
        let init = pod["initContainers"].as_array().into_iter().flatten();
        for container in pod["containers"].as_array().unwrap().iter().chain(init) {
            assert_eq!(container["imagePullPolicy"], "IfNotPresent");
            assert_eq!(container["image"], "docker.io/weir/weir:v0.5.0");
            mounted.extend(
                container["volumeMounts"].as_array().unwrap().iter().map(|m| m["name"].as_str().unwrap()),
            );
        }
        assert_eq!(mounted, volumes, "{name}");
        assert!(pod["containers"][0]["livenessProbe"].is_object());
        assert!(pod["containers"][0]["readinessProbe"].is_object());
    }
    // The Services of the databases select the leaders, which label themselves.
    let labels = &find(&documents, "Deployment", "ovn-central")["spec"]["template"]["metadata"]["labels"];
    for service in ["ovn-nb", "ovn-sb", "ovn-northd"] {
        let leader = format!("{service}-leader");
        let selector = &find(&documents, "Service", service)["spec"]["selector"];
        assert_eq!(selector, &json!({"app": labels["app"], &leader: "true"}));
        assert!(labels[&leader].is_null());
    }
}

#[test]
fn selinux_lets_every_container_use_its_host_paths() {
    let values = json!({"ovn": {"members": ["192.0.2.1"]}, "monitoring": {"enabled": true}});
    let objects = objects(&values, "net").unwrap();
    let pods = objects.iter().map(|object| &object["spec"]["template"]["spec"]);
    let pods: Vec<_> = pods.filter(|pod| pod["volumes"].to_string().contains("hostPath")).collect();
    assert_eq!(pods.len(), 5);
    for container in pods.iter().flat_map(|pod| pod["containers"].as_array().unwrap()) {
        let context = &container["securityContext"];
        assert!(context["privileged"] == true || context["seLinuxOptions"]["type"] == "spc_t", "{container}");
    }
}

#[test]
fn only_members_get_the_shared_key() {
    let objects = objects(&json!({"ovn": {"members": ["192.0.2.1"]}}), "net").unwrap();
    let pods = objects.iter().map(|object| &object["spec"]["template"]["spec"]);
    let holders = pods.filter(|pod| pod["volumes"].to_string().contains("secret"));
    assert_eq!(holders.map(|pod| &pod["nodeSelector"]["kube-ovn/role"]).collect::<Vec<_>>(), ["master"; 2]);
}

#[test]
fn options_arrive() {
    let documents = documents(&[
        "--datapath=netdev",
        "--iface=eth1",
        "--mtu=1400",
        "--pod-cidr=10.16.0.0/16,fd00:10:16::/112",
        "--join-cidr=100.64.0.0/16,fd00:100:64::/112",
        "--svc-cidr=10.96.0.0/12,fd00:10:96::/112",
        "--api-server=[2001:db8::1]:6443",
        "--controller-arg=--enable-lb=false",
        "--controller-arg=-v=5",
        "--daemon-arg=--host-tunnel-src",
        "--replicas=2",
        "--image=example/weir:dev",
        "--log-level=info,controller::kube::watch=debug",
    ]);
    let controller = container(&documents, "Deployment", "kube-ovn-controller");
    assert_eq!(controller["image"], "example/weir:dev");
    assert_eq!(env(controller, "KUBERNETES_SERVICE_HOST"), Some("2001:db8::1"));
    assert_eq!(env(controller, "KUBERNETES_SERVICE_PORT"), Some("6443"));
    assert_eq!(env(controller, "OVN_DB_IPS"), Some("192.0.2.1"));
    assert_eq!(env(controller, "WEIR_LOG"), Some("info,controller::kube::watch=debug"));
    let arguments = args(controller);
    assert!(arguments.contains(&"--default-cidr=10.16.0.0/16,fd00:10:16::/112"));
    assert!(arguments.ends_with(&["--enable-lb=false", "-v=5"]));
    assert!(!arguments.iter().any(|arg| arg.starts_with("--default-gateway")));
    let agent = container(&documents, "DaemonSet", "kube-ovn-cni");
    let arguments = args(agent);
    for argument in ["--iface=eth1", "--dpdk-tunnel-iface=br-phy", "--mtu=1400", "--host-tunnel-src"] {
        assert!(arguments.contains(&argument), "{argument}");
    }
    let switch = container(&documents, "DaemonSet", "ovs-ovn");
    assert_eq!(env(switch, "OVS_DATAPATH_TYPE"), Some("netdev"));
    assert_eq!(members(&documents), "192.0.2.1");
    assert_eq!(find(&documents, "Deployment", "kube-ovn-controller")["spec"]["replicas"], 2);
}

#[test]
fn without_options_the_api_server_is_in_cluster() {
    let documents = documents(&[]);
    for (kind, name) in [("Deployment", "kube-ovn-controller"), ("DaemonSet", "kube-ovn-cni")] {
        let container = container(&documents, kind, name);
        let names: Vec<_> = container["env"].as_array().unwrap().iter().map(|e| &e["name"]).collect();
        assert!(!names.iter().any(|name| *name == "KUBERNETES_SERVICE_HOST"));
        assert!(!args(container).iter().any(|arg| arg.starts_with("--iface=")));
    }
}

#[rstest]
#[case("2001:db8::1", 1)]
#[case("192.0.2.1,2001:db8::1", 1)]
#[case("192.0.2.1,192.0.2.2,192.0.2.3", 3)]
fn members_set_the_replicas_and_restart_no_ovn_pod(#[case] ips: &str, #[case] replicas: u32) {
    let (before, after) = (documents(&[]), documents(&["--ovn-db-ips", ips]));
    assert_eq!(members(&after), ips);
    for name in ["ovn-central", "kube-ovn-controller"] {
        assert_eq!(find(&after, "Deployment", name)["spec"]["replicas"], replicas);
    }
    for (kind, name) in
        [("Deployment", "ovn-central"), ("DaemonSet", "ovs-ovn"), ("DaemonSet", "kube-ovn-cni")]
    {
        assert_eq!(
            find(&before, kind, name)["spec"]["template"],
            find(&after, kind, name)["spec"]["template"]
        );
    }
}

#[test]
fn the_flags_of_deleted_options_change_nothing() {
    assert_eq!(documents(&["--tls", "--enable-tproxy"]), documents(&[]));
}

#[rstest]
fn only_external_databases_can_do_without_tls(#[values(true, false)] is_external: bool) {
    let ovn = if is_external {
        json!({"external": {"hosts": ["192.0.2.1"]}})
    } else {
        json!({"members": ["192.0.2.1"]})
    };
    let documents = objects(&json!({"ovn": ovn, "tls": {"enabled": false}}), "net").unwrap();

    for (kind, name) in
        [("Deployment", "ovn-central"), ("DaemonSet", "ovs-ovn"), ("Deployment", "kube-ovn-controller")]
    {
        assert_eq!(
            env(container(&documents, kind, name), "ENABLE_SSL"),
            Some((!is_external).to_string().as_str())
        );
    }
}

#[test]
fn flags_override_values_files() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let values = "{logLevel: debug, networking: {family: ipv6, mtu: 1300}, agent: {extraArgs: [--v=1]}}";
    std::fs::write(&file, values).unwrap();
    let documents =
        documents(&["--values", file.path().to_str().unwrap(), "--mtu=1400", "--daemon-arg=--v=2"]);
    let agent = container(&documents, "DaemonSet", "kube-ovn-cni");
    assert_eq!(env(agent, "WEIR_LOG"), Some("debug"));
    let arguments = args(agent);
    assert!(arguments.contains(&"--mtu=1400") && arguments.ends_with(&["--v=1", "--v=2"]), "{arguments:?}");
    assert!(arguments.contains(&"--service-cluster-ip-range=fd00:10:96::/112"));
}

#[test]
fn isolation_flags_are_passed_only_if_set() {
    let arguments = |controller: Value| {
        let values = json!({"ovn": {"members": ["192.0.2.1"]}, "controller": controller});
        args(container(&objects(&values, "net").unwrap(), "Deployment", "kube-ovn-controller")).join(" ")
    };
    let set = arguments(json!({
        "vpcNamespaces": "warn", "flowBudget": 0, "namespaceFlowBudget": 2, "podConntrackLimit": 3, "controlPlaneRate": 4,
    }));
    let added = " --flow-budget=0 --namespace-flow-budget=2 --pod-conntrack-limit=3 \
        --control-plane-rate=4";
    assert_eq!(set, arguments(json!({})) + added);
}

#[test]
fn the_admission_policies_can_be_left_out() {
    let all = documents(&[]);

    // Without the policies, the controller gets a flag that keeps new pods of restricted namespaces pending.
    let mut without = documents(&["--no-admission-policy"]);
    let controller = without
        .iter_mut()
        .find(|d| d["kind"] == "Deployment" && d["metadata"]["name"] == "kube-ovn-controller");
    let arguments =
        controller.unwrap()["spec"]["template"]["spec"]["containers"][0]["args"].as_array_mut().unwrap();
    arguments.remove(arguments.iter().position(|argument| argument == "--admission-policies=false").unwrap());

    let (policies, others): (Vec<_>, Vec<_>) =
        all.into_iter().partition(|d| d["kind"].as_str().unwrap().starts_with("ValidatingAdmissionPolicy"));
    assert_eq!((policies.len(), others), (8, without));
}

#[test]
fn everything_follows_the_namespace() {
    let text = render(&options(&[]), "net").unwrap();
    // The CRDs' descriptions name the cluster's DNS, which does not move with Weir.
    let text = text.replace("kube-system/kube-dns", "").replace("kube-system/coredns", "");
    assert!(text.contains(r#"namespace: "net""#) && !text.contains("kube-system"));
}

#[test]
fn parts_can_be_had_alone() {
    let options = Line::try_parse_from(["manifests", "--part=crds"]).unwrap().options;
    let definitions = parse(&render(&options, "kube-system").unwrap()).unwrap();
    assert_eq!(definitions.len(), 30);
    assert!(definitions.iter().all(|d| d["kind"] == "CustomResourceDefinition"));
    let documents = documents(&["--part=ovn"]);
    assert!(documents.iter().any(|d| d["metadata"]["name"] == "ovs-ovn"));
    assert!(!documents.iter().any(|d| d["metadata"]["name"] == "kube-ovn-cni"));
}

#[rstest]
#[case(&["--ovn-db-ips="], "--ovn-db-ips")]
#[case(&["--ovn-db-ips=192.0.2.1,192.0.2.2"], "1, 3 or 5 members")]
#[case(&["--pod-cidr=10.96.0.0/16"], "overlap")]
#[case(&["--pod-cidr=10.16.0.0"], "--pod-cidr")]
#[case(&["--pod-gateway=10.17.0.1"], "is not in")]
#[case(&["--pod-cidr=fd00::/112"], "same families")]
#[case(&["--api-server=2001:db8::1:6443"], "HOST:PORT")]
#[case(&["--api-server=localhost"], "HOST:PORT")]
#[case(&["--values=/nonexistent"], "failed to read --values /nonexistent")]
#[case(&["--mtu=100"], "MTU")]
#[case(&["--kube-proxy-replacement"], "apiServer.host is empty")]
#[case(&["--cni-bin-dir=opt"], "absolute")]
fn mistakes_are_named(#[case] arguments: &[&str], #[case] says: &str) {
    let error = format!("{:#}", render(&options(arguments), "kube-system").unwrap_err());
    assert!(error.contains(says), "{error}");
}

/// The API access that the programs need: (service account, group, resource, verbs). Maintained by hand; an
/// omission shows up in the lab, which enforces RBAC.
const NEEDS: &[(&str, &str, &str, &[&str])] = &[
    ("ovn", "", "pods", &["list", "watch", "patch"]),
    ("ovn", "", "nodes", &["list", "watch", "patch"]),
    ("ovn", "", "namespaces", &["list", "watch", "patch"]),
    ("ovn", "", "endpoints", &["list", "watch", "create", "patch", "delete"]),
    ("ovn", "apps", "statefulsets", &["list", "watch"]),
    ("ovn", "apps", "deployments", &["list", "watch"]),
    ("ovn", "k8s.cni.cncf.io", "network-attachment-definitions", &["list", "watch"]),
    ("ovn", "kubevirt.io", "virtualmachines", &["list", "watch"]),
    ("ovn", "kubevirt.io", "virtualmachineinstances", &["list", "watch"]),
    ("ovn", "kubevirt.io", "virtualmachineinstancemigrations", &["list", "watch"]),
    ("ovn", "kubeovn.io", "subnets", &["list", "watch", "create", "patch", "delete"]),
    ("ovn", "kubeovn.io", "subnets/status", &["patch"]),
    ("ovn", "kubeovn.io", "vpcs", &["list", "watch", "create", "patch", "delete"]),
    ("ovn", "kubeovn.io", "vpcs/status", &["patch"]),
    ("ovn", "kubeovn.io", "ips", &["list", "watch", "create", "patch", "delete"]),
    ("ovn", "kubeovn.io", "ovn-eips", &["list", "watch", "create", "patch", "delete"]),
    ("ovn", "kubeovn.io", "ovn-eips/status", &["patch"]),
    ("ovn", "kubeovn.io", "provider-networks", &["list", "watch", "patch"]),
    ("ovn", "kubeovn.io", "vlans", &["list", "watch", "patch"]),
    ("ovn", "", "events", &["create", "patch"]),
    ("ovn", "coordination.k8s.io", "leases", &["get", "create", "update", "patch"]),
    ("ovn-central", "", "pods", &["get", "list", "patch"]),
    ("ovn-central", "", "configmaps", &["get", "patch"]),
    ("kube-ovn-cni", "", "pods", &["get", "list", "watch", "patch"]),
    ("kube-ovn-cni", "", "nodes", &["get", "list", "watch", "patch"]),
    ("kube-ovn-cni", "", "nodes/status", &["patch"]),
    ("kube-ovn-cni", "", "services", &["list", "watch"]),
    ("kube-ovn-cni", "discovery.k8s.io", "endpointslices", &["list", "watch"]),
    ("kube-ovn-cni", "", "configmaps", &["get", "list", "watch"]),
    ("kube-ovn-cni", "", "events", &["create", "patch"]),
    ("kube-ovn-cni", "kubeovn.io", "ovn-fips", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "ovn-snat-rules", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "ovn-dnat-rules", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "switch-lb-rules", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "vpc-nat-gateways", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "vpc-egress-gateways", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "subnets", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "provider-networks", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "vlans", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "ips", &["get", "list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "ovn-eips", &["list", "watch"]),
    ("kube-ovn-cni", "kubeovn.io", "ovn-eips/status", &["patch"]),
];

fn matches(rule: &Value, key: &str, wanted: &str) -> bool {
    rule[key].as_array().into_iter().flatten().filter_map(Value::as_str).any(|allowed| {
        allowed == "*"
            || allowed == wanted
            || allowed
                .strip_prefix("*/")
                .is_some_and(|sub| wanted.split_once('/').is_some_and(|(_, s)| s == sub))
    })
}

/// Rules that bindings give to a service account.
fn rules_of(documents: &[Value], account: &str) -> Vec<Value> {
    documents
        .iter()
        .filter(|d| matches!(d["kind"].as_str(), Some("ClusterRoleBinding" | "RoleBinding")))
        .filter(|d| d["subjects"].as_array().into_iter().flatten().any(|s| s["name"] == account))
        .flat_map(|d| {
            let role = &d["roleRef"];
            find(documents, role["kind"].as_str().unwrap(), role["name"].as_str().unwrap())["rules"]
                .as_array()
                .unwrap()
                .clone()
        })
        .collect()
}

#[test]
fn roles_cover_what_is_used() {
    let documents = documents(&[]);
    let mut needs: Vec<(&str, &str, String, &str)> = Vec::new();
    for (account, group, resource, verbs) in NEEDS {
        needs.extend(verbs.iter().map(|verb| (*account, *group, (*resource).to_owned(), *verb)));
    }
    // Every kind is watched, and gets a condition where it can hold one.
    for info in crds::KINDS {
        needs.extend(["list", "watch"].map(|verb| ("ovn", "kubeovn.io", info.plural.to_owned(), verb)));
        if info.has_conditions {
            let sub = if info.has_status_subresource { "/status" } else { "" };
            needs.push(("ovn", "kubeovn.io", format!("{}{sub}", info.plural), "patch"));
        }
    }
    for (account, group, resource, verb) in needs {
        let allowed = rules_of(&documents, account).iter().any(|rule| {
            matches(rule, "apiGroups", group)
                && matches(rule, "resources", &resource)
                && matches(rule, "verbs", verb)
        });
        assert!(allowed, "{account} may not {verb} {group}/{resource}");
    }
}

/// No role grants all verbs, access to secrets other than ovn-central's own, or binding pods.
#[test]
fn roles_are_narrow() {
    let documents = documents(&[]);
    for account in ["ovn", "ovn-central", "kube-ovn-cni"] {
        for rule in rules_of(&documents, account) {
            let all = |key: &str| rule[key].as_array().unwrap().iter().any(|value| value == "*");
            assert!(!all("verbs") && !all("apiGroups"), "{rule}");
            let is_own_secret = account == "ovn-central"
                && [json!(["kube-ovn-tls"]), json!(["kube-ovn-node-ca"])].contains(&rule["resourceNames"]);
            assert!(
                !matches(&rule, "resources", "secrets")
                    || rule["apiGroups"][0] == "kubeovn.io"
                    || is_own_secret,
                "{rule}"
            );
            if matches(&rule, "apiGroups", "") {
                for verb in ["delete", "create", "update"] {
                    assert!(!matches(&rule, "resources", "pods") || !matches(&rule, "verbs", verb), "{rule}");
                }
            }
        }
    }
    assert!(rules_of(&documents, "kube-ovn-app").is_empty());
}
