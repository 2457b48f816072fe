//! Links of Vpcs as administrators write them, with routes that send everything else to a gateway.

use std::net::{Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::network::Made;
use e2e::servers::eventually;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::example::ready_pod;
use serde_json::json;

use super::{ECHO, echo, with_class};

const TENANTS: [&str; 2] = ["routed-a", "routed-b"];
const GATEWAY: &str = "10.201.0.254";

fn add_network(made: &mut Made<'_>, tenant: &str) -> Result<()> {
    let spec = json!({
        "namespaces": [tenant],
        "staticRoutes": [
            { "cidr": "0.0.0.0/0", "nextHopIP": GATEWAY, "policy": "policyDst" },
            { "cidr": "10.201.0.0/24", "nextHopIP": GATEWAY, "policy": "policySrc" },
        ],
        "policyRoutes": [{ "priority": 29000, "match": "ip4.src == 10.201.0.0/24", "action": "reroute", "nextHopIP": GATEWAY }],
        "serviceLink": { "sharedServices": ["platform/echo"], "exportTo": { "namespaces": ["platform"] } },
        "exportedServices": [format!("{tenant}/echo")],
    });
    made.object("Vpc", "vpcs", tenant, spec)?;
    let spec =
        json!({ "vpc": tenant, "cidrBlock": "10.201.0.0/24,fd00:10:201::/112", "namespaces": [tenant] });
    made.subnet(&format!("{tenant}-pods"), spec).map(drop)
}

fn ask(socket: &UdpSocket, server: SocketAddr) -> Result<String> {
    let mut answer = [0; 256];
    socket.set_read_timeout(Some(Duration::from_secs(2)))?;
    socket.send_to(b"?", server)?;
    let length = socket.recv(&mut answer)?;
    Ok(String::from_utf8_lossy(&answer[..length]).into())
}

#[apply(cluster_test)]
fn links_outrank_routes_to_a_gateway_and_tell_equal_clients_apart(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let (platform, shared) = echo(cluster, "platform", "a", "n1")?;
        let mut made = Made::new(cluster);
        let mut namespaces = Vec::new();
        let mut addresses = Vec::new();
        let mut sockets = Vec::new();
        for tenant in TENANTS {
            add_network(&mut made, tenant)?;
            namespaces.push(Namespace::create(cluster, tenant)?);
            let (pod, exported) = echo(cluster, tenant, "a", "n1")?;
            shared.iter().try_for_each(|ip| pod.expect((*ip, ECHO), Some("platform/a")))?;
            exported.iter().try_for_each(|ip| platform.expect((*ip, ECHO), Some(&format!("{tenant}/a"))))?;
            addresses.push(ready_pod(&cluster.lab, tenant, "a")?.addresses);
            sockets.push(pod.run(|| Ok(UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 40_000))?))?);
        }
        ensure!(addresses[0] == addresses[1], "the clients differ: {addresses:?}");
        for ip in shared {
            let ask_all =
                || sockets.iter().map(|socket| ask(socket, (ip, ECHO).into())).collect::<Result<Vec<_>>>();
            let answers = eventually("both tenants to get an answer", ask_all)?;
            ensure!(answers[0] != answers[1], "the server sees one client: {answers:?}");
            ensure!(ask_all()? == answers, "one tenant's flow has replaced the other's");
        }
        Ok(())
    })
}
