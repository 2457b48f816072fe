//! Revoked access ends, also if only the server speaks.

use anyhow::Result;
use e2e::cluster::Cluster;
use e2e::exposed::{object, restart};
use e2e::manifest::Manifest;
use e2e::network::{Made, node_addresses};
use e2e::open_connections::{Kind, one_way_streams_follow_the_rules};
use e2e::servers::{eventually, policy, service, start};
use e2e::sockets::{Conversation, Host};
use e2e::subscription::{Subscription, expect_delivery};
use e2e::workload::Namespace;
use e2e::{apply, cluster_test};
use serde_json::json;

#[apply(cluster_test)]
fn every_kind_of_rule_stops_a_servers_stream(cluster: &Cluster) -> Result<()> {
    let kinds: Vec<Kind> = Kind::ALL.into_iter().filter(|kind| *kind != Kind::ServiceLink).collect();
    one_way_streams_follow_the_rules(cluster, &kinds)
}

#[apply(cluster_test)]
fn streams_through_services_and_routers_follow_the_rules(cluster: &Cluster) -> Result<()> {
    const PORT: u16 = 7300;
    let mut made = Made::new(cluster);
    let cidr_block = cluster.lab.plan.family.join("10.230.0.0/24", "fd00:10:230::/112");
    made.subnet("subscribers", json!({ "cidrBlock": cidr_block }))?;
    let namespace = Namespace::create(cluster, "subscribers")?;
    let inside = json!({ crds::keys::LOGICAL_SWITCH: "subscribers" });
    let [feed, reader] = start(&namespace, [("feed", "n1", json!({})), ("reader", "n2", inside)])?;
    let ports =
        [PORT, PORT + 1].map(|port| json!({ "name": format!("p{port}"), "protocol": "UDP", "port": port }));
    let vip = service(cluster, &namespace, "feed", json!({ "ports": ports }))?[0];

    let (server, client) = (Host::pod(cluster, &feed)?, Host::pod(cluster, &reader)?);
    let streams = [
        Subscription::open(&client, &server, (vip, PORT))?,
        Subscription::open(&server, &server, (vip, PORT + 1))?,
    ];

    // A pod's connection to itself always passes.
    policy(&namespace, "feed", json!({ "policyTypes": ["Ingress", "Egress"] }))?;
    expect_delivery(&streams, &[false, true])?;
    cluster.kubectl(&["-n", &namespace.name, "delete", "networkpolicy", "feed"])?;
    expect_delivery(&streams, &[true, true])?;

    policy(&namespace, "reader", json!({ "policyTypes": ["Egress"] }))?;
    expect_delivery(&streams, &[false, true])?;
    cluster.kubectl(&["-n", &namespace.name, "delete", "networkpolicy", "reader"])?;
    expect_delivery(&streams, &[true, true])?;

    cluster.kubectl(&[
        "patch",
        "subnet/subscribers",
        "--type=merge",
        "-p",
        r#"{"spec":{"private":true}}"#,
    ])?;
    expect_delivery(&streams, &[false, true])
}

#[apply(cluster_test)]
fn a_host_firewall_ends_what_it_forbids(cluster: &Cluster) -> Result<()> {
    const KEPT: u16 = 7311;
    const REVOKED: u16 = 7312;
    let spec = |ports: &[u16]| {
        let both = |port| ["TCP", "UDP"].map(|protocol| json!({ "protocol": protocol, "port": port }));
        json!({ "ingress": [{ "ports": ports.iter().flat_map(both).collect::<Vec<_>>() }] })
    };
    let firewall = object("HostFirewall", "streams", spec(&[KEPT, REVOKED]));
    let firewall = Manifest::apply(cluster, &firewall.to_string())?;

    let (client, server) = (Host::lab(cluster, "out")?, Host::lab(cluster, "n2")?);
    let ip = node_addresses(cluster, "n2")?[0];
    let streams = [
        Subscription::open(&client, &server, (ip, KEPT))?,
        Subscription::open(&client, &server, (ip, REVOKED))?,
    ];
    let mut kept = Conversation::open(&client, &server, (ip, KEPT))?;
    let mut revoked = Conversation::open(&client, &server, (ip, REVOKED))?;

    let edit = json!({ "spec": spec(&[KEPT]) }).to_string();
    cluster.kubectl(&["patch", "hfw/streams", "--type=merge", "-p", &edit])?;
    expect_delivery(&streams, &[true, false])?;
    anyhow::ensure!(revoked.say().is_err(), "the forbidden connection goes on");
    kept.say()?;

    let node = cluster.lab.node("n2")?;
    let saved = "/etc/cni/net.d/weir-host-firewall.nft";
    cluster.sh(&node, &format!("nft delete table inet weir-host; nft -f {saved}"))?;
    restart(cluster, "kube-ovn-cni")?;
    expect_delivery(&streams, &[true, false])?;

    drop(firewall);
    eventually("the saved table to go", || cluster.sh(&node, &format!("test ! -e {saved}")))?;
    expect_delivery(&streams, &[true, true])
}
