//! Finds what would compete with Weir, or keep it from working.

use std::collections::BTreeSet;

use serde_json::Value;

use super::Findings;
use super::found::{Distribution, Found};
use crate::cluster::{MetaExt, NodeExt};
use crate::util::json::field;
use crate::util::output::first_few;

/// The beginnings of the names of other network plugins' DaemonSets.
const PLUGINS: [&str; 9] = [
    "antrea-agent",
    "aws-node",
    "calico-node",
    "canal",
    "kindnet",
    "kube-flannel",
    "ovnkube-node",
    "rke2-canal",
    "weave-net",
];
/// The same for programs that may only enforce NetworkPolicies.
const POLICY_CONTROLLERS: [&str; 2] = ["kube-router", "kube-network-policies"];

pub(crate) fn check(found: &Found, values: &Value, findings: &mut Findings) {
    if values["networking"]["secondary"] != true {
        other_plugins(found, values, findings);
        bundled_with_k3s(found, findings);
    }
    check_surroundings(found, findings);
}

/// The checks that do not concern other network plugins.
pub(crate) fn check_surroundings(found: &Found, findings: &mut Findings) {
    load_balancers(found, findings);
    nodes(found, findings);
    tenants(found, findings);
}

fn daemon_sets<'a>(
    found: &'a Found,
    matches: impl Fn(&str) -> bool + 'a,
) -> impl Iterator<Item = String> + 'a {
    let wanted = found.daemon_sets.iter().filter(move |it| matches(field(it, "/metadata/name")));
    wanted.map(|it| format!("DaemonSet {}/{}", field(it, "/metadata/namespace"), field(it, "/metadata/name")))
}

fn other_plugins(found: &Found, values: &Value, findings: &mut Findings) {
    let remedy = match found.distribution {
        Distribution::K3s => "start k3s with --flannel-backend=none",
        Distribution::Rke2 => "set `cni: none` in RKE2's configuration",
        Distribution::Talos => {
            "delete the KubeFlannelCNIConfig document, or before Talos 1.14 set cluster.network.cni.name to none"
        }
        Distribution::Other => "create the cluster without one (kind: disableDefaultCNI)",
    };
    let mut report = |subject: String| {
        findings.problems.push(format!(
            "{subject} belongs to another network plugin; {remedy}, switch with `weir migrate-cni`, or run Weir beside it with networking.secondary=true"
        ));
    };

    // Cilium can also be chained behind Weir.
    let is_chained = values["agent"]["cniChain"].is_object() || values["agent"]["cniConfName"].is_string();
    let is_plugin = |name: &str| {
        PLUGINS.iter().any(|start| name.starts_with(start) && !name.contains("termination"))
            || (name == "cilium" && !is_chained)
    };
    daemon_sets(found, is_plugin).for_each(&mut report);

    let files: BTreeSet<_> = found.surveys.values().flat_map(|survey| survey.all("cni-file")).collect();
    let is_harmless = |file: &str| file.contains("multus") || file.contains("kube-ovn") || is_chained;
    for file in files.into_iter().filter(|file| !is_harmless(file)) {
        let nodes = found.nodes_where(|survey| survey.has("cni-file", file));
        report(format!("the file {file} on {}", first_few(&nodes, 3)));
    }

    policy_controllers(found, findings);
}

pub(crate) fn policy_controllers(found: &Found, findings: &mut Findings) {
    for controller in
        daemon_sets(found, |name| POLICY_CONTROLLERS.iter().any(|start| name.starts_with(start)))
    {
        findings.problems.push(format!("{controller} would enforce NetworkPolicies beside Weir; remove it"));
    }
}

/// These run inside k3s, so only its arguments show them.
pub(crate) fn bundled_with_k3s(found: &Found, findings: &mut Findings) {
    if found.distribution != Distribution::K3s || found.server_arguments().is_none() {
        return;
    }

    if found.server_option("--flannel-backend").last().is_none_or(|backend| backend != "none") {
        findings.problems.push("k3s runs Flannel; start its servers with --flannel-backend=none".into());
    }

    if found.has_policy_controller() {
        findings.problems.push(
            "k3s runs its own policy controller; start its servers with --disable-network-policy".into(),
        );
    }
}

/// They compete only once Weir has a pool.
fn load_balancers(found: &Found, findings: &mut Findings) {
    const EFFECT: &str = "would claim the same LoadBalancer Services as Weir's pools";

    let is_k3s = found.distribution == Distribution::K3s && found.server_arguments().is_some();
    if is_k3s && !found.server_option("--disable").iter().any(|it| it == "servicelb") {
        findings.warnings.push(format!(
            "k3s's ServiceLB {EFFECT}; before you create one, start k3s with --disable=servicelb"
        ));
    }

    let is_speaker = |set: &&Value| {
        let labels = set["metadata"]["labels"].to_string();
        labels.contains("metallb") && labels.contains("speaker")
    };
    if found.daemon_sets.iter().any(|set| is_speaker(&set)) {
        findings.warnings.push(format!("MetalLB {EFFECT}; `weir convert-metallb` takes its pools over"));
    }
}

fn nodes(found: &Found, findings: &mut Findings) {
    let with_switch = found.nodes_where(|survey| survey.has("process", "ovs-vswitchd"));
    if !with_switch.is_empty() {
        let nodes = first_few(&with_switch, 3);
        findings.problems.push(format!("another Open vSwitch runs on {nodes}; stop and disable it"));
    }

    let without_proxy = found.nodes_where(|survey| survey.has("unreachable", "kubernetes"));
    if !without_proxy.is_empty() {
        findings.problems.push(format!(
            "the Service kubernetes is unreachable from {}; repair kube-proxy, or replace it with \
             --set agent.kubeProxyReplacement=true,apiServer.host=ADDRESS",
            first_few(&without_proxy, 3)
        ));
    }

    let down: Vec<_> =
        found.nodes.iter().filter(|node| !node.is_reachable()).map(|it| it.metadata.name()).collect();
    if !down.is_empty() {
        findings.problems.push(format!(
            "{} did not report and could not be checked; start or delete such nodes",
            first_few(&down, 3)
        ));
    }
}

/// What a TenantNetworkClass or its users must take into account.
fn tenants(found: &Found, findings: &mut Findings) {
    let is_disabled = found.server_option("--egress-selector-mode").iter().any(|mode| mode == "disabled");
    if found.server_arguments().is_some() && !is_disabled {
        findings.warnings.push(format!(
            "{} calls webhooks at their pods' addresses; for webhooks inside tenants' networks, start it with \
             --egress-selector-mode=disabled",
            found.distribution
        ));
    }
}
