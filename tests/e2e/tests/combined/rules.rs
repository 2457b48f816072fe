//! Security rules as people write them, and their warnings.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::servers::{policy, service};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

use super::{PORT, create, has_event, kubectl, patch, start};

#[apply(cluster_test)]
fn rules_that_do_not_do_what_they_seem_to_say_so(cluster: &Cluster) -> Result<()> {
    let _subnet =
        create(cluster, "Subnet", "no-lb", json!({ "cidrBlock": "10.206.2.0/24", "enableLb": false }))?
            .ready()?;
    let namespace = Namespace::create(cluster, "ruled")?;
    let pods = [("caller", "n1", "no-lb"), ("denied", "n2", "ovn-default"), ("callee", "n1", "ovn-default")];
    let [caller, denied, callee] = start(cluster, &namespace, pods)?;
    let direct = (callee.ip(true), PORT);
    let vip = (service(cluster, &namespace, "callee", json!({ "ports": [{ "port": PORT }] }))?[0], PORT);
    let pods = |app| json!([{ "podSelector": { "matchLabels": { "app": app } } }]);
    policy(&namespace, "caller", json!({ "egress": [{ "to": pods("callee") }] }))?;
    policy(&namespace, "callee", json!({ "ingress": [{ "from": pods("caller") }] }))?;
    for name in ["caller", "callee"] {
        has_event(cluster, name, "Subnet no-lb, which has enableLb: false")?;
    }
    caller.host.expect(vip, None)?;
    caller.host.expect(direct, Some("callee"))?;
    patch(cluster, "subnet/no-lb", json!({ "enableLb": true }))?;
    caller.host.expect(vip, Some("callee"))?;
    kubectl(cluster, "-n ruled delete networkpolicies --all")?;

    let rules = json!([
        { "policy": "deny", "priority": 1, "ipVersion": "IPv4", "remoteType": "address", "remoteAddress": denied.ip(true) },
        {
            "policy": "Allow", "priority": 2, "ipVersion": "ipv4", "remoteType": "address", "remoteAddress": "0.0.0.0/0",
            "protocol": "all", "portRangeMin": 9000, "portRangeMax": 9000,
        },
    ]);
    let _group = create(cluster, "SecurityGroup", "one-port", json!({ "ingressRules": rules }))?.ready()?;
    kubectl(cluster, "-n ruled annotate pod callee ovn.kubernetes.io/security_groups=one-port")?;
    cluster.settle_flows()?;
    denied.host.expect(direct, None)?;
    caller.host.expect(direct, Some("callee"))?;
    has_event(cluster, "one-port", "ingressRules[1]")
}
