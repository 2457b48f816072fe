//! NetworkPolicies together with nodes, routers and load balancers. The API itself is covered
//! by the Kubernetes suite and by the controller's tests with ovn-trace.

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::servers::{PORT, blocked, policy, reachable, service, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, Source};
use serde_json::json;

#[apply(cluster_test)]
fn policies_hold_across_subnets_and_services(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.subnet(
        "guarded",
        json!({ "cidrBlock": cluster.lab.plan.family.join("10.73.0.0/24", "fd00:73::/112") }),
    )?;
    let namespace = Namespace::create(cluster, "guarded")?;
    policy(&namespace, "web", json!({ "policyTypes": ["Ingress", "Egress"] }))?;
    let vips = service(cluster, &namespace, "web", json!({}))?;
    let [web, client] = start(
        &namespace,
        [
            ("web", "n1", json!({})),
            ("client", "n1", json!({ "ovn.kubernetes.io/logical_switch": "guarded" })),
        ],
    )?;

    // The pod starts isolated from everything but its own node, where kubelet probes come from.
    reachable(cluster, &Source::Node("n1".into()), &web.addresses, PORT)?;
    for (from, to) in [(client.source(), &web), (Source::Node("n2".into()), &web), (web.source(), &client)] {
        for ip in &to.addresses {
            ensure!(
                probe::open_ports(&cluster.lab, &from, *ip, &[PORT])?.is_empty(),
                "{from:?} reaches {ip}"
            );
        }
    }
    policy(&namespace, "web", json!({ "policyTypes": ["Ingress"] }))?;
    reachable(cluster, &web.source(), &vips, 80)?;
    blocked(cluster, &client.source(), &vips, 80)?;

    let app = |name| json!([{ "podSelector": { "matchLabels": { "app": name } } }]);
    policy(
        &namespace,
        "web",
        json!({ "ingress": [{ "from": app("client"), "ports": [{ "port": "http" }] }] }),
    )?;
    reachable(cluster, &client.source(), &vips, 80)?;

    // Egress rules see the backend, not the VIP.
    let blocks: Vec<_> = vips
        .iter()
        .map(
            |vip| json!({ "ipBlock": { "cidr": format!("{vip}/{}", if vip.is_ipv4() { 32 } else { 128 }) } }),
        )
        .collect();
    policy(&namespace, "client", json!({ "egress": [{ "to": blocks }] }))?;
    blocked(cluster, &client.source(), &vips, 80)?;
    policy(&namespace, "client", json!({ "egress": [{ "to": app("web") }] }))?;
    reachable(cluster, &client.source(), &vips, 80)
}

/// Such a switch tracks connections only because of the policy.
#[apply(cluster_test)]
fn replies_pass_a_deny_all_policy_in_a_vpc_without_services(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("plain", json!({}))?;
    let cidr = cluster.lab.plan.family.join("10.74.0.0/24", "fd00:74::/112");
    made.subnet("plain-pods", json!({ "vpc": "plain", "cidrBlock": cidr, "namespaces": ["plain"] }))?;
    let namespace = Namespace::create(cluster, "plain")?;
    policy(&namespace, "closed", json!({}))?;
    let [closed, open] = start(&namespace, [("closed", "n1", json!({})), ("open", "n2", json!({}))])?;
    reachable(cluster, &closed.source(), &open.addresses, PORT)?;
    blocked(cluster, &open.source(), &closed.addresses, PORT)
}
