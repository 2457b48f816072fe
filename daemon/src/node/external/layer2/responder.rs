//! Answers for a set of addresses on one interface, and announces new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::io::unix::AsyncFd;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use crate::host::sys::{
    ArpSocket, gratuitous_arp, gratuitous_arp_reply, neighbor_reply, unsolicited_neighbour_advertisement,
};

/// Announcements are repeated, since they can be lost, and Linux ignores one within a second of its last update.
const ANNOUNCEMENTS: u8 = 5;
const INTERVAL: Duration = Duration::from_millis(1100);

/// The addresses, and a number that changes when all must be announced again.
type Wanted = (BTreeSet<IpAddr>, u64);

/// It stops when it is dropped.
pub(super) struct Responder {
    pub(super) mac: [u8; 6],
    wanted: watch::Sender<Wanted>,
    _task: AbortOnDropHandle<()>,
}

impl Responder {
    pub(super) fn start(index: u32, mac: [u8; 6]) -> io::Result<Self> {
        let [arp, nd] = [false, true].map(|ipv6| ArpSocket::for_requests(index, ipv6)?.watched());
        let (arp, nd, wanted) = (arp?, nd?, watch::Sender::default());
        let changes = wanted.subscribe();
        let task = tokio::spawn(async move {
            let announcing = announce(arp.get_ref(), (index, mac), changes.clone());
            tokio::join!(answer(&arp, mac, &changes), answer(&nd, mac, &changes), announcing);
        });
        Ok(Self { mac, wanted, _task: AbortOnDropHandle::new(task) })
    }

    pub(super) fn set(&self, ips: BTreeSet<IpAddr>) {
        self.wanted.send_if_modified(|(old, _)| std::mem::replace(old, ips) != *old);
    }

    pub(super) fn announce_again(&self) {
        self.wanted.send_modify(|(_, round)| *round += 1);
    }
}

async fn answer(socket: &AsyncFd<ArpSocket>, mac: [u8; 6], wanted: &watch::Receiver<Wanted>) {
    loop {
        match socket.async_io(tokio::io::Interest::READABLE, ArpSocket::receive).await {
            Ok(frame) => {
                if let Some(reply) = neighbor_reply(&frame, mac, |ip| wanted.borrow().0.contains(&ip)) {
                    // The neighbor asks again.
                    let _ = socket.get_ref().send(&reply);
                }
                tokio::task::coop::consume_budget().await;
            }
            // The link is down.
            Err(_) => sleep(INTERVAL).await,
        }
    }
}

/// Joins the multicast group in which an address is solicited, for as long as the socket is open.
fn listen_for(ip: IpAddr, index: u32) -> Option<Socket> {
    let IpAddr::V6(ip) = ip else { return None };
    let group = Ipv6Addr::from_bits(0xff02 << 112 | 0x1_ff00_0000 | ip.to_bits() & 0xff_ffff);
    let socket = Socket::new(Domain::IPV6, Type::DGRAM, None);
    let joined = socket.and_then(|socket| socket.join_multicast_v6(&group, index).map(|()| socket));
    joined
        .inspect_err(|error| tracing::warn!(%ip, %error, "failed to listen for neighbor solicitations"))
        .ok()
}

async fn announce(socket: &ArpSocket, (index, mac): (u32, [u8; 6]), mut wanted: watch::Receiver<Wanted>) {
    // The announcements that are left for each address, when the next is due, and its multicast membership.
    let (mut all, mut round) = (BTreeMap::<IpAddr, (u8, Instant, Option<Socket>)>::new(), 0);
    loop {
        let ((ips, asked), now) = (wanted.borrow_and_update().clone(), Instant::now());
        let again = std::mem::replace(&mut round, asked) != asked;
        all.retain(|ip, _| ips.contains(ip));
        for ip in ips {
            let (left, due, _) = all.entry(ip).or_insert_with(|| {
                tracing::info!(%ip, "answering for the address of a LoadBalancer Service or an EgressIP");
                (ANNOUNCEMENTS, now, listen_for(ip, index))
            });
            if again {
                *left = ANNOUNCEMENTS;
            }
            if *left > 0 && *due <= now {
                (*left, *due) = (*left - 1, now + INTERVAL);
                let frames = match ip {
                    IpAddr::V4(ip) => vec![gratuitous_arp(mac, ip), gratuitous_arp_reply(mac, ip)],
                    IpAddr::V6(ip) => vec![unsolicited_neighbour_advertisement(mac, ip)],
                };
                for frame in frames {
                    let _ = socket.send(&frame);
                }
            }
        }
        let next = all.values().filter(|(left, ..)| *left > 0).map(|(_, due, _)| *due).min();
        tokio::select! {
            changed = wanted.changed() => if changed.is_err() { return },
            () = sleep_until(next.unwrap_or(now)), if next.is_some() => {}
        }
    }
}
