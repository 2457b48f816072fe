//! Asks a VLAN who has an address, from the node's provider bridge.

use std::io;
use std::net::{IpAddr, Ipv6Addr};

use sha2::{Digest, Sha256};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::time::{Instant, sleep_until};

use super::hostnet::HostNet;
use super::netlink::{Link, Mac};
use super::sys::{
    ArpSocket, arp_probe, neighbor_answer, neighbor_solicitation, unsolicited_neighbour_advertisement,
};

/// The start of the MACs from which nodes send their own probes.
pub(crate) const PROBE_MAC_PREFIX: [u8; 2] = [0x02, 0x57];

pub(crate) struct Neighbors {
    arp: AsyncFd<ArpSocket>,
    ipv6: AsyncFd<ArpSocket>,
    vlan: u16,
    source: [u8; 6],
}

impl Neighbors {
    pub(crate) async fn open(host: &HostNet, node: &str, bridge: &Link, vlan: u16) -> io::Result<Self> {
        // One MAC for each node and VLAN, because switches may limit the MACs of a port.
        let hash = Sha256::digest(format!("{node}/{}/{vlan}", bridge.name));
        let source = [PROBE_MAC_PREFIX[0], PROBE_MAC_PREFIX[1], hash[0], hash[1], hash[2], hash[3]];
        let index = bridge.index;
        let open = move || [false, true].map(|ipv6| ArpSocket::for_answers(index, ipv6, source));
        let [arp, ipv6] = host.namespace.run_async(open).await?;
        Ok(Self { arp: arp?.watched()?, ipv6: ipv6?.watched()?, vlan, source })
    }

    pub(crate) fn ask(&self, address: IpAddr) -> io::Result<()> {
        let frame = match address {
            IpAddr::V4(address) => arp_probe(self.source, address),
            IpAddr::V6(address) => neighbor_solicitation(self.source, address),
        };
        self.arp.get_ref().send(&tagged(frame, self.vlan))
    }

    /// Sends an unsolicited neighbor advertisement to one host. Its source MAC is not the owner's, which may be behind
    /// another switch port.
    pub(crate) fn advertise(&self, host: Mac, address: Ipv6Addr, owner: Mac) -> io::Result<()> {
        let mut frame = unsolicited_neighbour_advertisement(owner.0, address);
        frame[..6].copy_from_slice(&host.0);
        frame[6..12].copy_from_slice(&self.source);
        self.arp.get_ref().send(&tagged(frame, self.vlan))
    }

    /// The next address and its owner, or `None` at `end`.
    pub(crate) async fn answer(&self, end: Instant) -> io::Result<Option<(IpAddr, Mac)>> {
        while Instant::now() < end {
            let frame = tokio::select! {
                biased;
                frame = self.arp.async_io(Interest::READABLE, ArpSocket::receive) => frame?,
                frame = self.ipv6.async_io(Interest::READABLE, ArpSocket::receive) => frame?,
                () = sleep_until(end) => break,
            };
            if let Some((address, owner)) = neighbor_answer(&frame, self.source) {
                return Ok(Some((address, Mac(owner))));
            }
        }
        Ok(None)
    }
}

/// Puts a frame into a VLAN. 0 is untagged.
pub(crate) fn tagged(mut frame: Vec<u8>, vlan: u16) -> Vec<u8> {
    if vlan != 0 {
        let [high, low] = vlan.to_be_bytes();
        frame.splice(12..12, [0x81, 0x00, high, low]);
    }
    frame
}
