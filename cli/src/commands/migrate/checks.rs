//! Decides whether an installation can be migrated.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use super::installation::Installation;
use super::values::MEMBER_LABEL;
use crate::changes::{self, Change, Snapshot};
use crate::util::flags::Flags;
use crate::util::object::{
    abridged, app, container, describe, env, find, host_path, id, is_ready, is_workload, items, kind, name,
    namespace, node_of, qualified, text,
};

/// Something in use that Weir does not serve, or serves differently. `--allow NAME` accepts it.
#[derive(Debug, Serialize)]
pub(super) struct Unsupported {
    pub(super) name: String,
    pub(super) consequence: String,
    pub(super) objects: Vec<String>,
}

const KIND: &str = "not served: existing OVN rows stay, but no longer follow objects and pods";
const FEATURE: &str = "not served: the feature is no longer maintained";
const PATCHED: &str = "needs Kube-OVN's patched OVN; stock OVN ignores it";

const LB_PODS: &str = "the nodes take over from the lb-svc pods, which ends their connections; unless the nodes \
    have addresses in those Subnets, set spec.loadBalancer.interface in each after the migration";

const EXTERNAL_VPC: &str =
    "Weir does not serve Subnets on another system's router; move their pods to another Vpc";
const LAN_IP: &str = "the gateway's pod cannot have its subnet's gateway address; set a free address as lanIp, \
    and route the subnet to it";

const FLAGS: [(&str, &str); 6] = [
    ("cert-manager-ipsec-cert", "not served: the Secret ovn-ipsec-ca needs the CA's key as `cakey`"),
    (
        "enable-dns-name-resolver",
        "pods must look up the names in policies again; their connections end meanwhile",
    ),
    ("pod-default-fip-type", "not served: new pods get no floating IP; create IptablesFIPRules for them"),
    ("enable-lb-svc", LB_PODS),
    ("node-local-dns-ip", PATCHED),
    ("skip-conntrack-dst-cidrs", PATCHED),
];

/// Optional workloads that provide a feature. They are left running.
const COMPONENTS: [&str; 3] = ["kube-ovn-speaker", IC_SERVER, "ovn-controller-vtep"];
/// It does not depend on the rest of Kube-OVN.
const IC_SERVER: &str = "ovn-ic-server";

/// Fields of served kinds that have no effect.
const FIELDS: [(&str, &str, &str); 1] =
    [("VpcEgressGateway", "observability", "/spec/observability/serviceMonitor/labels")];

/// Kinds whose pods the controller replaces with its own.
const RESTARTED: [&str; 3] = ["VpcDns", "VpcEgressGateway", "VpcNatGateway"];

/// Labels and annotations of tools that would reinstall Kube-OVN.
const MANAGERS: [&str; 5] = [
    "argocd.argoproj.io/instance",
    "argocd.argoproj.io/tracking-id",
    "helm.toolkit.fluxcd.io/name",
    "kustomize.toolkit.fluxcd.io/name",
    "objectset.rio.cattle.io/hash",
];

pub(super) fn components(found: &Installation) -> impl Iterator<Item = &Value> {
    found.objects.iter().filter(|object| is_workload(object) && COMPONENTS.contains(&name(object)))
}

/// Gateways need no `bfdPort`, but a route may use a session that someone made on it.
fn has_bfd_routes(vpc: &Value) -> bool {
    let spec = &vpc["spec"];
    let has_session = |route: &Value| route["bfdId"].as_str().is_some_and(|id| !id.is_empty());
    spec["bfdPort"]["enabled"] == true && items(&spec["staticRoutes"]).iter().any(has_session)
}

pub(super) fn unsupported(found: &Installation) -> Vec<Unsupported> {
    let mut all: BTreeMap<&str, (&str, Vec<String>)> = BTreeMap::new();
    let mut add =
        |name, consequence, object| all.entry(name).or_insert((consequence, Vec::new())).1.push(object);

    // A Configuration holds the settings of Harvester's operator, which `managed` reports.
    for object in found.resources.iter().filter(|object| kind(object) != "Configuration") {
        let qualified = qualified(object);
        if let Some((name, consequence)) = refused_reference(found, object) {
            add(name, consequence, qualified.clone());
        }
        if !crds::KINDS.iter().any(|served| served.kind == kind(object)) {
            add(kind(object), KIND, qualified);
        } else if RESTARTED.contains(&kind(object)) {
            add(
                "gateway-restart",
                "their pods are replaced, which interrupts the traffic through them",
                qualified,
            );
        }
        if kind(object) == "Vpc" && has_bfd_routes(object) {
            add(
                "bfdPort",
                "its static routes with a bfdId lose their sessions, which stock OVN does not run",
                id(object),
            );
        }
        for (_, field, pointer) in FIELDS.iter().filter(|(owner, ..)| *owner == kind(object)) {
            if object.pointer(pointer).is_some_and(|value| *value != false && value != "") {
                add(field, FEATURE, id(object));
            }
        }
    }
    for workload in [&found.controller, &found.agent] {
        let flags = Flags::of(container(workload));
        for (flag, consequence) in FLAGS.into_iter().filter(|(flag, _)| is_used(found, &flags, flag)) {
            add(flag, consequence, id(workload));
        }
    }
    if env(&found.ovs, "HW_OFFLOAD") == Some("true") {
        add("hardware-offload", "not served: new pods get no offloaded ports", id(&found.ovs));
    }
    for component in components(found).filter(|it| name(it) != IC_SERVER) {
        add(name(component), "keeps running, but may lack permissions or depend on Kube-OVN", id(component));
    }
    for node in found.of_kind("Node").filter(|node| node["metadata"]["labels"]["kubernetes.io/os"] == "linux")
    {
        if !found.pods(&found.ovs).any(|pod| node_of(pod) == name(node)) {
            add("excluded-nodes", "Kube-OVN does not run there, but Weir would", id(node));
        }
    }
    let metadata = &found.controller["metadata"];
    let has = |key: &&str| metadata["labels"][key].is_string() || metadata["annotations"][key].is_string();
    if MANAGERS.iter().any(has) || is_charmed(found) || !items(&metadata["ownerReferences"]).is_empty() {
        add(
            "managed",
            "an operator or GitOps tool would reinstall Kube-OVN; suspend it",
            id(&found.controller),
        );
    }
    if !found.version().is_some_and(is_supported_version) {
        let image = text(container(&found.controller), "/image");
        add("version", "the image tag is not that of Kube-OVN 1.12 to 1.16", image.to_owned());
    }
    let entry = |(name, (consequence, objects)): (&str, (&str, _))| Unsupported {
        name: name.to_owned(),
        consequence: consequence.to_owned(),
        objects,
    };
    all.into_iter().map(entry).collect()
}

/// The objects whose traffic Weir's defaults would change.
pub(super) fn traffic_changes(found: &Installation) -> Vec<Unsupported> {
    let objects = found.resources.iter().chain(&found.consumers).chain(found.of_kind("ConfigMap")).cloned();
    let cluster = Snapshot::new(objects, &found.controller, namespace(&found.controller)).of_kube_ovn();

    let entry = |Change { name, consequence, remedy, objects }| Unsupported {
        name: name.to_owned(),
        consequence: format!("{consequence}; to avoid that, {remedy}"),
        objects,
    };
    changes::find(&cluster).into_iter().map(entry).collect()
}

/// Juju's charm reapplies Kube-OVN from outside the cluster, and marks only the nodes.
fn is_charmed(found: &Installation) -> bool {
    text(container(&found.controller), "/image").starts_with("rocks.canonical.com")
        || found.of_kind("Node").any(|node| node["metadata"]["labels"]["juju-application"].is_string())
}

/// Whether anything depends on one of [`FLAGS`].
fn is_used(found: &Installation, flags: &Flags, flag: &str) -> bool {
    flags.is_on(flag)
        && match flag {
            "cert-manager-ipsec-cert" => flags.is_on("enable-ovn-ipsec"),
            "enable-dns-name-resolver" => found.resources.iter().any(|it| kind(it) == "DNSNameResolver"),
            "enable-lb-svc" => found.all_workloads.iter().any(|it| name(it).starts_with("lb-svc-")),
            _ => true,
        }
}

/// The name and consequence of a reference that Kube-OVN accepts and Weir refuses.
fn refused_reference(found: &Installation, object: &Value) -> Option<(&'static str, &'static str)> {
    let target = |kind: &str, pointer| find(&found.resources, &format!("{kind}/{}", text(object, pointer)));
    match kind(object) {
        "Subnet" => {
            let labels = &target("Vpc", "/spec/vpc")?["metadata"]["labels"];
            (labels[crds::keys::VPC_EXTERNAL_LABEL] == "true")
                .then_some(("enable-external-vpc", EXTERNAL_VPC))
        }
        "VpcNatGateway" => {
            let mut gateways = text(target("Subnet", "/spec/subnet")?, "/spec/gateway").split_terminator(',');
            let is_own = |gateway| text(object, "/spec/lanIp").split(',').any(|ip| ip.trim() == gateway);
            gateways.any(is_own).then_some(("lanIp", LAN_IP))
        }
        _ => None,
    }
}

fn is_supported_version(tag: &str) -> bool {
    let mut numbers = tag.trim_start_matches('v').split('.');
    numbers.next() == Some("1") && matches!(numbers.next(), Some("12" | "13" | "14" | "15" | "16"))
}

/// What would make the switch fail. There is no override.
pub(super) fn problems(found: &Installation, derived: &Value, values: &Value) -> Vec<String> {
    [state_problems(found, values), manifest_problems(found, derived, values)].concat()
}

/// Those that only a running cluster shows.
fn state_problems(found: &Installation, values: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    let key = values["ovn"]["nodeLabel"]["key"].as_str().unwrap_or(MEMBER_LABEL.0);
    let value = values["ovn"]["nodeLabel"]["value"].as_str().unwrap_or(MEMBER_LABEL.1);
    for workload in found.workloads() {
        let unready: Vec<_> = found.pods(workload).filter(|pod| !is_ready(pod)).map(describe).collect();
        if app(workload).is_empty() {
            problems.push(format!("the pods of {} have no `app` label", id(workload)));
        } else if !unready.is_empty() {
            problems.push(format!("{} is not healthy: {}", id(workload), abridged(&unready)));
        }
    }
    let (members, nodes) = (found.members(), found.member_nodes());
    let running = found.pods(&found.central).filter(|pod| nodes.iter().any(|node| node == node_of(pod)));
    if running.count() != members.len() {
        problems.push(format!("ovn-central does not run on each of its members, {}", members.join(", ")));
    }
    for node in found.of_kind("Node") {
        let (labelled, node) = (node["metadata"]["labels"][key] == value, name(node));
        let (state, label) = match (nodes.iter().any(|member| member == node), labelled) {
            (true, false) => ("holds the databases but is not", format!("{key}={value}")),
            (false, true) => ("does not hold the databases but is", format!("{key}-")),
            _ => continue,
        };
        problems.push(format!(
            "node {node} {state} labelled for ovn-central; run `kubectl label node {node} {label}`, or set ovn.nodeLabel"
        ));
    }
    problems
}

/// Those that the manifests show.
pub(super) fn manifest_problems(found: &Installation, derived: &Value, values: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    if host_path(&found.central, "/etc/ovn").is_none() {
        problems
            .push("ovn-central does not keep its databases in a hostPath volume, as Weir does".to_owned());
    }
    for (variable, port) in
        [("NB_PORT", "6641"), ("SB_PORT", "6642"), ("NB_CLUSTER_PORT", "6643"), ("SB_CLUSTER_PORT", "6644")]
    {
        if env(&found.central, variable).is_some_and(|value| value != port) {
            problems.push(format!("ovn-central sets {variable}, but Weir always uses port {port}"));
        }
    }
    // Both sides of the switch must find the same data and reach the same servers. Weir's pinger has the
    // name of the one that is removed.
    for pointer in [
        "/ovn/members",
        "/tls/secretName",
        "/ipsec/enabled",
        "/dpdk/enabled",
        "/networking/secondary",
        "/hostPaths/ovnData",
        "/hostPaths/ovsData",
        "/monitoring",
        "/ovn/volume",
        "/ovn/external",
        "/interconnection",
    ] {
        if derived.pointer(pointer) != values.pointer(pointer) {
            let key = pointer[1..].replace('/', ".");
            problems.push(format!("--values changes {key}; change it after the migration"));
        }
    }
    problems
}

/// Compares a running database's schema with the one in Weir's image. Returns the columns that Weir's OVN
/// does not know, or an error if it could not use the database.
pub(super) fn compare_schemas(running: &Value, new: &Value, clustered: bool) -> Result<Vec<String>, String> {
    let only_in = |a: &Value, b: &Value| {
        let mut columns = Vec::new();
        for (table, content) in a["tables"].as_object().into_iter().flatten() {
            let all = content["columns"].as_object().into_iter().flat_map(|columns| columns.keys());
            let missing = all.filter(|column| b["tables"][table]["columns"][column].is_null());
            columns.extend(missing.map(|column| format!("{}/{table}.{column}", text(a, "/name"))));
        }
        columns
    };
    let version =
        |schema| text(schema, "/version").split('.').map(|n| n.parse().ok()).collect::<Vec<Option<u32>>>();
    let missing = only_in(new, running);
    // A Raft database is converted only to a higher version.
    if clustered && !missing.is_empty() && version(new) <= version(running) {
        return Err(format!(
            "the database lacks {}, and its schema {} cannot be upgraded to the image's {}; use an image with a newer OVN",
            abridged(&missing),
            text(running, "/version"),
            text(new, "/version"),
        ));
    }
    Ok(only_in(running, new))
}
