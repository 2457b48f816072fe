//! A client that a node masquerades gets no more than it would get under its own address.

use anyhow::Result;
use crds::keys;
use e2e::cluster::Cluster;
use e2e::network::{Made, host_cidr, node_addresses, view, views};
use e2e::servers::{PORT, blocked, policy, reachable, server, service, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::Source;
use lab::outside;
use lab::vlan::Vlan;
use serde_json::{Value, json};

const NODE_PORT: u16 = 30_714;
const HOST_PORT: u16 = 7114;

fn node_port() -> Value {
    json!({ "type": "NodePort", "ports": [{ "port": 80, "targetPort": PORT, "nodePort": NODE_PORT }] })
}

#[apply(cluster_test)]
fn a_node_port_does_not_open_a_private_subnet(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    let cidr_block = cluster.lab.plan.family.join("10.229.0.0/24", "fd00:10:229::/112");
    made.subnet("vault", json!({ "cidrBlock": cidr_block, "private": true }))?;
    let namespace = Namespace::create(cluster, "vault")?;
    let inside = json!({ keys::LOGICAL_SWITCH: "vault" });
    let [_web, stranger] = start(&namespace, [("web", "n1", inside), ("stranger", "n2", json!({}))])?;
    service(cluster, &namespace, "web", node_port())?;
    let nodes = [node_addresses(cluster, "n1")?, node_addresses(cluster, "n2")?].concat();

    reachable(cluster, &Source::Node("n2".into()), &nodes, NODE_PORT)?;
    blocked(cluster, &stranger.source(), &nodes, NODE_PORT)?;
    blocked(cluster, &Source::Outside, &nodes, NODE_PORT)?;

    let allowed: Vec<_> = outside::addresses(&cluster.lab).iter().map(host_cidr).collect();
    let edit = json!({ "spec": { "allowSubnets": allowed } }).to_string();
    cluster.kubectl(&["patch", "subnet/vault", "--type=merge", "-p", &edit])?;
    reachable(cluster, &Source::Outside, &nodes, NODE_PORT)?;
    blocked(cluster, &stranger.source(), &nodes, NODE_PORT)
}

#[apply(cluster_test)]
fn an_underlay_pods_policy_covers_what_its_node_masquerades(cluster: &Cluster) -> Result<()> {
    let _made = crate::underlay::lan(cluster, json!({}))?;
    let namespace = Namespace::create(cluster, "masqueraded")?;
    let on_lan = json!({ keys::LOGICAL_SWITCH: "lan" });
    let mut pod = server(&namespace, "web", "n1", &on_lan);
    pod["spec"]["containers"][0]["ports"][0]["hostPort"] = HOST_PORT.into();
    namespace.apply(&[pod])?;
    let [neighbor, sibling] = start(&namespace, [("neighbor", "n1", json!({})), ("sibling", "n2", on_lan)])?;
    let web = view(&views(&namespace)?, "web")?.clone();
    service(cluster, &namespace, "web", node_port())?;
    let node = node_addresses(cluster, "n1")?;
    reachable(cluster, &Source::Outside, &node, NODE_PORT)?;
    reachable(cluster, &neighbor.source(), &web.addresses, PORT)?;
    // The portmap plugin wants to masquerade the clients in the pod's own subnet itself.
    let callers = [Source::Outside, Source::Vlan(Vlan::V100), sibling.source()];
    callers.iter().try_for_each(|caller| reachable(cluster, caller, &node, HOST_PORT))?;

    policy(&namespace, "web", json!({ "ingress": [] }))?;
    blocked(cluster, &Source::Vlan(Vlan::V100), &web.addresses, PORT)?;
    blocked(cluster, &Source::Outside, &node, NODE_PORT)?;
    blocked(cluster, &neighbor.source(), &web.addresses, PORT)?;
    callers.iter().try_for_each(|caller| blocked(cluster, caller, &node, HOST_PORT))?;
    reachable(cluster, &Source::Node("n1".into()), &web.addresses, PORT)?;
    reachable(cluster, &Source::Node("n1".into()), &node, HOST_PORT)?;

    let blocks: Value = node.iter().map(|ip| json!({ "ipBlock": { "cidr": host_cidr(ip) } })).collect();
    policy(&namespace, "web", json!({ "ingress": [{ "from": blocks }] }))?;
    callers.iter().try_for_each(|caller| reachable(cluster, caller, &node, HOST_PORT))?;
    reachable(cluster, &Source::Outside, &node, NODE_PORT)
}
