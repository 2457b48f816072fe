//! Session affinity loses no packet.

use std::net::UdpSocket;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers::{service, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

#[apply(cluster_test)]
fn a_clients_first_datagram_arrives(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "first-packet")?;
    let [client, server] = start(&namespace, [("client", "n1", json!({})), ("dns", "n1", json!({}))])?;
    Host::pod(cluster, &server)?.serving(&[53])?;
    let spec = json!({ "ports": [{ "port": 53, "protocol": "UDP" }], "sessionAffinity": "ClientIP" });
    let vips = service(cluster, &namespace, "dns", spec)?;
    cluster.settle_flows()?;

    let options = cluster.in_central(&[
        "ovn-nbctl",
        "get",
        "Load_Balancer",
        "cluster-udp-session-loadbalancer",
        "options",
    ])?;
    ensure!(options.contains("affinity_timeout"), "affinity has no timeout: {options}");

    for vip in vips {
        let any = if vip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" };
        let socket = Host::pod(cluster, &client)?.run(|| Ok(UdpSocket::bind(any)?))?;
        socket.set_read_timeout(Some(Duration::from_secs(5)))?;
        socket.send_to(b"?", (vip, 53))?;
        socket.recv(&mut [0; 64]).with_context(|| format!("the only datagram to {vip} got no answer"))?;
    }
    Ok(())
}
