//! Cluster-wide policies around a NetworkPolicy. The API itself is covered by its conformance suite.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::databases;
use e2e::servers::{PORT, blocked, eventually, reachable};
use e2e::{apply, cluster_test};
use lab::api;
use lab::checks::example::{self, ready_pod};
use lab::checks::probe::{self, PodView};
use lab::plan::Net;
use serde_json::json;

const FILES: [&str; 2] = ["network-policy.yaml", "admin-policy.yaml"];
const KUBELET: u16 = 10250;

#[apply(cluster_test)]
fn admin_rules_precede_network_policies_and_baseline_rules_follow_them(cluster: &Cluster) -> Result<()> {
    let applied = FILES.iter().try_for_each(|file| example::apply(&cluster.lab, file));
    let checked = applied.and_then(|()| check(cluster));
    cluster.kubectl(&["delete", "adminnetworkpolicy", "first", "--ignore-not-found"])?;
    FILES.iter().try_for_each(|file| example::delete(&cluster.lab, file))?;
    checked
}

fn wait_ready(cluster: &Cluster, object: &str) -> Result<()> {
    cluster.kubectl(&["wait", "--for=condition=Ready", "--timeout=90s", object]).map(drop)
}

/// Waits until the pod reaches all kubelets, or none.
fn expect_kubelets(cluster: &Cluster, pod: &PodView, open: bool) -> Result<()> {
    for node in cluster.nodes()? {
        let ip = cluster.lab.plan.primary(Net::Management, node.host());
        eventually(&format!("the kubelet at {ip}"), || {
            let ports = probe::open_ports(&cluster.lab, &pod.source(), ip, &[KUBELET])?;
            ensure!(ports.is_empty() != open, "open ports: {ports:?}");
            Ok(())
        })?;
    }
    Ok(())
}

fn check(cluster: &Cluster) -> Result<()> {
    let [web, client, other] =
        ["web", "client", "other"].map(|app| ready_pod(&cluster.lab, "example-policy", app));
    let (web, client, other) = (web?, client?, other?);
    wait_ready(cluster, "clusternetworkpolicy/example-monitoring")?;
    reachable(cluster, &other.source(), &web.addresses, PORT)?;
    blocked(cluster, &client.source(), &web.addresses, PORT)?;
    expect_kubelets(cluster, &client, false)?;

    let egress = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": { "name": "any-egress", "namespace": "example-policy" },
        "spec": { "podSelector": {}, "policyTypes": ["Egress"], "egress": [{}] },
    });
    api::apply(&cluster.lab, &egress.to_string())?;
    expect_kubelets(cluster, &client, true)?;

    // Pass skips the later admin policy, so deny-ingress decides.
    let from = json!([{ "namespaces": {} }]);
    let first = json!({
        "apiVersion": "policy.networking.k8s.io/v1alpha1", "kind": "AdminNetworkPolicy", "metadata": { "name": "first" },
        "spec": {
            "priority": 1,
            "subject": { "namespaces": { "matchLabels": { "kubernetes.io/metadata.name": "example-policy" } } },
            "ingress": [{ "action": "Pass", "from": from, "ports": [{ "namedPort": "http" }] }],
        },
    });
    api::apply(&cluster.lab, &first.to_string())?;
    wait_ready(cluster, "adminnetworkpolicy/first")?;
    blocked(cluster, &other.source(), &web.addresses, PORT)?;
    example::apply(&cluster.lab, "network-policy-allow.yaml")?;
    reachable(cluster, &client.source(), &web.addresses, PORT)?;

    let deny = r#"[{"op": "replace", "path": "/spec/ingress/0/action", "value": "Deny"}]"#;
    cluster.kubectl(&["patch", "adminnetworkpolicy", "first", "--type=json", "-p", deny])?;
    blocked(cluster, &client.source(), &web.addresses, PORT)?;
    let trace = format!("trace example-policy/{} {} tcp 8080 --brief", client.name, web.addresses[0]);
    for line in [trace, format!("explain pod example-policy/{}", web.name)] {
        let output = databases::ko(cluster, &line)?;
        ensure!(output.contains("AdminNetworkPolicy first"), "{line}: {output}");
    }
    Ok(())
}
