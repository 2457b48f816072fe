//! `examples/interconnection.yaml` in two labs whose tunnel networks are joined.

mod global_services;

use std::collections::BTreeSet;
use std::net::{IpAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::databases::ko;
use e2e::lifecycle::with_lab;
use e2e::load_balancer::{expect_warning, gap, patch};
use e2e::loss::while_cut;
use e2e::manifest::Manifest;
use e2e::servers::{PORT, blocked, eventually, policy, reachable, start};
use e2e::sockets::Host;
use e2e::workload::Namespace;
use lab::checks::example;
use lab::checks::probe::{self, PodView, url};
use lab::images::Binaries;
use lab::install::{self, Options};
use lab::plan::{Family, Net};
use lab::progress::say;
use lab::run::run;
use lab::{api, demo};
use serde_json::{Value, json};

const CONFIG: &str = "configmap/ovn-ic-config";
/// The router's host number in both labs.
const ROUTER: u8 = 5;

/// Puts a router between the labs' underlay networks, in the namespace of the bridges of `east`. It also leads to the
/// nodes' own addresses, which have the shared databases, and the tunnels of the kernel's datapath.
fn join_networks(east: &Cluster, west: &Cluster) -> Result<()> {
    let [one, other] = [east, west].map(|cluster| cluster.lab.plan.netns("net"));
    let address = |cluster: &Cluster, host| cluster.lab.plan.v4(Net::Underlay, host);
    let (first, second) = (address(east, ROUTER), address(west, ROUTER));
    // Without an address of its own, the bridge takes a port's, and loses it when that node is cut off.
    let script = format!(
        "ip link add other-lab up type veth peer name other-lab netns {other}; ip -n {other} link set other-lab master br1 up
        ip address add {first}/24 dev br1; ip address add {second}/24 dev other-lab; sysctl -q net.ipv4.ip_forward=1
        ip link set br1 address 02:00:00:00:00:05"
    );
    run("ip", ["netns", "exec", &one, "sh", "-ec", &script])?;

    for (cluster, peer) in [(east, west), (west, east)] {
        let mut destinations = vec![format!("{}/24", address(cluster, 0))];
        for node in cluster.lab.nodes()? {
            let own = probe::node_address(&cluster.lab, &node, true).to_string();
            run("ip", ["-n", &one, "route", "add", &own, "via", &address(cluster, node.host()).to_string()])?;
            destinations.push(own);
        }

        let router = address(peer, ROUTER);
        let routes: Vec<_> =
            destinations.iter().map(|to| format!("ip route add {to} via {router}")).collect();
        for node in peer.lab.nodes()? {
            peer.sh(&node, &routes.join(" && "))?;
        }
    }
    Ok(())
}

fn server(east: &Cluster) -> Result<IpAddr> {
    Ok(probe::node_address(&east.lab, &east.lab.node("n1")?, true))
}

fn start_server(east: &Cluster, west: &Cluster) -> Result<()> {
    ko(east, "tls create --secret ovn-ic-tls")?;
    let mut secret = api::get(&east.lab, "/api/v1/namespaces/kube-system/secrets/ovn-ic-tls")?;
    secret["metadata"] = json!({"name": "ovn-ic-tls", "namespace": SYSTEM});
    api::apply(&west.lab, &secret.to_string())?;
    for cluster in [east, west] {
        // The kubelet then updates the volume at once.
        cluster.kubectl(&[
            "-n",
            SYSTEM,
            "annotate",
            "pods",
            "--selector=app=ovn-central",
            "example.com/sync=now",
        ])?;
    }
    let set = vec!["interconnection.server.enabled=true".into()];
    install::install(&east.lab, &Options { set, ..Options::default() })?;
    east.wait_system("ovn-ic-server", 1).map(drop)
}

fn expect_status(cluster: &Cluster, words: &str) -> Result<()> {
    eventually(&format!("the status to say {words:?}"), || {
        let status = ko(cluster, "status")?;
        ensure!(status.contains(words), "{status}");
        Ok(())
    })
}

/// Waits until the databases have no row with any of these words.
fn expect_gone(cluster: &Cluster, sockets: &[&str], words: &[&str]) -> Result<()> {
    eventually(&format!("the rows with {words:?} to go"), || {
        for socket in sockets {
            let rows = cluster.in_central(&[
                "ovsdb-client",
                "dump",
                "--format=csv",
                &format!("unix:/run/ovn/{socket}_db.sock"),
            ])?;
            let left = Vec::from_iter(rows.lines().filter(|row| words.iter().any(|word| row.contains(word))));
            ensure!(left.is_empty(), "{socket} has {left:#?}");
        }
        Ok(())
    })
}

/// A Service on port 80 whose endpoints are those of another cluster's pod.
fn remote_service(cluster: &Cluster, namespace: &Namespace<'_>, pod: &PodView) -> Result<Vec<IpAddr>> {
    let mut objects = vec![
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "remote", "namespace": namespace.name},
        "spec": {"ipFamilyPolicy": "RequireDualStack", "ports": [{"port": 80}]}}),
    ];
    objects.extend(["IPv4", "IPv6"].iter().zip(&pod.addresses).map(|(family, address)| {
        let labels = json!({"kubernetes.io/service-name": "remote"});
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": family,
            "metadata": {"name": family.to_lowercase(), "namespace": namespace.name, "labels": labels},
            "ports": [{"name": "", "port": PORT}], "endpoints": [{"addresses": [address]}]})
    }));
    namespace.apply(&objects)?;
    probe::cluster_ips(&cluster.lab, &namespace.name, "remote")
}

/// A pod in the default subnet, which both clusters have, must not pass for a local one.
fn overlapping_sources_are_dropped(
    host: &Host,
    to: &PodView,
    west: &Cluster,
    [twin, web]: [&PodView; 2],
) -> Result<()> {
    let (receiver, mut buffer) = (host.run(|| Ok(UdpSocket::bind("[::]:9000")?))?, [0; 16]);
    receiver.set_read_timeout(Some(Duration::from_secs(1)))?;
    let senders = [Host::pod(west, twin)?, Host::pod(west, web)?];
    for address in to.addresses.iter().cycle().take(6) {
        for sender in &senders {
            sender
                .run(|| Ok(UdpSocket::bind("[::]:0")?.send_to(sender.name.as_bytes(), (*address, 9000))?))?;
        }
    }
    let received = std::iter::from_fn(|| {
        receiver.recv(&mut buffer).ok().map(|length| String::from_utf8_lossy(&buffer[..length]).into_owned())
    });
    let received = BTreeSet::from_iter(received);
    ensure!(received.iter().eq([&web.name]), "datagrams came from {received:?}");
    Ok(())
}

fn connect(east: &Cluster, west: &Cluster) -> Result<()> {
    join_networks(east, west)?;
    start_server(east, west)?;
    let text = example::read("interconnection.yaml", Family::Dual)?
        .replace("192.0.2.11", &server(east)?.to_string());
    let _east = Manifest::apply(east, &text)?;
    expect_status(east, "no other zone has a gateway")?;
    // The second cluster starts with the name of the first.
    let text = text.replace("  name: east", "  name: west").replace("231", "232").replace("n2,n3", "n1");
    let _west = Manifest::apply(west, &text)?;
    expect_warning(west, SYSTEM, "ovn-ic-config", "another cluster has the az-name east")?;
    let set = |cluster, data: Value| patch(cluster, SYSTEM, CONFIG, &json!({ "data": data }));
    set(west, json!({"az-name": "west"}))?;
    expect_status(east, "connected to west; prefixes routed: 2")?;
    expect_warning(east, SYSTEM, "ovn-ic-config", "10.16.0.0/16 of zone west is not routed: it overlaps")?;
    ensure!(ko(west, "icnbctl ts-list")?.contains("(ts)") && ko(east, "icsbctl show")?.contains("west"));

    let (here, there) = (Namespace::create(east, "shop")?, Namespace::create(west, "shop")?);
    let subnet = |name| json!({crds::keys::LOGICAL_SWITCH: name});
    let [client, stranger] =
        start(&here, [("client", "n1", subnet("east")), ("stranger", "n3", subnet("east"))])?;
    let [web, twin] = start(&there, [("web", "n1", subnet("west")), ("twin", "n1", json!({}))])?;
    reachable(east, &client.source(), &web.addresses, PORT)?;
    reachable(west, &web.source(), &stranger.addresses, PORT)?;
    let seen = probe::fetch(&east.lab, &client.source(), &url(web.addresses[0], PORT, "/cgi-bin/client"))?;
    ensure!(seen.contains(&client.addresses[0].to_string()), "the client is seen as {seen}");
    let service = remote_service(east, &here, &web)?;
    reachable(east, &client.source(), &service, 80)?;
    blocked(west, &web.source(), &[server(east)?], 6645)?;
    overlapping_sources_are_dropped(&Host::pod(east, &client)?, &client, west, [&twin, &web])?;
    let trace = ko(east, &format!("trace shop/client {} tcp {PORT} --brief", web.addresses[0]))?;
    ensure!(trace.starts_with("leaves for the zone west"), "{trace}");

    let peers = client
        .addresses
        .iter()
        .map(|ip| json!({"ipBlock": {"cidr": format!("{ip}/{}", if ip.is_ipv4() { 32 } else { 128 })}}));
    policy(&there, "web", json!({"ingress": [{"from": Vec::from_iter(peers)}]}))?;
    blocked(east, &stranger.source(), &web.addresses, PORT)?;
    reachable(east, &client.source(), &web.addresses, PORT)?;

    let host = Host::pod(east, &client)?;
    let longest =
        while_cut(east, &east.lab.node("n2")?, &Net::ALL, || gap(&host, service[0], Instant::now()))?;
    say(format!("the active gateway was cut off: no new connection for {longest:.1?} (target: 3 s)"));
    set(east, json!({"gw-nodes": "n3"}))?;
    say(format!("gw-nodes changed: no new connection for {:.1?}", gap(&host, service[0], Instant::now())?));

    // The clusters do not depend on the shared databases, or on one ovn-central pod.
    east.kubectl(&["-n", SYSTEM, "scale", "deployment/ovn-ic-server", "--replicas=0"])?;
    expect_status(west, "the routes stay as they are")?;
    west.kubectl(&["-n", SYSTEM, "delete", "pods", "--selector=app=ovn-central"])?;
    west.wait_system("ovn-central", 1)?;
    reachable(east, &client.source(), &service, 80)?;
    east.kubectl(&["-n", SYSTEM, "scale", "deployment/ovn-ic-server", "--replicas=1"])?;
    expect_status(west, "connected to east; prefixes routed: 2")?;

    let hide = |hidden: bool| {
        patch(west, SYSTEM, "subnet/west", &json!({"spec": {"disableInterConnection": hidden}}))
    };
    hide(true)?;
    expect_status(east, "prefixes routed: 0")?;
    blocked(east, &client.source(), &web.addresses, PORT)?;
    hide(false)?;
    reachable(east, &client.source(), &web.addresses, PORT)?;

    set(west, json!({"enable-ic": "false"}))?;
    expect_gone(
        west,
        &["ovnnb", "ovnsb"],
        &["10.231.0.0/", "10:231::/", "169.254.100.", "weir-ic", "ic-route", "is-remote=\"\"true"],
    )?;
    expect_gone(east, &["ovnnb", "ovn_ic_sb"], &["west", "10.232.0.0/", "10:232::/"])?;
    set(west, json!({"enable-ic": "true"}))?;
    reachable(east, &client.source(), &service, 80)
}

#[test]
fn two_clusters_reach_each_other() -> Result<()> {
    let create = |nodes| {
        move |name: &str| demo::prepare(name, nodes, Family::Dual, Binaries::Build, &Options::default())
    };
    with_lab("east", create(3), |east| with_lab("west", create(1), |west| connect(east, west)))
}
