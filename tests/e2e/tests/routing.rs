//! Cases in which a reply could take a different path than its request, or bypass isolation.

use std::net::IpAddr;

use anyhow::Result;
use e2e::cluster::{Cluster, PATIENCE};
use e2e::network::{Made, view, views};
use e2e::servers::{PORT, blocked, reachable, server, service, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, Source};
use serde_json::{Value, json};

fn cidr(cluster: &Cluster, n: u8) -> String {
    cluster.lab.plan.family.join(&format!("10.{n}.0.0/24"), &format!("fd00:10:{n}::/64"))
}

fn on(subnet: &str) -> Value {
    json!({ "ovn.kubernetes.io/logical_switch": subnet })
}

#[apply(cluster_test)]
fn a_private_subnet_is_closed_through_services_and_to_the_outside(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.subnet("inner", json!({ "cidrBlock": cidr(cluster, 140), "private": true, "natOutgoing": true }))?;
    let namespace = Namespace::create(cluster, "inner")?;
    let [inner, outer] = start(&namespace, [("inner", "n2", on("inner")), ("outer", "n1", json!({}))])?;
    let to_inner = service(cluster, &namespace, "inner", json!({}))?;
    let to_outer = service(cluster, &namespace, "outer", json!({}))?;
    reachable(cluster, &inner.source(), &to_inner, 80)?;
    reachable(cluster, &outer.source(), &to_outer, 80)?;
    blocked(cluster, &outer.source(), &to_inner, 80)?;
    blocked(cluster, &inner.source(), &to_outer, 80)?;
    blocked(cluster, &inner.source(), &lab::outside::addresses(&cluster.lab), 80)?;

    let allowed: Vec<_> = cluster.lab.plan.family.select(lab::plan::POD_CIDR.0, lab::plan::POD_CIDR.1);
    let patch = json!({ "spec": { "allowSubnets": allowed } }).to_string();
    cluster.kubectl(&["patch", "subnet", "inner", "--type=merge", "-p", &patch])?;
    reachable(cluster, &outer.source(), &to_inner, 80)?;
    reachable(cluster, &inner.source(), &to_outer, 80)
}

#[apply(cluster_test)]
fn a_host_port_answers_every_client_with_every_gateway(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    let namespace = Namespace::create(cluster, "host-ports")?;
    let gateways =
        [("distributed", true), ("distributed", false), ("centralized", true), ("centralized", false)];
    let mut pods =
        vec![server(&namespace, "near", "n2", &json!({})), server(&namespace, "far", "n1", &json!({}))];
    for (n, (gateway, nat)) in (0..).zip(gateways) {
        let name = format!("host-port-{n}");
        let spec = json!({ "cidrBlock": cidr(cluster, 141 + n), "natOutgoing": nat, "gatewayType": gateway, "gatewayNode": "n1" });
        made.subnet(&name, spec)?;
        let mut pod = server(&namespace, &name, "n2", &on(&name));
        pod["spec"]["containers"][0]["ports"][0]["hostPort"] = json!(28000 + u16::from(n));
        pods.extend([pod, server(&namespace, &format!("sibling-{n}"), "n1", &on(&name))]);
    }
    namespace.apply(&pods)?;
    namespace.wait_ready(pods.len(), PATIENCE)?;
    let (views, node) = (views(&namespace)?, cluster.lab.node("n2")?);
    let families = cluster.lab.plan.family.select(true, false);
    let addresses: Vec<IpAddr> =
        families.into_iter().map(|v4| probe::node_address(&cluster.lab, &node, v4)).collect();
    for n in 0..4 {
        let mut clients = vec![Source::Outside, Source::Node("n1".into()), Source::Node("n2".into())];
        for pod in ["near", "far", &format!("sibling-{n}"), &format!("host-port-{n}")] {
            clients.push(view(&views, pod)?.source());
        }
        clients.iter().try_for_each(|client| reachable(cluster, client, &addresses, 28000 + n))?;
    }
    Ok(())
}

#[apply(cluster_test)]
fn peering_with_the_default_vpc_needs_only_routes(cluster: &Cluster) -> Result<()> {
    let family = cluster.lab.plan.family;
    let side = |remote: &str, own: u8, other: u8, subnet: u8| {
        let routes = family.select(
            json!({ "cidr": format!("10.{subnet}.0.0/24"), "nextHopIP": format!("10.148.0.{other}") }),
            json!({ "cidr": format!("fd00:10:{subnet}::/64"), "nextHopIP": format!("fd00:10:148::{other}") }),
        );
        let address = family.join(&format!("10.148.0.{own}/30"), &format!("fd00:10:148::{own}/126"));
        json!({ "vpcPeerings": [{ "remoteVpc": remote, "localConnectIP": address }], "staticRoutes": routes })
    };
    let default_vpc = |spec: Value| {
        cluster.kubectl(&[
            "patch",
            "vpc",
            "ovn-cluster",
            "--type=merge",
            "-p",
            &json!({ "spec": spec }).to_string(),
        ])
    };
    let mut made = Made::new(cluster);
    made.vpc("peer", side("ovn-cluster", 2, 1, 146))?;
    made.subnet("peer-near", json!({ "cidrBlock": cidr(cluster, 146) }))?;
    made.subnet("peer-far", json!({ "cidrBlock": cidr(cluster, 147), "vpc": "peer" }))?;
    let namespace = Namespace::create(cluster, "peer")?;
    let [near, far] = start(&namespace, [("near", "n1", on("peer-near")), ("far", "n2", on("peer-far"))])?;
    default_vpc(side("peer", 1, 2, 147))?;
    let result = reachable(cluster, &near.source(), &far.addresses, PORT)
        .and_then(|()| reachable(cluster, &far.source(), &near.addresses, PORT));
    default_vpc(json!({ "vpcPeerings": null, "staticRoutes": null }))?;
    result
}
