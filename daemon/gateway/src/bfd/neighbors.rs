//! ARP and neighbor discovery with the VPC, the other replicas and the witness.
//!
//! Frames are sent again and again, so one that fails is not reported.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result};
use host::sys::{
    ArpSocket, arp_probe, gratuitous_arp_reply, neighbor_answer, neighbor_reply, neighbor_solicitation,
    unsolicited_neighbour_advertisement,
};

use super::Member;

/// The most frames read from a socket at once, so that a flood cannot hold up the agent.
const BATCH: usize = 256;

pub(super) struct Neighbors {
    mac: [u8; 6],
    /// One socket for each family.
    requests: [ArpSocket; 2],
    replies: [ArpSocket; 2],
    witness: Option<Witness>,
}

struct Witness {
    socket: ArpSocket,
    /// The MAC of the pod's external interface.
    own_mac: [u8; 6],
    address: IpAddr,
}

impl Neighbors {
    pub(super) fn open(member: &Member) -> Result<Self> {
        let (index, mac) = member.internal;
        let open = || {
            let witness = member.witness.map(|((index, own_mac), address)| {
                let socket = ArpSocket::for_replies(index, address.is_ipv6());
                socket.map(|socket| Witness { socket, own_mac, address })
            });
            std::io::Result::Ok(Self {
                mac,
                requests: [ArpSocket::for_requests(index, false)?, ArpSocket::for_requests(index, true)?],
                replies: [ArpSocket::for_replies(index, false)?, ArpSocket::for_replies(index, true)?],
                witness: witness.transpose()?,
            })
        };
        open().context("failed to open a packet socket")
    }

    /// OVN's routers learn a new address from a reply, but not from a request.
    pub(super) fn announce(&self, address: IpAddr) {
        self.send(&match address {
            IpAddr::V4(address) => gratuitous_arp_reply(self.mac, address),
            IpAddr::V6(address) => unsolicited_neighbour_advertisement(self.mac, address),
        });
    }

    pub(super) fn ask(&self, address: IpAddr) {
        self.send(&question(self.mac, address));
    }

    /// Answers the waiting requests for these addresses.
    pub(super) fn answer(&self, addresses: &BTreeSet<IpAddr>) {
        for request in self.requests.iter().flat_map(waiting) {
            if let Some(reply) = neighbor_reply(&request, self.mac, |address| addresses.contains(&address)) {
                self.send(&reply);
            }
        }
    }

    /// The senders of the waiting replies and announcements.
    pub(super) fn heard(&self) -> BTreeSet<[u8; 6]> {
        self.replies.iter().flat_map(waiting).filter_map(|frame| frame.get(6..12)?.try_into().ok()).collect()
    }

    pub(super) fn ask_witness(&self) {
        if let Some(witness) = &self.witness {
            let _ = witness.socket.send(&question(witness.own_mac, witness.address));
        }
    }

    pub(super) fn witness_answered(&self) -> bool {
        let Some(witness) = &self.witness else { return false };
        let answers = waiting(&witness.socket).filter_map(|frame| neighbor_answer(&frame, witness.own_mac));
        answers.filter(|(address, _)| *address == witness.address).count() > 0
    }

    fn send(&self, frame: &[u8]) {
        let _ = self.requests[0].send(frame);
    }
}

fn question(mac: [u8; 6], address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => arp_probe(mac, address),
        IpAddr::V6(address) => neighbor_solicitation(mac, address),
    }
}

fn waiting(socket: &ArpSocket) -> impl Iterator<Item = Vec<u8>> {
    std::iter::from_fn(|| socket.receive().ok()).take(BATCH)
}
