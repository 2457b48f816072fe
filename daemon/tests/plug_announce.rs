//! New pods announce their addresses during a pause in CNI calls, so that neighbours update stale entries.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use daemon::host::netlink::Netlink;
use daemon::host::sys::{ArpMessage, ArpSocket};

use crate::support::crash::{killed_after, settle};
use crate::support::{Node, new_namespace, request, routed_pod, wait_view};

/// Waits for the gratuitous ARP of an address, skipping other frames.
async fn heard(socket: &tokio::io::unix::AsyncFd<ArpSocket>, address: Ipv4Addr) -> [u8; 6] {
    let listen = async {
        loop {
            let mut ready = socket.readable().await.unwrap();
            let Ok(Ok(frame)) = ready.try_io(|socket| socket.get_ref().receive()) else { continue };
            let Some(message) = ArpMessage::parse(&frame) else { continue };
            if message.sender_ip == address && message.target_ip == address {
                return message.sender_mac;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), listen).await.expect("nobody announced the address")
}

async fn listen(node: &Node) -> tokio::io::unix::AsyncFd<ArpSocket> {
    let link = Netlink::in_namespace(&node.gateway).await.unwrap().require_link("gw").await.unwrap();
    node.gateway.run_async(move || ArpSocket::open(link.index)).await.unwrap().unwrap().watched().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_pod_is_announced() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let socket = listen(&node).await;
    let (pod, namespace) = (routed_pod(1), new_namespace());
    node.route_pod(&pod);
    node.plugger.add(&request(&pod, &namespace, 1)).await.unwrap();
    assert_eq!(heard(&socket, Ipv4Addr::new(10, 16, 0, 11)).await, [0x0a, 0x58, 0x0a, 0x10, 0, 0x0b]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_pod_is_announced_while_other_calls_run() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let socket = listen(&node).await;
    // Its controller never routes this one; DEL ends the call at last.
    let (waiting, other) = (routed_pod(2), new_namespace());
    let mut unrouted = waiting.clone();
    unrouted.annotations.clear();
    node.route_pod(&unrouted);
    let call = request(&waiting, &other, 1);
    let (plugger, waits) = (Arc::clone(&node.plugger), call.clone());
    let pending = tokio::spawn(async move { plugger.add(&waits).await });
    let (pod, namespace) = (routed_pod(1), new_namespace());
    node.route_pod(&pod);
    node.plugger.add(&request(&pod, &namespace, 1)).await.unwrap();
    assert_eq!(heard(&socket, Ipv4Addr::new(10, 16, 0, 11)).await, [0x0a, 0x58, 0x0a, 0x10, 0, 0x0b]);
    assert!(!pending.is_finished(), "the other call still waits");
    node.plugger.del(&call).await.unwrap();
    assert!(pending.await.unwrap().is_err());
}

/// Host ends get no link-local address and thus no routes, each change of which ovs-vswitchd would reread.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn host_ends_have_no_address() {
    let node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let (pod, namespace) = (routed_pod(1), new_namespace());
    node.route_pod(&pod);
    let request = request(&pod, &namespace, 1);
    node.plugger.add(&request).await.unwrap();
    let name = daemon::pod::plug::names::host_nic(&request.container_id, "eth0");
    wait_view(&node.ovs, "the port is up", |view| {
        view.interface(&name).is_some_and(|interface| interface.link_state() == Some("up"))
    })
    .await;
    let link = node.host.netlink.require_link(&name).await.unwrap();
    assert!(link.up && link.running);
    let addresses = node.host.netlink.addresses(Some(link.index)).await.unwrap();
    assert!(addresses.is_empty(), "{addresses:?}");
    let routes = node.host.netlink.routes().await.unwrap();
    let unicast = |net: &ipnet::IpNet| !net.addr().is_multicast();
    assert!(!routes.iter().any(|route| route.link == Some(link.index) && unicast(&route.destination)));
}

/// Every change to a port makes ovs-vswitchd query all ports, so the link must be up with carrier before its row
/// exists. This holds wherever the ADD crashes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_is_complete_before_its_port_is_added() {
    let mut node = Node::start().await;
    let _controller = node.play_ovn_controller();
    let mut seen = 0;
    for steps in 1.. {
        let (mut pod, namespace) = (routed_pod(1), new_namespace());
        pod.uid = format!("uid-{steps}");
        node.route_pod(&pod);
        let request = request(&pod, &namespace, 1);
        let died = killed_after(steps, node.plugger.add(&request)).await;
        settle(&node).await;
        if !node.pod_ports().is_empty() {
            let name = daemon::pod::plug::names::host_nic(&request.container_id, "eth0");
            let link = node.host.netlink.require_link(&name).await.unwrap();
            assert!(link.up && link.running, "{died:?}: {link:?}");
            seen += 1;
        }
        node.restart_daemon();
        node.plugger.del(&request).await.unwrap();
        if died.is_none() {
            break;
        }
    }
    assert!(seen > 1, "no ADD died with its port in the database");
}
