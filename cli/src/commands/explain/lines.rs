//! The lines about an object's fields, addresses and links.

use std::collections::BTreeMap;

use anyhow::Result;
use crds::keys;
use crds::service_link::EXPORT_SUFFIX;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::Value;

use super::Lines;
use crate::cluster::{Cluster, MetaExt, Nic, Object};
use crate::util::json::{decode, field, items};
use crate::util::text::render;

/// The main fields, in whichever kind has them.
pub(super) fn describe(object: &Object, lines: &mut Lines) {
    let fields = [
        ("Node", "/spec/nodeName"),
        ("VPC", "/spec/vpc"),
        ("Subnet", "/spec/subnet"),
        ("CIDR", "/spec/cidrBlock"),
        ("Gateway", "/spec/gateway"),
        ("Egress", "/spec/gatewayType"),
        ("VLAN", "/spec/vlan"),
        ("ClusterIP", "/spec/clusterIP"),
        ("Groups", "/metadata/annotations/ovn.kubernetes.io~1security_groups"),
        ("VIP", "/spec/vip"),
        ("Ports", "/status/ports"),
        ("OvnEip", "/spec/ovnEip"),
        ("EIP", "/spec/eip"),
        ("Address", "/status/ip"),
        ("Gateway", "/spec/natGwDp"),
        ("Gateway", "/status/natGwDp"),
        ("Workload", "/status/workload/name"),
    ];
    lines.extend(fields.map(|(label, pointer)| (label, field(&object.0, pointer).to_owned())));
    let ingress = items(&object.0["status"]["loadBalancer"]["ingress"]).filter_map(|it| it["ip"].as_str());
    lines.push(("Public", ingress.collect::<Vec<_>>().join(" ")));
    if let Some(crds::ServiceOffer { spec, status, .. }) = object.downcast() {
        lines.extend([
            ("Service", spec.service),
            ("Class", status.class),
            ("Tenants", status.tenants.join(", ")),
        ]);
    }
    if let Some(crds::TenantNetwork { status, .. }) = object.downcast() {
        lines.extend([("VPC", status.vpc), ("Subnet", status.subnet), ("CIDR", status.cidr)]);
        lines.extend([("External", status.external_ips), ("Namespaces", status.namespaces.join(", "))]);
        lines.push(("Peers", status.peers.join(", ")));
    }
}

/// The service link of a Vpc or TenantNetwork, or the one that exports a Service.
pub(super) fn service_link(
    cluster: &Cluster,
    object: &Object,
    metadata: &ObjectMeta,
    lines: &mut Lines,
) -> Result<()> {
    let vpc = match object.kind() {
        "Vpc" => metadata.name(),
        "TenantNetwork" => field(&object.0, "/status/vpc"),
        "Service" => metadata.annotation(keys::VPC).unwrap_or_default(),
        _ => return Ok(()),
    };
    let Some(link) = cluster.service_link(vpc)? else { return Ok(()) };
    let Some(Object(vpc)) = cluster.find_any("vpcs.kubeovn.io", "", vpc)? else { return Ok(()) };
    let texts = |list: &Value| Vec::from_iter(items(list).filter_map(Value::as_str).map(String::from));
    let settings = &vpc["spec"]["serviceLink"];
    let exported = texts(&vpc["spec"]["exportedServices"]);
    let whole_namespace = format!("{}/*", metadata.namespace.as_deref().unwrap_or_default());
    if object.kind() != "Service" {
        lines.push(("Shared", texts(&settings["sharedServices"]).join(", ")));
        lines.push(("Exported", exported.join(", ")));
        if settings["natOutgoing"] == true {
            lines.push(("Outside", format!("through node {}", link.node)));
            lines.push(("Private", texts(&settings["privateCIDRs"]).join(", ")));
            lines.push(("Blocked", texts(&settings["blockedCIDRs"]).join(", ")));
        }
    } else if exported.contains(&metadata.full_name()) || exported.contains(&whole_namespace) {
        lines.push(("Exported", format!("Service {}{EXPORT_SUFFIX} lists its pods", metadata.name())));
    } else {
        lines.push(("Exported", "no; only its own network reaches it".into()));
        return Ok(());
    }
    let mut clients = decode::<crds::ExportClients>(&settings["exportTo"]).listed();
    clients.extend((settings["exportTo"]["hostNetwork"] == true).then(|| "the host network".into()));
    lines.push(("Clients", clients.join(", ")));
    lines.push(("Link", format!("{} on node {}", link.addresses.join(" "), link.node)));
    Ok(())
}

/// The addresses of a LoadBalancer Service, and who announces them.
pub(super) fn load_balancer(cluster: &Cluster, vip: &str, lines: &mut Lines) -> Result<()> {
    let Some(crds::Vip { metadata, spec, status }) = cluster.find("", vip)? else { return Ok(()) };
    let value = |key| metadata.annotation(key).filter(|text| !text.is_empty());
    let pool =
        value(keys::IP_POOL).map_or(format!("Subnet {}", spec.subnet), |pool| format!("IPPool {pool}"));
    let ips = [status.v4_ip, status.v6_ip].join(" ");
    lines.push(("External", format!("{} from {pool}, held by Vip {vip}", ips.trim())));
    lines.extend(
        value(keys::LAYER2_NODES).map(|nodes| ("ARP", format!("by the first node that is up of {nodes}"))),
    );
    lines.extend(
        value(keys::LAYER2_PROBERS)
            .map(|nodes| ("ARP", format!("waits for {nodes} to check that no host has the address"))),
    );
    lines.extend(value(keys::BGP_NODES).map(|nodes| ("BGP", format!("from {nodes}"))));
    Ok(())
}

pub(super) fn address(metadata: &ObjectMeta, provider: &str) -> Option<String> {
    let value = |name| metadata.annotation(&keys::pod_key(provider, name));
    let [subnet, mac] = ["logical_switch", "mac_address"].map(|name| value(name).unwrap_or("-"));
    let vpc = value("logical_router").map(|vpc| format!(" of Vpc {vpc}")).unwrap_or_default();
    Some(format!("{} in Subnet {subnet}{vpc}, MAC {mac}", value("ip_address")?))
}

/// One line per interface of a pod, or for `only` one.
pub(super) fn interfaces_of(pod: &Pod, only: Option<&Nic>, lines: &mut Lines) {
    let mut owners = pod.metadata.owner_references.iter().flatten();
    lines.extend(owners.find(|it| it.kind == "VirtualMachineInstance").map(|it| ("VM", it.name.clone())));
    for nic in only.map_or_else(|| Nic::all(pod), |nic| vec![nic.clone()]) {
        match address(&pod.metadata, &nic.provider) {
            Some(text) if nic.provider == keys::DEFAULT_PROVIDER => lines.push(("Address", text)),
            Some(text) => {
                let name =
                    if nic.name.is_empty() { String::new() } else { format!(", interface {}", nic.name) };
                lines.push(("Secondary", format!("{text}{name}, provider {}", nic.provider)));
            }
            None if only.is_some() => {
                lines.push(("Interface", format!("{} has no address from Weir", nic.name)))
            }
            None => {}
        }
    }
}

/// The addresses of a stopped VM.
pub(super) fn retained(cluster: &Cluster, vm: &ObjectMeta, lines: &mut Lines) -> Result<()> {
    lines.push(("State", "not running".into()));
    for crds::Ip { spec, .. } in cluster.list_all()? {
        if (&*spec.pod_type, &*spec.namespace, &*spec.pod_name)
            == ("VirtualMachine", vm.namespace(), vm.name())
        {
            lines.push((
                "Retained",
                format!("{} in Subnet {}, MAC {}", spec.ip_address, spec.subnet, spec.mac_address),
            ));
        }
    }
    Ok(())
}

/// Counts an object's rows by their state.
pub(super) fn rows(answer: &Value) -> String {
    let mut states = BTreeMap::<_, usize>::new();
    for row in items(&answer["units"]).flat_map(|unit| items(&unit["rows"])) {
        *states.entry(field(row, "/state")).or_default() += 1;
    }
    let states: Vec<_> = states.iter().map(|(state, count)| format!("{count} {state}")).collect();
    format!(
        "{}; details with --verbose",
        if states.is_empty() { "none of its own".to_owned() } else { states.join(", ") }
    )
}

/// What a node's daemon says about a pod.
pub(super) fn interfaces(answer: &Value, lines: &mut Lines) {
    lines.push(("Waiting", [field(answer, "/add/reason"), field(answer, "/add/fails")].concat()));
    for it in items(&answer["interfaces"]) {
        let (name, state) = (field(it, "/name"), field(it, "/link_state"));
        lines.push((
            "Interface",
            format!("{name}, {state}, OpenFlow port {} {}", it["ofport"], field(it, "/error")),
        ));
    }
    let limits =
        items(&answer["interfaces"]).chain([answer]).map(|it| &it["limits"]).filter(|it| it.is_object());
    lines.extend(
        limits.map(|limits| ("Limits", render(limits).split_whitespace().collect::<Vec<_>>().join(" "))),
    );
}
