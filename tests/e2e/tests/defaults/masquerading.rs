//! A client that a node masquerades gets no more than it would get under its own address.

use anyhow::Result;
use crds::keys;
use e2e::cluster::Cluster;
use e2e::network::{Made, host_cidr, node_addresses};
use e2e::servers::{PORT, blocked, policy, reachable, service, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::Source;
use lab::outside;
use lab::vlan::Vlan;
use serde_json::{Value, json};

const NODE_PORT: u16 = 30_714;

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
    let [web, neighbor] = start(&namespace, [("web", "n1", on_lan), ("neighbor", "n1", json!({}))])?;
    service(cluster, &namespace, "web", node_port())?;
    let node = node_addresses(cluster, "n1")?;
    reachable(cluster, &Source::Outside, &node, NODE_PORT)?;
    reachable(cluster, &neighbor.source(), &web.addresses, PORT)?;

    policy(&namespace, "web", json!({ "ingress": [] }))?;
    blocked(cluster, &Source::Vlan(Vlan::V100), &web.addresses, PORT)?;
    blocked(cluster, &Source::Outside, &node, NODE_PORT)?;
    blocked(cluster, &neighbor.source(), &web.addresses, PORT)?;
    reachable(cluster, &Source::Node("n1".into()), &web.addresses, PORT)?;

    let blocks: Value = node.iter().map(|ip| json!({ "ipBlock": { "cidr": host_cidr(ip) } })).collect();
    policy(&namespace, "web", json!({ "ingress": [{ "from": blocks }] }))?;
    reachable(cluster, &Source::Outside, &node, NODE_PORT)
}
