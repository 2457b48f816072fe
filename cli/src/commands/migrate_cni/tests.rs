use k8s_openapi::api::core::v1::Pod;
use rstest::rstest;
use serde_json::{Value, json};

use super::record::Side;
use super::report::Report;
use super::snapshot::Snapshot;
use super::{eviction, plan, switch};
use crate::cluster::MetaExt;
use crate::setup::found::Found;
use crate::setup::tests::{cluster, k3s};

const FLANNEL: &str = "cni-type flannel\nFLANNEL_NETWORK 10.16.0.0/16\n";

fn snapshot(mut found: Found, daemon_set: &str, lines: &str) -> Snapshot {
    found.daemon_sets.push(json!({"metadata": {"name": daemon_set}}));
    for survey in found.surveys.values_mut() {
        survey.0 += "cni-name old\ncni-type portmap\nnode-link eth0\nmtu-of-eth0 1500\npod-mtu 1450\n";
        survey.0 += lines;
    }
    Snapshot { found, ..Snapshot::default() }
}

fn flannel(lines: &str) -> Snapshot {
    snapshot(cluster(2, 1, &json!({})), "kube-flannel-ds", &format!("{FLANNEL}{lines}"))
}

fn cilium(changes: &[(&str, &str)]) -> Snapshot {
    let suitable = [("ipam", "cluster-pool"), ("unmanaged-pod-watcher-interval", "0")];
    let cilium =
        suitable.iter().chain(changes).map(|(key, value)| ((*key).into(), (*value).into())).collect();
    let cilium_subnets = vec!["10.0.0.0/24".parse().unwrap(), "10.0.1.0/24".parse().unwrap()];
    Snapshot {
        cilium,
        cilium_subnets,
        ..snapshot(cluster(2, 1, &json!({})), "cilium", "cni-type cilium-cni\n")
    }
}

/// The values once a cluster has left Flannel.
pub(crate) fn final_values() -> Value {
    let mut record = plan::make(&flannel(""), json!({}), "kube-system", false).unwrap().record;
    json_patch::merge(&mut record.values, &record.final_values);
    record.values
}

fn report(snapshot: &Snapshot) -> Report {
    plan::make(snapshot, json!({}), "kube-system", false).unwrap().report
}

fn differences(snapshot: &Snapshot) -> Vec<String> {
    report(snapshot).differences.iter().map(|it| format!("{} {}", it.name, it.objects.join(","))).collect()
}

/// A ready pod, whose ReplicaSet is the name up to the dash.
fn pod(name: &str, changes: Value) -> Pod {
    let app = name.split('-').next();
    let owner =
        json!({"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": app, "uid": app, "controller": true});
    let mut pod = json!({
        "metadata": {"name": name, "namespace": "shop", "labels": {"app": app}, "ownerReferences": [owner]},
        "status": {"podIPs": [{"ip": "10.16.1.2"}], "conditions": [{"type": "Ready", "status": "True"}]},
    });
    json_patch::merge(&mut pod, &changes);
    serde_json::from_value(pod).unwrap()
}

fn with_policy(mut snapshot: Snapshot, peer: Value) -> Snapshot {
    let policy = json!({"metadata": {"name": "p"}, "spec": {"ingress": [{"from": [peer]}]}});
    snapshot.policies.push(serde_json::from_value(policy).unwrap());
    snapshot
}

#[rstest]
#[case(flannel(""), "10.17.0.0/16")]
#[case(cilium(&[]), "10.16.0.0/16")]
fn weir_gets_a_range_beside_the_previous_one(#[case] snapshot: Snapshot, #[case] range: &str) {
    let report = report(&snapshot);

    assert!(report.verdict().is_ok(), "{report:?}");
    assert_eq!(report.values["networking"]["podCIDR"], range);
    assert!(report.text().unwrap().contains("MTU changes from 1450 to 1400"));
}

#[rstest]
#[case(flannel("cni-type multus\n"), json!({}), "runs flannel, multus")]
#[case(snapshot(cluster(1, 1, &json!({})), "canal", "cni-type calico\n"), json!({}), "DaemonSet was not found")]
#[case(flannel("tunnel-port 6081\n"), json!({}), "tunnelType=vxlan")]
#[case(flannel("cni-file /etc/cni/net.d/00-flannel.conf\n"), json!({}), "would hide")]
#[case(flannel(""), json!({"networking": {"podCIDR": "10.16.8.0/24"}}), "overlaps podCIDR")]
#[case(flannel(""), json!({"networking": {"previousPodCIDRs": ["10.16"]}}), "is not a CIDR")]
#[case(flannel(""), json!({"networking": {"datapath": "netdev"}}), "take the nodes' link away")]
#[case(cilium(&[("cni-exclusive", "true")]), json!({}), "cni.exclusive=false")]
#[case(flannel(""), json!({"networking": {"previousPodCIDRs": ["192.0.0.0/8"]}}), "contains the node address")]
#[case(cilium(&[("ipam", "eni")]), json!({}), "unknown setup")]
fn an_unknown_or_conflicting_setup_is_refused_even_with_force(
    #[case] snapshot: Snapshot,
    #[case] given: Value,
    #[case] expected: &str,
) {
    let refusal = match plan::make(&snapshot, given, "kube-system", true) {
        Ok(plan) => plan.report.problems.join("\n"),
        Err(error) => error.to_string(),
    };
    assert!(refusal.contains(expected), "{refusal}");
}

#[test]
fn a_plugin_that_is_not_ready_everywhere_is_refused() {
    let mut snapshot = flannel("");
    snapshot.found.daemon_sets[0]["status"] = json!({"desiredNumberScheduled": 2, "numberReady": 1});

    assert_eq!(
        report(&snapshot).problems,
        ["Flannel is not ready on 1 node(s); repair or delete them first"]
    );
}

#[test]
fn a_node_with_pods_needs_the_daemon() {
    let on = |node: &str| pod("web", json!({"spec": {"nodeName": node}}));
    let pending = pod("web", json!({"status": {"podIPs": null}}));

    assert_eq!(switch::without_daemon(&[on("n1"), on("n2"), pending], &["n1".into()].into()), ["n2"]);
}

#[test]
fn calico_needs_an_explicit_allow() {
    let mut snapshot =
        snapshot(cluster(1, 1, &json!({})), "calico-node", "cni-type calico\ncni-type calico-ipam\n");
    snapshot.vendor_objects = vec![
        json!({"kind": "IPPool", "spec": {"cidr": "192.168.0.0/16", "natOutgoing": true}}),
        json!({"kind": "GlobalNetworkPolicy", "metadata": {"name": "deny"}}),
    ];

    let mut report = report(&snapshot);
    assert!(report.verdict().unwrap_err().to_string().ends_with("--allow calico,vendor-objects"));
    report.allow(&["calico".into(), "vendor-objects".into()]);
    assert!(report.verdict().is_ok());
}

#[rstest]
#[case(flannel(""), json!({"podSelector": {}}), &["dormant-policies p"])]
#[case(snapshot(k3s(&["--disable-network-policy"]), "", FLANNEL), json!({"podSelector": {}}), &["dormant-policies p"])]
#[case(snapshot(k3s(&[]), "", FLANNEL), json!({"ipBlock": {"cidr": "10.0.0.0/8"}}), &[])]
#[case(snapshot(k3s(&[]), "", FLANNEL), json!({"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.16.0.0/16"]}}), &["address-blocks p"])]
#[case(cilium(&[]), json!({"podSelector": {}}), &["policy-peers p"])]
#[case(cilium(&[]), json!({"ipBlock": {"cidr": "0.0.0.0/0"}}), &["policy-peers p", "address-blocks p"])]
fn policies_that_change_are_named(
    #[case] snapshot: Snapshot,
    #[case] peer: Value,
    #[case] expected: &[&str],
) {
    assert_eq!(differences(&with_policy(snapshot, peer)), expected);
}

#[test]
fn pods_that_an_eviction_loses_or_cannot_remove_are_named() {
    let mut snapshot = flannel("");
    snapshot.pods = vec![
        pod("bare", json!({"metadata": {"ownerReferences": null}})),
        pod("cache", json!({"spec": {"volumes": [{"name": "v", "emptyDir": {}}]}})),
        pod("db", json!({})),
        pod("web", json!({})),
    ];
    for (app, allowed) in [("db", 0), ("web", 1)] {
        let spec = json!({"selector": {"matchLabels": {"app": app}}});
        let budget = json!({"metadata": {"namespace": "shop"}, "spec": spec, "status": {"disruptionsAllowed": allowed}});
        snapshot.budgets.push(serde_json::from_value(budget).unwrap());
    }

    assert_eq!(differences(&snapshot), ["bare-pods shop/bare", "empty-dirs shop/cache", "budgets shop/db"]);
}

#[rstest]
#[case("globalnetworkpolicies.crd.projectcalico.org", true)]
#[case("globalnetworkpolicies.projectcalico.org", true)]
#[case("ipamblocks.projectcalico.org", false)]
fn both_of_calicos_groups_have_settings(#[case] definition: &str, #[case] expected: bool) {
    assert_eq!(super::snapshot::is_setting(definition), expected);
}

/// Rounds of evictions, in which each workload wants this many pods. Each returns the evicted pods and what it waits for.
fn rounds(desired: Option<usize>) -> impl FnMut(&[Pod]) -> Vec<String> {
    let mut record = plan::make(&flannel(""), json!({}), "kube-system", false).unwrap().record;
    move |pods| {
        let leaving: Vec<_> = pods.iter().filter(|pod| !pod.metadata.name().ends_with("new")).collect();
        let round = eviction::round(pods, &leaving, Side::Weir, &mut record, |_| Ok(desired)).unwrap();
        let evicted = round.evict.iter().map(|pod| pod.metadata.name().to_owned());
        evicted.chain(round.waiting.iter().map(ToString::to_string)).collect()
    }
}

#[rstest]
#[case(Some(3), "ReplicaSet shop/web has 2 of its 3 pods; see its events")]
#[case(
    None,
    "ReplicaSet shop/web has 2 of its former 3 pods; if it was scaled down, restart its old pods yourself"
)]
#[case::scaled_down(Some(2), "web-2")]
fn evictions_wait_for_a_replacement_that_is_not_created(
    #[case] desired: Option<usize>,
    #[case] expected: &str,
) {
    let pods = ["web-1", "web-2", "web-3"].map(|name| pod(name, json!({})));
    let mut round = rounds(desired);

    assert_eq!(round(&pods), ["web-1"]);
    assert_eq!(round(&pods[1..]), [expected]);
}

#[test]
fn a_workload_without_any_pod_is_still_awaited() {
    let mut round = rounds(Some(1));

    assert_eq!(round(&[pod("web-1", json!({}))]), ["web-1"]);
    assert_eq!(round(&[]), ["ReplicaSet shop/web has 0 of its 1 pods; see its events"]);
}

#[test]
fn a_workload_loses_one_ready_pod_at_a_time() {
    let ready = |name: &str| pod(name, json!({}));
    let unready = |name: &str| pod(name, json!({"status": {"conditions": []}}));
    let mut round = rounds(Some(1));

    assert_eq!(round(&[ready("web-1"), ready("web-2"), unready("broken-1")]), ["web-1", "broken-1"]);
    assert_eq!(round(&[unready("web-new"), ready("web-2")]), ["pod shop/web-new is not ready"]);
    assert_eq!(round(&[ready("web-new"), ready("web-2"), unready("broken-new")]), ["web-2"]);
    assert_eq!(round(&[ready("web-new"), unready("broken-new")]), [""; 0], "it was scaled down");

    let bare = pod("bare", json!({"metadata": {"ownerReferences": null}}));
    assert_eq!(rounds(None)(&[bare]), ["evicting pod shop/bare needs --allow bare-pods"]);
}
