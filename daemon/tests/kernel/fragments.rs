//! Fragmented UDP through a load balancer and an ACL on its port, which the userspace datapath loses.

use std::net::UdpSocket;
use std::time::Duration;

use crate::support::{SUBNET, new_namespace, request, routed_pod};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-kernel"]
async fn a_datagram_above_the_mtu_reaches_a_backend() {
    let (machine, ovn, _agent) = crate::ovn::ready().await;
    let pods = [0, 1].map(|n| (routed_pod(n), new_namespace()));
    for (pod, namespace) in &pods {
        ovn.add_pod(pod).await;
        machine.route_pod(pod);
        machine.add(&request(pod, namespace, 1)).await;
    }
    ovn.nbctl(&["lb-add", "dns", "10.96.0.10:53", "10.16.0.11:5353", "udp"]);
    ovn.nbctl(&["ls-lb-add", SUBNET, "dns"]);
    ovn.nbctl(&["acl-add", SUBNET, "to-lport", "2001", "udp.dst == 5353", "allow-related"]);
    ovn.nbctl(&["--wait=hv", "acl-add", SUBNET, "to-lport", "2000", "udp", "drop"]);

    let [client, server] = pods
        .each_ref()
        .map(|(_, namespace)| namespace.run(|| UdpSocket::bind("0.0.0.0:5353").unwrap()).unwrap());
    server.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    client.send_to(&[7; 4000], "10.96.0.10:53").unwrap();
    assert_eq!(server.recv(&mut [0; 5000]).unwrap(), 4000);
}
