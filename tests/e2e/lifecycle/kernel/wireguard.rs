//! Tunnels over a WireGuard link that the two nodes have between them.

use anyhow::{Result, ensure};
use crds::keys;
use e2e::cluster::Cluster;
use e2e::servers::{PORT, eventually, reachable, start};
use e2e::workload::Namespace;
use lab::checks::probe::{self, PodView};
use lab::install::Options;
use lab::plan::Net;
use lab::progress::say;
use lab::run::{capture_with_input, command};
use lab::state::Node;
use lab::{api, capture};
use serde_json::json;

use super::{in_pod, with_nodes};

/// WireGuard's default of 1,420 bytes, less Geneve's share.
const POD_MTU: u32 = 1320;

/// Creates a node's key if it has none, and returns the public one.
fn public_key(cluster: &Cluster, node: &Node) -> Result<String> {
    let script = "[ -e /run/wg.key ] || (umask 077; wg genkey >/run/wg.key); wg pubkey </run/wg.key";
    Ok(cluster.sh(node, script)?.trim().to_owned())
}

fn add_link(cluster: &Cluster, node: &Node, peer: &Node) -> Result<()> {
    public_key(cluster, node)?;
    let script = format!(
        "set -e; ip link add wg0 type wireguard; ip address add 172.29.0.{}/24 dev wg0
         wg set wg0 listen-port 51820 private-key /run/wg.key peer {} allowed-ips 172.29.0.{} endpoint {}:51820
         ip link set wg0 up",
        node.host(),
        public_key(cluster, peer)?,
        peer.host(),
        probe::node_address(&cluster.lab, peer, true),
    );
    cluster.sh(node, &script).map(drop)
}

/// Checks that no Geneve packet passes a node's NIC, and returns the number of WireGuard packets.
fn encrypted_packets(cluster: &Cluster, node: &Node, traffic: impl FnOnce() -> Result<()>) -> Result<usize> {
    let pcap =
        capture::on_port(&cluster.lab, node, Net::Management, "udp port 6081 or udp port 51820", traffic)?;
    let text = capture_with_input(&mut command("tcpdump", ["-nr", "-"]), &pcap)?;

    let clear = text.lines().find(|line| line.contains("Geneve"));
    ensure!(clear.is_none(), "a packet left in the clear: {clear:?}");
    Ok(text.lines().count())
}

/// A download in both families, and a packet of the pods' full MTU.
fn exchange(cluster: &Cluster, [client, server]: &[PodView; 2]) -> Result<()> {
    reachable(cluster, &client.source(), &server.addresses, PORT)?;
    let ping = format!("ping -c 1 -w 10 -M do -s {} {}", POD_MTU - 28, server.address(true)?);
    in_pod(cluster, client, &format!("ip link show eth0 | grep 'mtu {POD_MTU} '; {ping}")).map(drop)
}

#[test]
fn nothing_leaves_in_the_clear() -> Result<()> {
    with_nodes(&[("wg", "wireguard-tools")], &Options::default(), |cluster| {
        let n1 = cluster.lab.node("n1")?;
        let n2 = cluster.lab.node("n2")?;
        add_link(cluster, &n1, &n2)?;
        add_link(cluster, &n2, &n1)?;

        cluster.kubectl(&["annotate", "nodes", "n1", "n2", &format!("{}=wg0", keys::TUNNEL_INTERFACE)])?;
        for name in ["n1", "n2"] {
            eventually("the node to use wg0", || {
                let node = api::get(&cluster.lab, &format!("/api/v1/nodes/{name}"))?;
                let mtu = &node["metadata"]["annotations"][keys::POD_MTU];
                ensure!(mtu.as_str() == Some(&POD_MTU.to_string()), "its pods' MTU is {mtu}");
                Ok(())
            })?;
        }

        let namespace = Namespace::create(cluster, "wireguard")?;
        let pods = start(&namespace, [("client", "n1", json!({})), ("server", "n2", json!({}))])?;
        let count = encrypted_packets(cluster, &n1, || exchange(cluster, &pods))?;
        ensure!(count > 0, "the capture is empty");
        say(format!("captured {count} packets, all WireGuard"));

        let unanswered = format!("! ping -c 3 -i 0.2 -W 1 {}", pods[1].address(true)?);
        encrypted_packets(cluster, &n1, || {
            for failure in ["ip link set wg0 down", "ip link delete wg0"] {
                cluster.sh(&n1, failure)?;
                in_pod(cluster, &pods[0], &unanswered)?;
            }
            add_link(cluster, &n1, &n2)?;
            exchange(cluster, &pods)
        })?;

        let rules = cluster.sh(&n1, "nft list chain inet weir-wireguard postrouting")?;
        let has_dropped = |rule: &str| rule.contains("6081") && !rule.contains("packets 0 ");
        ensure!(rules.lines().any(has_dropped), "no packet tried to leave in the clear: {rules}");
        Ok(())
    })
}
