//! What one tenant can do to another on the switch and the DNS server that they share.

use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use e2e::cluster::{Cluster, SYSTEM};
use e2e::frames::{self, Mac};
use e2e::routed::{start, with_class};
use e2e::servers::eventually;
use e2e::{apply, cluster_test};
use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{Name, RecordType};
use lab::checks::probe::{self, PodView};

use super::changes::with_lookups;
use super::host;

const BROADCAST: Mac = [0xff; 6];
/// Where the ICMPv6 type is in a frame.
const ICMP_TYPE: usize = 54;
const ROUTER_ADVERTISEMENT: u8 = 134;

fn mac_of(cluster: &Cluster, pod: &PodView) -> Result<Mac> {
    frames::mac(pod.source().shell(&cluster.lab, "cat /sys/class/net/eth0/address")?.trim())
}

/// Of raw frames, only ARP and neighbor discovery reach another tenant.
fn expect_no_frames(cluster: &Cluster, from: &PodView, to: &PodView) -> Result<()> {
    let macs = (mac_of(cluster, from)?, mac_of(cluster, to)?);
    let (IpAddr::V4(own_v4), IpAddr::V6(own_v6)) = (from.address(true)?, from.address(false)?) else {
        unreachable!()
    };

    let mut all = Vec::new();
    for (own, other) in from.addresses.iter().copied().zip(to.addresses.iter().copied()) {
        all.push(frames::udp(macs, (own, other), "direct")?);
        all.push(frames::udp(macs, (other, other), "forged source")?);
        all.push(frames::udp(macs, (own, own), "own destination")?);
        all.push(frames::udp((macs.0, BROADCAST), (own, own), "broadcast")?);
    }
    let mut advertisement = frames::nd_answer(
        (macs.0, [0x33, 0x33, 0, 0, 0, 1]),
        own_v6,
        Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1),
    );
    advertisement[ICMP_TYPE] = ROUTER_ADVERTISEMENT;
    all.push(advertisement);
    all.push([&macs.1[..], &macs.0, &[0x88, 0xb5], &[7; 50]].concat());

    let arrived = frames::arrived(cluster, from, to, &all, &frames::arp_answer(macs, own_v4, own_v4))?;
    ensure!(!arrived.contains(&true), "frames arrived: {arrived:?}");
    Ok(())
}

#[apply(cluster_test)]
fn raw_frames_and_a_flood_of_queries_leave_a_neighbor_alone(cluster: &Cluster) -> Result<()> {
    with_class(cluster, || {
        let [noisy, quiet] = start(cluster, [["team-a", "noisy", "n2"], ["team-b", "quiet", "n2"]])?;
        expect_no_frames(cluster, &noisy, &quiet)?;

        // ovn-controller removes the daemon's flows in this way when it connects.
        let node = cluster.lab.node("n2")?;
        cluster.in_switch(
            &node,
            &["ovs-ofctl", "del-flows", "br-int", "cookie=0x7765697200000000/0xffffffff00000000"],
        )?;
        eventually("the daemon to restore its flows", || expect_no_frames(cluster, &noisy, &quiet))?;

        let server = probe::cluster_ips(&cluster.lab, SYSTEM, "kube-dns")?[0];
        let socket = host(cluster, "team-a", "noisy")?.run(|| Ok(UdpSocket::bind("[::]:0")?))?;
        let mut query = Message::query();
        query.add_query(Query::query(Name::from_ascii("missing.team-a.svc.cluster.local.")?, RecordType::A));
        let query = query.to_vec()?;

        with_lookups(cluster, &host(cluster, "team-b", "quiet")?, || {
            let begun = Instant::now();
            while begun.elapsed() < Duration::from_secs(10) {
                (0..10).try_for_each(|_| socket.send_to(&query, (server, 53)).map(drop))?;
                std::thread::sleep(Duration::from_millis(1));
            }
            Ok(())
        })?;
        let logs = cluster.kubectl(&["-n", SYSTEM, "logs", "--selector=k8s-app=weir-routed-dns"])?;
        ensure!(logs.contains("tenant teams/team-a") && !logs.contains("team-b"), "{logs}");
        Ok(())
    })
}
