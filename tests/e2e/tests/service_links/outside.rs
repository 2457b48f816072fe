//! A link's way out of the cluster.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::time::Duration;

use anyhow::{Result, ensure};
use e2e::cluster::Cluster;
use e2e::servers::eventually;
use e2e::sockets::{Conversation, Host};
use e2e::{apply, cluster_test};
use lab::checks::example::ready_pod;
use lab::checks::probe;
use lab::checks::service_links::start_tenants;
use serde_json::json;

use super::{ECHO, ECHO_TARGET, closed, echo, edit_link, exported_at, host, says, with_class};

const PORT: u16 = 7100;

/// Sends a datagram to the outside host and back. An ICMP error may first have to teach a sender the path's MTU.
fn exchange(client: &Host, server: &Host, ip: IpAddr, size: usize) -> Result<()> {
    let near = client.run(|| Ok(UdpSocket::bind(if ip.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?))?;
    let far = server.run(|| Ok(UdpSocket::bind((ip, 0))?))?;
    near.set_read_timeout(Some(Duration::from_secs(1)))?;
    far.set_read_timeout(Some(Duration::from_secs(1)))?;

    let mut data = vec![1; size];
    eventually(&format!("{size} bytes to reach {ip} and return"), || {
        near.send_to(&data, far.local_addr()?)?;
        let (length, sender) = far.recv_from(&mut data)?;
        far.send_to(&data[..length], sender)?;
        ensure!(near.recv(&mut data)? == size, "the datagram is truncated");
        Ok(())
    })
}

/// Listening addresses of the cluster: a pod, its Service, another tenant's link, and every address of the nodes.
fn inside(cluster: &Cluster) -> Result<Vec<SocketAddr>> {
    let (_, cluster_ips) = echo(cluster, "platform", "a", "n1")?;
    let mut targets = exported_at(cluster, "globex")?;
    targets.extend(cluster_ips.iter().map(|ip| SocketAddr::new(*ip, ECHO)));
    let pod = ready_pod(&cluster.lab, "platform", "a")?;
    targets.extend(pod.addresses.iter().map(|ip| SocketAddr::new(*ip, ECHO_TARGET)));

    for node in cluster.nodes()? {
        Host::lab(cluster, &node.name)?.serving(&[PORT])?;
        let listing = cluster.sh(&node, "ip -brief address show scope global")?;
        let addresses = listing.split_whitespace().filter_map(|word| word.split_once('/')?.0.parse().ok());
        targets.extend(addresses.map(|ip| SocketAddr::new(ip, PORT)));
    }
    Ok(targets)
}

#[apply(cluster_test)]
fn tenants_reach_outside_hosts_and_nothing_of_the_cluster(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let lab = &cluster.lab;
        start_tenants(lab)?;
        let server = Host::lab(cluster, "out")?.serving(&[PORT])?;
        let addresses = lab::outside::addresses(lab);
        let on_lan: Vec<_> = addresses.iter().map(|ip| SocketAddr::new(*ip, PORT)).collect();
        closed(&host(cluster, "acme", "web")?, &on_lan)?;

        // Even these open nothing of the cluster.
        edit_link(cluster, json!({ "privateCIDRs": ["0.0.0.0/0", "::/0"] }))?;
        let web = ready_pod(lab, "acme", "web")?.source();
        for ip in addresses.iter().copied() {
            eventually("large transfers", || probe::outside(lab, &web, ip))?;
            probe::ping(lab, &web, ip)?;
        }
        // One pod is on the link's node.
        for (name, node) in [("a", "n1"), ("b", "n2")] {
            let (client, _) = echo(cluster, "acme", name, node)?;
            for ip in addresses.iter().copied() {
                client.expect((ip, PORT), Some("out"))?;
                [1440, 4000].into_iter().try_for_each(|size| exchange(&client, &server, ip, size))?;
            }
        }

        let client = host(cluster, "acme", "a")?;
        closed(&client, &inside(cluster)?)?;
        let ip = addresses[0];
        let trace = format!("trace acme/a {ip} tcp {PORT} --brief");
        says(cluster, &trace, &["natOutgoing, SNAT to", "leaves OVN through Node"])?;
        says(cluster, "explain tnet acme/main", &["through node"])?;

        let mut open = Conversation::open(&client, &server, (ip, PORT + 1))?;
        edit_link(cluster, json!({ "blockedCIDRs": ["203.0.113.0/24"] }))?;
        says(cluster, "explain tnet acme/main", &["203.0.113.0/24"])?;
        cluster.settle_flows()?;
        open.say()?;

        edit_link(cluster, json!({ "blockedCIDRs": addresses }))?;
        addresses.iter().try_for_each(|ip| client.expect((*ip, PORT), None))?;
        ensure!(open.say().is_err(), "a connection outlasts its block");
        says(cluster, &trace, &["dropped by the service link", "blockedCIDRs"])?;

        edit_link(cluster, json!({ "blockedCIDRs": [] }))?;
        let stream = client.stream((ip, PORT))?;
        stream.expect(Some("out"))?;
        edit_link(cluster, json!({ "natOutgoing": false }))?;
        stream.expect(None)
    })
}
