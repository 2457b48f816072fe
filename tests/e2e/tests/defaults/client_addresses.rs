//! Which address a pod sees of its clients, and which address the outside sees of the pod.

use std::net::IpAddr;

use anyhow::Result;
use crds::keys;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::egress::{self, PAYMENTS, expect_seen, move_to};
use e2e::load_balancer::expect_warning;
use e2e::network::{Made, host_cidr, node_addresses, view, views};
use e2e::routed::Routes;
use e2e::servers::{PORT, blocked, policy, reachable, server, service, shell, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{PodView, Source};
use lab::{api, outside};
use serde_json::{Value, json};

/// The port of the pod, and its hostPort.
const ECHO: u16 = 7070;
const NODE_PORT: u16 = 30_707;

/// Starts `web` on n1, with a hostPort and a NodePort of the policy `Local`. Both answer with the client's address.
fn start_web(cluster: &Cluster, namespace: &Namespace<'_>, annotations: &Value) -> Result<PodView> {
    let ports = |port: &str, outer: &str, number: u16| {
        ["TCP", "UDP"]
            .map(|it| json!({ "name": it.to_lowercase(), "protocol": it, port: ECHO, outer: number }))
    };
    let mut pod = server(namespace, "web", "n1", annotations);
    pod["spec"]["containers"][0]["ports"] = json!(ports("containerPort", "hostPort", ECHO));
    namespace.apply(&[pod])?;
    namespace.wait_ready(1, PATIENCE)?;

    let ports = ports("port", "nodePort", NODE_PORT);
    service(
        cluster,
        namespace,
        "web",
        json!({ "type": "NodePort", "externalTrafficPolicy": "Local", "ports": ports }),
    )?;

    let web = view(&views(namespace)?, "web")?.clone();
    Host::pod(cluster, &web)?.serving(&[ECHO])?;
    Ok(web)
}

/// Waits until `web` sees the client under its `own` address, in each family, by TCP and UDP.
fn expect_client(client: &Host, own: &[IpAddr], to: &[IpAddr], port: u16) -> Result<()> {
    for (own, to) in own.iter().zip(to) {
        let answer = format!("web {own}");
        client.expect((*to, port), Some(&answer))?;
        client.stream((*to, port))?.expect(Some(&answer))?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn a_host_port_shows_another_node_under_its_own_address(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "host-port")?;
    let web = start_web(cluster, &namespace, &json!({}))?;
    let (n1, n2) = (node_addresses(cluster, "n1")?, node_addresses(cluster, "n2")?);
    let client = Host::lab(cluster, "n2")?;

    expect_client(&client, &n2, &n1, ECHO)?;
    expect_client(&client, &n2, &n1, NODE_PORT)?;
    expect_client(&client, &n2, &web.addresses, ECHO)?;

    // A direct connection from one of the ports that mark the forwarded ones.
    let script = format!("busybox nc -w 5 -p 65000 {} {ECHO} </dev/null", web.addresses[0]);
    let answer = Source::Node("n2".into()).shell(&cluster.lab, &script)?;
    anyhow::ensure!(answer.trim() == format!("web {}", n2[0]), "got {answer:?}");

    let blocks: Value = n2.iter().map(|ip| json!({ "ipBlock": { "cidr": host_cidr(ip) } })).collect();
    policy(&namespace, "web", json!({ "ingress": [{ "from": blocks }] }))?;
    blocked(cluster, &Source::Outside, &n1, ECHO)?;
    expect_client(&client, &n2, &n1, ECHO)
}

#[apply(cluster_test)]
fn an_egress_ip_leaves_inbound_connections_alone(cluster: &Cluster) -> Result<()> {
    let cidrs = ["10.228.0.0/24", "fd00:10:228::/112"];
    let mut made = Made::new(cluster);
    let cidr_block = cluster.lab.plan.family.join(cidrs[0], cidrs[1]);
    made.subnet("inbound", json!({ "cidrBlock": cidr_block, "natOutgoing": true, "enableLb": false }))?;
    let _routes = Routes::add(cluster, Source::Outside, &cidrs)?;

    let _example = egress::example(cluster)?;
    let addresses = move_to(cluster, "n2")?;
    let namespace = Namespace::create(cluster, PAYMENTS)?;
    let web = start_web(cluster, &namespace, &json!({ keys::LOGICAL_SWITCH: "inbound" }))?;
    let pods = start(&namespace, [("near", "n2", json!({}))])?;
    expect_seen(cluster, std::slice::from_ref(&web), &addresses)?;

    let (client, own) = (Host::lab(cluster, "out")?, outside::addresses(&cluster.lab));
    let n1 = node_addresses(cluster, "n1")?;
    expect_client(&client, &own, &n1, NODE_PORT)?;
    expect_client(&client, &own, &n1, ECHO)?;
    expect_client(&client, &own, &web.addresses, ECHO)?;

    let n2 = node_addresses(cluster, "n2")?;
    expect_client(&Host::lab(cluster, "n2")?, &n2, &n1, ECHO)?;
    expect_client(&Host::lab(cluster, "n2")?, &n2, &web.addresses, ECHO)?;
    expect_client(&Host::pod(cluster, &pods[0])?, &pods[0].addresses, &web.addresses, ECHO)?;

    // The replies now cross a tunnel to the gateway.
    let spec = json!({ "spec": { "gatewayType": "centralized", "gatewayNode": "n2" } });
    cluster.kubectl(&["patch", "subnet/inbound", "--type=merge", "-p", &spec.to_string()])?;
    cluster.settle_flows()?;
    reachable(cluster, &Source::Outside, &web.addresses, PORT)?;
    expect_seen(cluster, &[web], &addresses)
}

#[apply(cluster_test)]
fn no_annotation_gives_a_pod_its_nodes_address(cluster: &Cluster) -> Result<()> {
    let _example = egress::example(cluster)?;
    let addresses = move_to(cluster, "n2")?;
    let node = api::get(&cluster.lab, "/api/v1/nodes/n1")?;
    let own_node = json!({ keys::NORTH_GATEWAY: node["metadata"]["annotations"][keys::IP_ADDRESS] });
    let unserved = json!({ keys::EIP: cluster.lab.plan.family.join("192.0.2.7", "2001:db8::7") });
    let pods = || [("gateway", "n1", own_node.clone()), ("eip", "n1", unserved.clone())];

    let selected = Namespace::create(cluster, PAYMENTS)?;
    expect_seen(cluster, &start(&selected, pods())?, &addresses)?;

    let other = Namespace::create(cluster, "unselected")?;
    let [gateway, eip] = start(&other, pods())?;
    expect_seen(cluster, std::slice::from_ref(&gateway), &node_addresses(cluster, "n1")?)?;
    expect_warning(cluster, &other.name, "eip", "is dropped")?;
    blocked(cluster, &eip.source(), &outside::addresses(&cluster.lab), 80)?;
    reachable(cluster, &eip.source(), &gateway.addresses, PORT)
}

#[apply(cluster_test)]
fn replies_reach_a_north_gateway_on_another_node(cluster: &Cluster) -> Result<()> {
    let _example = egress::example(cluster)?;
    let addresses = move_to(cluster, "n1")?;
    let routers = Namespace::create(cluster, "routers")?;
    let [gateway] =
        start(&routers, [("gateway", "n2", json!({ "ovn.kubernetes.io/port_security": "false" }))])?;

    let hops: Vec<_> = gateway.addresses.iter().map(IpAddr::to_string).collect();
    let namespace = Namespace::create(cluster, PAYMENTS)?;
    let web = start_web(cluster, &namespace, &json!({ keys::NORTH_GATEWAY: hops.join(",") }))?;
    expect_seen(cluster, std::slice::from_ref(&web), &addresses)?;

    // The gateway stands in for a client behind it.
    let clients = outside::addresses(&cluster.lab);
    for (client, server) in clients.iter().zip(&web.addresses) {
        let (client_cidr, server_cidr) = (host_cidr(client), host_cidr(server));
        let script =
            format!("ip address add {client_cidr} dev lo; ip route add {server_cidr} dev eth0 src {client}");
        shell(cluster, &gateway, &script)?;
    }
    expect_client(&Host::pod(cluster, &gateway)?, &clients, &web.addresses, ECHO)
}
