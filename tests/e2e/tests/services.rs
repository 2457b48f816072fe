//! Services with real packets: what OVN serves, and what stays with kube-proxy.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use e2e::cluster::Cluster;
use e2e::network::{Made, outside_address};
use e2e::servers::{blocked, eventually, inside, reachable, service, shell, start};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use lab::checks::probe::{self, PodView, Source, url};
use serde_json::json;

/// Waits until 24 connections reach exactly these pods.
fn served_by(cluster: &Cluster, from: &PodView, vips: &[IpAddr], pods: &[&str]) -> Result<()> {
    vips.iter().try_for_each(|vip| {
        eventually(&format!("{} to reach {pods:?} at {vip}", from.name), || {
            let names = from.source().shell(
                &cluster.lab,
                &format!("for i in $(seq 24); do timeout 3 wget -qO- {} || exit; done", url(*vip, 80, "/")),
            )?;
            let names: BTreeSet<&str> = names.lines().collect();
            ensure!(names.iter().eq(pods), "{names:?}");
            Ok(())
        })
    })
}

fn refused(cluster: &Cluster, from: &PodView, vips: &[IpAddr], port: u16) -> Result<()> {
    vips.iter().try_for_each(|vip| {
        eventually(&format!("{vip} to refuse port {port}"), || {
            let answer = probe::fetch(&cluster.lab, &from.source(), &url(*vip, port, "/"));
            ensure!(format!("{answer:?}").contains("refused"), "{answer:?}");
            Ok(())
        })
    })
}

fn client_address(cluster: &Cluster, from: &Source, to: IpAddr, port: u16) -> Result<IpAddr> {
    let text = probe::fetch(&cluster.lab, from, &url(to, port, "/cgi-bin/client"))?;
    Ok(text.trim().trim_matches(['[', ']']).parse::<IpAddr>()?.to_canonical())
}

/// kube-proxy cannot serve a custom VPC, so every answer here is OVN's.
#[apply(cluster_test)]
fn cluster_ips_in_a_custom_vpc(cluster: &Cluster) -> Result<()> {
    let mut made = Made::new(cluster);
    made.vpc("balanced", json!({}))?;
    let cidr = cluster.lab.plan.family.join("10.71.0.0/24", "fd00:71::/112");
    made.subnet(
        "balanced-pods",
        json!({ "vpc": "balanced", "cidrBlock": cidr, "namespaces": ["balanced"] }),
    )?;
    let namespace = Namespace::create(cluster, "balanced")?;
    let vips = service(cluster, &namespace, "web", json!({}))?;
    let [client] = start(&namespace, [("client", "n2", json!({}))])?;
    refused(cluster, &client, &vips, 80)?;

    let [first, _] = start(&namespace, [("web-1", "n1", json!({})), ("web-2", "n2", json!({}))])?;
    for from in [&client, &first] {
        served_by(cluster, from, &vips, &["web-1", "web-2"])?;
    }
    refused(cluster, &client, &vips, 81)?;

    service(cluster, &namespace, "web", json!({ "sessionAffinity": "ClientIP" }))?;
    cluster.settle_flows()?;
    let listed = cluster.in_central(&["ovn-nbctl", "lb-list", "vpc-balanced-tcp-sess-load"])?;
    ensure!(vips.iter().all(|vip| listed.contains(&vip.to_string())), "{listed}");
    for vip in &vips {
        // No retries: the connection that starts the session must work too.
        let fetch = |_| probe::fetch(&cluster.lab, &client.source(), &url(*vip, 80, "/"));
        ensure!((0..8).map(fetch).collect::<Result<BTreeSet<_>>>()?.len() == 1);
    }

    for affinity in ["ClientIP", "None"] {
        service(
            cluster,
            &namespace,
            "web",
            json!({ "internalTrafficPolicy": "Local", "sessionAffinity": affinity }),
        )?;
        cluster.settle_flows()?;
        served_by(cluster, &client, &vips, &["web-2"])?;
        served_by(cluster, &first, &vips, &["web-1"])?;
    }
    cluster.kubectl(&["-n", &namespace.name, "delete", "pod", "web-2"])?;
    refused(cluster, &client, &vips, 80)?;
    reachable(cluster, &first.source(), &vips, 80)
}

#[apply(cluster_test)]
fn external_traffic_goes_through_kube_proxy(cluster: &Cluster) -> Result<()> {
    const NODE_PORT: u16 = 31080;
    let (lab, nodes) = (&cluster.lab, cluster.nodes()?);
    let addresses = |n: usize| {
        lab.plan
            .family
            .select(true, false)
            .into_iter()
            .map(|v4| probe::node_address(lab, &nodes[n], v4))
            .collect::<Vec<_>>()
    };
    let (with_backend, without) = (addresses(0), addresses(1));
    let namespace = Namespace::create(cluster, "exposed")?;
    let [web, client] = start(&namespace, [("web", "n1", json!({})), ("client", "n2", json!({}))])?;
    for policy in ["Cluster", "Local"] {
        let spec = json!({
            "type": "LoadBalancer", "externalTrafficPolicy": policy, "externalIPs": with_backend,
            "ports": [{ "port": 8090, "targetPort": "http", "nodePort": NODE_PORT }],
        });
        let vips = service(cluster, &namespace, "web", spec)?;
        let ingress: Vec<_> = without.iter().map(|ip| json!({ "ip": ip })).collect();
        let status = json!({ "status": { "loadBalancer": { "ingress": ingress } } }).to_string();
        cluster.kubectl(&[
            "-n",
            "exposed",
            "patch",
            "service",
            "web",
            "--subresource=status",
            "-p",
            &status,
        ])?;
        let elsewhere = if policy == "Local" { blocked } else { reachable };
        for port in [NODE_PORT, 8090] {
            elsewhere(cluster, &Source::Outside, &without, port)?;
            for from in [Source::Outside, Source::Node("n2".into()), client.source(), web.source()] {
                reachable(cluster, &from, &with_backend, port)?;
            }
        }
        reachable(cluster, &Source::Node("n2".into()), &vips, 8090)?;
        for vip in vips {
            ensure!(client_address(cluster, &client.source(), vip, 8090)? == client.address(vip.is_ipv4())?);
        }
    }
    for node in with_backend {
        ensure!(
            client_address(cluster, &Source::Outside, node, NODE_PORT)?
                == outside_address(cluster, node.is_ipv4())?
        );
    }
    Ok(())
}

/// Sends from a new port until a server receives, and says which. OVN drops the first datagram of a session.
fn receiver(from: IpAddr, vip: IpAddr, servers: &[UdpSocket]) -> Result<usize> {
    let client = UdpSocket::bind((from, 0))?;
    let (port, sent) = (client.local_addr()?.port(), Instant::now());
    while sent.elapsed() < Duration::from_secs(3) {
        client.send_to(b"?", (vip, 53))?;
        let got = |server: &UdpSocket| server.recv_from(&mut [0]).is_ok_and(|(_, peer)| peer.port() == port);
        if let Some(index) = servers.iter().position(got) {
            return Ok(index);
        }
    }
    bail!("no server got the datagram to {vip}")
}

#[apply(cluster_test)]
fn udp_affinity_spreads_clients_survives_other_services_and_times_out(cluster: &Cluster) -> Result<()> {
    let namespace = Namespace::create(cluster, "sticky")?;
    let names = ["client", "other", "dns-1", "dns-2", "dns-3", "dns-4"];
    let [client, _, backends @ ..] =
        start(&namespace, names.map(|name| (name, "n1", json!({ crds::keys::PORT_SECURITY: "false" }))))?;
    let listen = || {
        let socket = UdpSocket::bind("[::]:53")?;
        socket.set_read_timeout(Some(Duration::from_millis(1)))?;
        Ok(socket)
    };
    let servers: Vec<UdpSocket> =
        backends.iter().map(|pod| inside(cluster, pod, listen)).collect::<Result<_>>()?;
    let receivers = |sources: &[IpAddr], vip| -> Result<BTreeSet<usize>> {
        inside(cluster, &client, || sources.iter().map(|from| receiver(*from, vip, &servers)).collect())
    };
    let sticky = |app, seconds: u32| {
        let spec = json!({
            "ports": [{ "port": 53, "protocol": "UDP" }],
            "sessionAffinity": "ClientIP", "sessionAffinityConfig": { "clientIP": { "timeoutSeconds": seconds } },
        });
        let vips = service(cluster, &namespace, app, spec)?;
        cluster.settle_flows().map(|()| vips)
    };

    if let Some(vip) = sticky("dns", 10_800)?.into_iter().find(IpAddr::is_ipv6) {
        let clients: Vec<IpAddr> =
            (1..=100).map(|n| Ipv6Addr::new(0xfd00, 0x72, 0, 0, 0, 0, 0, n).into()).collect();
        let add: Vec<_> =
            clients.iter().map(|ip| format!("ip address add {ip}/128 dev eth0 nodad")).collect();
        shell(cluster, &client, &add.join("\n"))?;
        ensure!(eventually("the Service", || receivers(&clients, vip))?.len() == servers.len());
    }

    sticky("other", 600)?;
    for vip in sticky("dns", 600)? {
        let from = [client.address(vip.is_ipv4())?; 12];
        let chosen = eventually("one backend", || {
            let found = receivers(&from, vip)?;
            ensure!(found.len() == 1, "{found:?}");
            Ok(found)
        })?;
        for label in ["app=none", "app=other"] {
            cluster.kubectl(&["-n", "sticky", "label", "--overwrite", "pod", "other", label])?;
            cluster.settle_flows()?;
            ensure!(receivers(&from, vip)? == chosen, "the client moved when another Service changed");
        }
    }

    let (vip, mut seen) = (sticky("dns", 1)?[0], BTreeSet::new());
    eventually("another backend after the timeout", || {
        std::thread::sleep(Duration::from_secs(3));
        seen.extend(receivers(&[client.address(vip.is_ipv4())?], vip)?);
        ensure!(seen.len() > 1);
        Ok(())
    })
}
