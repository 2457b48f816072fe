//! Chooses the chart values. Those that the user has given stay.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use k8s_openapi::api::core::v1::Node;
use serde_json::{Value, json};

use super::found::{Distribution, Found, cidrs};
use super::{Findings, addresses};
use crate::cluster::MetaExt;
use crate::util::json::{field, items};
use crate::util::output::first_few;

const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";

pub(crate) struct Choice {
    pub(crate) values: Value,
    /// The label of the database nodes, as `KEY=VALUE`.
    pub(crate) label: String,
    /// The database nodes that lack it.
    pub(crate) unlabelled: Vec<String>,
}

pub(crate) fn choose(found: &Found, given: Value, findings: &mut Findings) -> Result<Choice> {
    let mut effective = crate::manifests::defaults()?;
    json_patch::merge(&mut effective, &given);

    let key = field(&effective, "/ovn/nodeLabel/key");
    let value = field(&effective, "/ovn/nodeLabel/value");
    let is_labelled = |node: &Node| node.metadata.label(key) == Some(value);
    let members = members(found, &effective, &is_labelled, findings)?;
    let addresses: Vec<_> = members.iter().filter_map(|node| internal_ips(node).next()).collect();

    let mut networking = addresses::choose(found, &given, findings)?;
    networking["datapath"] = datapath(found, &given, &effective, findings).into();

    let mut values = json!({});
    let chosen = json!({
        "ovn": (!members.is_empty()).then(|| json!({"members": addresses})),
        "networking": networking,
        "hostPaths": host_paths(found, &given, &effective, findings),
        "agent": cluster_dns(found).map(|servers| json!({"clusterDNS": servers})),
        "tenantNetworks": found.has_policies.then(|| json!({"dnsPolicy": true})),
    });
    // Merging drops the nulls.
    json_patch::merge(&mut values, &chosen);
    json_patch::merge(&mut values, &given);

    let unlabelled =
        members.iter().filter(|node| !is_labelled(node)).map(|node| node.metadata.name().to_owned());
    Ok(Choice { values, label: format!("{key}={value}"), unlabelled: unlabelled.collect() })
}

/// The ranges in `networking.previousPodCIDRs`.
pub(crate) fn previous_cidrs(values: &Value) -> Vec<IpNet> {
    items(&values["networking"]["previousPodCIDRs"]).filter_map(Value::as_str).flat_map(cidrs).collect()
}

pub(crate) fn internal_ips(node: &Node) -> impl Iterator<Item = IpAddr> {
    let addresses = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    addresses.filter(|address| address.type_ == "InternalIP").flat_map(|address| address.address.parse())
}

/// The nodes that run the databases: the given ones, the labelled ones, or else one or three of the control plane.
fn members<'a>(
    found: &'a Found,
    effective: &Value,
    is_labelled: &dyn Fn(&Node) -> bool,
    findings: &mut Findings,
) -> Result<Vec<&'a Node>> {
    if items(&effective["ovn"]["external"]["hosts"]).next().is_some() {
        return Ok(Vec::new());
    }

    let mut members: Vec<&Node> = Vec::new();
    for text in items(&effective["ovn"]["members"]).filter_map(Value::as_str) {
        let has_address = |node: &&Node| internal_ips(node).any(|ip| text.trim().parse() == Ok(ip));
        let node = found.nodes.iter().find(has_address);
        let node = node.with_context(|| format!("ovn.members: no node has the InternalIP {text}"))?;
        if !members.contains(&node) {
            members.push(node);
        }
    }

    let labelled: Vec<_> = found.nodes.iter().filter(|node| is_labelled(node)).collect();
    if members.is_empty() {
        members = if labelled.is_empty() { suitable(found) } else { labelled.clone() };
    }

    let count = members.len();
    ensure!([1, 3, 5].contains(&count), "{count} nodes are to run the databases; choose 1, 3 or 5");
    for node in labelled.iter().filter(|node| !members.contains(node)) {
        let name = node.metadata.name();
        findings
            .problems
            .push(format!("node {name} has the label of ovn.members, but is not one; remove the label"));
    }
    Ok(members)
}

fn suitable(found: &Found) -> Vec<&Node> {
    let all: Vec<_> = found.reachable_nodes().filter(|node| internal_ips(node).next().is_some()).collect();
    let control_plane: Vec<_> =
        all.iter().copied().filter(|node| node.metadata.label(CONTROL_PLANE).is_some()).collect();

    let mut candidates = if control_plane.is_empty() { all } else { control_plane };
    candidates.truncate(if candidates.len() < 3 { 1 } else { 3 });
    candidates
}

/// The kernel's, unless no node has it.
fn datapath(found: &Found, given: &Value, effective: &Value, findings: &mut Findings) -> &'static str {
    let tunnel = field(effective, "/networking/tunnelType").trim().to_lowercase();
    let modules = ["openvswitch", &tunnel].into_iter().filter(|module| *module != "stt");
    let lacking = |module: &str| found.nodes_where(|survey| !survey.has("feature", module));

    let asked = field(given, "/networking/datapath").trim().to_lowercase();
    let missing = modules.clone().find(|module| lacking(module).len() == found.surveys.len());
    let is_userspace = asked == "netdev" || (asked.is_empty() && missing.is_some());

    if let Some(module) = missing.filter(|_| asked.is_empty()) {
        findings.warnings.push(format!(
            "the nodes' kernel lacks the module {module}, so Weir uses the userspace datapath, which is slower and \
             cannot encrypt; for the kernel's, {}",
            remedy(found, module)
        ));
    }

    let mut needed = if is_userspace { vec!["tun"] } else { modules.collect() };
    if effective["networking"]["secondary"] != true {
        needed.extend(["ipset", "xt_set"]);
    }
    for module in needed {
        let nodes = lacking(module);
        if !nodes.is_empty() {
            let nodes = first_few(&nodes, 3);
            findings
                .problems
                .push(format!("the kernel of {nodes} lacks the module {module}; {}", remedy(found, module)));
        }
    }

    if is_userspace { "netdev" } else { "system" }
}

fn remedy(found: &Found, module: &str) -> String {
    let name = if module == "ipset" { "ip_set_hash_net" } else { module };
    match found.distribution {
        Distribution::Talos => format!("add {name} to machine.kernel.modules"),
        _ => format!("install it and run `modprobe {name}` (RHEL has it in kernel-modules-extra)"),
    }
}

/// The paths that differ from the chart's.
fn host_paths(found: &Found, given: &Value, effective: &Value, findings: &mut Findings) -> Option<Value> {
    let mut paths = serde_json::Map::new();

    for key in ["cniBin", "cniConf", "kubelet"].into_iter().filter(|key| given["hostPaths"][key].is_null()) {
        let used: BTreeSet<_> = found.surveys.values().flat_map(|survey| survey.all(key)).collect();
        match Vec::from_iter(used)[..] {
            [] => {}
            [path] if effective["hostPaths"][key] == path => {}
            [path] => drop(paths.insert(key.into(), path.into())),
            ref several => findings.problems.push(format!(
                "the nodes need different values of hostPaths.{key}: {}; configure them alike",
                several.join(", ")
            )),
        }
    }

    let is_talos = found.distribution == Distribution::Talos;
    if is_talos || !found.nodes_where(|survey| survey.has("read-only", "/etc")).is_empty() {
        paths.insert("ovnData".into(), "/var/lib/ovn".into());
        paths.insert("ovsData".into(), "/var/lib/openvswitch".into());
    }
    if is_talos {
        paths.extend(["modules", "dbus"].map(|key| (key.into(), "".into())));
    }

    (!paths.is_empty()).then(|| paths.into())
}

/// The servers that the kubelets give to pods, if the daemon would not find them by their label.
fn cluster_dns(found: &Found) -> Option<BTreeSet<&str>> {
    let mut servers: BTreeSet<_> =
        found.surveys.values().flat_map(|survey| survey.all("nameserver")).collect();
    let labelled: BTreeSet<_> = found.dns_addresses().collect();

    // Without a cluster domain, they are the node's own.
    let has_cluster_dns = found.surveys.values().any(|survey| survey.all("domain").next().is_some());
    if !has_cluster_dns || servers.is_subset(&labelled) {
        return None;
    }

    servers.extend(labelled);
    Some(servers)
}
