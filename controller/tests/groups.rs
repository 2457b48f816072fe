//! The OpenFlow groups of load balancers, through a restart of a real ovn-controller.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::rig::chassis::Chassis;
use crate::rig::ovn::Ovn;
use crate::rig::{Rig, eventually};

/// The Service `N` has the VIP `10.96.0.N`, and the backend `10.0.0.N`.
const SERVICES: Range<u8> = 1..5;
/// The connections to each Service. They have different hashes, so most need a new datapath flow for the second pass.
const CONNECTIONS: u8 = 16;

/// Opens connections from the port `p0`. The upper byte of the source port names the Service.
fn connect(chassis: &Chassis, service: u8, numbers: Range<u8>) {
    let syn = |number| {
        let source = u16::from_be_bytes([service, number]);
        format!(
            "eth(src=02:00:00:00:00:00,dst=02:00:00:00:00:01),eth_type(0x0800),\
             ipv4(src=10.0.0.100,dst=10.96.0.{service},proto=6,tos=0,ttl=64,frag=no),tcp(src={source},dst=80),tcp_flags(syn)"
        )
    };
    let packets: Vec<_> = numbers.map(syn).collect();
    chassis.receive_on("p0", &packets.iter().map(String::as_str).collect::<Vec<_>>());
}

/// The number of connections, by their Service and the backend that they were sent to.
fn connections(chassis: &Chassis) -> BTreeMap<(u8, u8), u8> {
    let mut counts = BTreeMap::new();
    for frame in chassis.recorded("p1") {
        let (backend, service) = (frame[33], frame[34]);
        *counts.entry((service, backend)).or_default() += 1;
    }
    counts
}

/// Waits until each Service's own backend has got this many connections, and no other backend has any.
async fn expect_connections(chassis: &Chassis, count: u8) {
    let expected: BTreeMap<_, _> = SERVICES.map(|service| ((service, service), count)).collect();
    eventually(&format!("each backend has {count} connections"), async || {
        let found = connections(chassis);
        assert!(found.keys().all(|key| expected.contains_key(key)), "by Service and backend: {found:?}");
        found == expected
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cached_flows_lead_to_their_own_service_after_a_restart() {
    let rig = Rig::new().await;
    let ovn = Ovn::start(&rig.database);
    // The ovn-controller of Debian's stable suite is not corrected.
    if !ovn.has_patch("keep-group-ids") {
        return;
    }

    // The port `next-hop` stands for a router, and gets the connections for all backends.
    ovn.apply("ls-add switch -- lsp-add switch client -- lsp-add switch next-hop");
    ovn.apply("lsp-set-addresses next-hop 02:00:00:00:00:01");
    let mut chassis = Chassis::start(&ovn, "n1", "192.0.2.1", &["client", "next-hop"]);
    ["client", "next-hop"].into_iter().for_each(|port| ovn.wait_up(port));
    chassis.record("p1");

    // The first Service goes away, so a new ovn-controller would number the others differently.
    for service in [99].into_iter().chain(SERVICES) {
        ovn.apply(&format!(
            "lb-add s{service} 10.96.0.{service}:80 10.0.0.{service}:80 -- ls-lb-add switch s{service}"
        ));
        ovn.sync_nodes().unwrap();
    }
    chassis.revalidate();
    SERVICES.for_each(|service| connect(&chassis, service, 0..1));
    expect_connections(&chassis, 1).await;

    // On a node with many flows, a round of revalidation takes up to seconds.
    chassis.pause_revalidation();
    chassis.without_controller(|| ovn.apply("lb-del s99"));
    ovn.sync_nodes().unwrap();
    SERVICES.for_each(|service| connect(&chassis, service, 1..CONNECTIONS));
    expect_connections(&chassis, CONNECTIONS).await;
}
