//! A pod reaches its node only through OVS. The userspace datapath reads copies of a veth's packets and leaves the
//! originals to the host stack.

use std::net::UdpSocket;

use daemon::host::sys::Namespace;
use rstest::rstest;

use crate::support;
use crate::support::rates::{keep_with_feed, until};
use crate::support::underlay::{changes, sh};
use crate::support::{Node, new_namespace, request, routed_pod};

/// The node's own addresses, to which no flow leads, and the broadcast and multicast ones.
const NODE: [&str; 4] = ["192.0.2.1", "2001:db8::1", "255.255.255.255", "ff02::1"];

/// A pod that sends to the MAC of its pair's other end, and that end's name.
async fn intruder(node: &Node, ahead: bool) -> (Namespace, String) {
    // Give the loose reverse-path filter a route to find.
    sh(
        &node.namespace,
        "ip link set lo up; ip addr add 192.0.2.1 dev lo; ip addr add 2001:db8::1 dev lo; ip route add default dev lo
        for link in all default; do echo 0 > /proc/sys/net/ipv4/conf/$link/rp_filter; done",
    );
    let _controller = node.play_ovn_controller();
    let (pod, namespace) = (routed_pod(1), new_namespace());
    node.route_pod(&pod);
    if ahead {
        node.plugger.prepare().await;
    }
    let end = node.plugger.add(&request(&pod, &namespace, 1)).await.unwrap().host.unwrap();
    assert_eq!(end.name.starts_with("wp"), ahead);
    for gateway in ["10.16.0.1", "fd00::1"] {
        sh(&namespace, &format!("ip neigh replace {gateway} lladdr {} dev eth0", end.mac));
    }
    (namespace, end.name)
}

/// The addresses of [`NODE`] at which the host receives the pod's packets on this link. A veth delivers
/// synchronously.
fn heard(node: &Node, pod: &Namespace, end: &str) -> Vec<&'static str> {
    let hears = |address: &&str| {
        let any = if address.contains(':') { "[::]:0" } else { "0.0.0.0:0" };
        let [listener, sender] =
            [&node.namespace, pod].map(|of| of.run(move || UdpSocket::bind(any)).unwrap().unwrap());
        nix::sys::socket::setsockopt(&listener, nix::sys::socket::sockopt::BindToDevice, &end.into())
            .unwrap();
        listener.set_nonblocking(true).unwrap();
        sender.set_broadcast(true).unwrap();
        sender.send_to(b"x", (*address, listener.local_addr().unwrap().port())).unwrap();
        listener.recv(&mut [0]).is_ok()
    };
    NODE.into_iter().filter(hears).collect()
}

#[rstest]
#[case::plain(false)]
#[case::made_ready(true)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pod_traffic_does_not_bypass_ovs(#[case] ahead: bool) {
    let node = Node::start().await;
    let (pod, end) = intruder(&node, ahead).await;
    for filter in 0..=2 {
        sh(&node.namespace, &format!("echo {filter} > /proc/sys/net/ipv4/conf/all/rp_filter"));
        assert_eq!(heard(&node, &pod, &end), [""; 0], "rp_filter={filter}");
    }
    // In the pod's VPC the address may belong to another host.
    assert!(!support::answers(&pod, "eth0", "192.0.2.1").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_ends_are_isolated_at_startup_and_after_drift() {
    let node = Node::on("netdev").await;
    let (pod, end) = intruder(&node, false).await;
    let open = format!(
        "cd /proc/sys/net; echo 0 > ipv6/conf/{end}/disable_ipv6; echo 0 > ipv4/conf/{end}/rp_filter"
    );
    sh(&node.namespace, &open);
    until("the node hears", async || heard(&node, &pod, &end) == NODE).await;
    let feed = changes(&node).await;
    tokio::spawn(daemon::host::drift::listen(node.host.clone(), feed.clone()));
    let _keeper = keep_with_feed(&node.plugger, &[], feed);
    until("silence at the start", async || heard(&node, &pod, &end).is_empty()).await;
    sh(&node.namespace, &open);
    until("silence again", async || heard(&node, &pod, &end).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_node_does_not_take_mirrored_packets_for_its_own() {
    let node = Node::start().await;
    let feed = changes(&node).await;
    tokio::spawn(daemon::host::drift::listen(node.host.clone(), feed.clone()));
    let _keeper = keep_with_feed(&node.plugger, &["--enable-mirror=true"], feed);
    let read = "cd /proc/sys/net; cat ipv4/conf/mirror0/rp_filter ipv6/conf/mirror0/disable_ipv6 || true";
    until("a silent mirror0", async || sh(&node.namespace, read) == "2\n1\n").await;
}
