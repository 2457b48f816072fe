//! Reads and edits the UDP and TCP packets that carry DNS.

use std::net::{IpAddr, SocketAddr};

const TCP: u8 = 6;
const UDP: u8 = 17;
const UDP_HEADER: usize = 8;
const IPV6_HEADER: usize = 40;

pub(super) struct Packet {
    bytes: Vec<u8>,
    /// The offsets of the transport header and of the payload.
    transport: usize,
    payload: usize,
    pub(super) source: SocketAddr,
    pub(super) destination: SocketAddr,
    /// `None` for UDP.
    pub(super) sequence: Option<u32>,
}

fn read<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

fn octets(ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

impl Packet {
    pub(super) fn parse(bytes: Vec<u8>) -> Option<Self> {
        let first = *bytes.first()?;
        let (protocol, transport, addresses) = match first >> 4 {
            4 => (
                *bytes.get(9)?,
                usize::from(first & 15) * 4,
                [read::<4>(&bytes, 12)?, read(&bytes, 16)?].map(IpAddr::from),
            ),
            6 => (*bytes.get(6)?, IPV6_HEADER, [read::<16>(&bytes, 8)?, read(&bytes, 24)?].map(IpAddr::from)),
            _ => return None,
        };
        let (header, sequence) = match protocol {
            UDP => (UDP_HEADER, None),
            TCP => {
                let words = (bytes.get(transport + 12)? >> 4).max(5);
                (usize::from(words) * 4, read(&bytes, transport + 4).map(u32::from_be_bytes))
            }
            _ => return None,
        };
        let source = SocketAddr::new(addresses[0], u16::from_be_bytes(read(&bytes, transport)?));
        let destination = SocketAddr::new(addresses[1], u16::from_be_bytes(read(&bytes, transport + 2)?));
        let payload = transport + header;
        (payload <= bytes.len()).then_some(Self { bytes, transport, payload, source, destination, sequence })
    }

    /// A UDP packet for a raw socket, which fills in IPv4's length and checksum.
    pub(super) fn datagram(source: SocketAddr, destination: SocketAddr, payload: &[u8]) -> Option<Self> {
        const HOPS: u8 = 64;
        let length = u16::try_from(UDP_HEADER + payload.len()).ok()?;
        let [high, low] = length.to_be_bytes();
        let start = match source {
            SocketAddr::V4(_) => vec![0x45, 0, 0, 0, 0, 0, 0, 0, HOPS, UDP, 0, 0],
            SocketAddr::V6(_) => vec![0x60, 0, 0, 0, high, low, UDP, HOPS],
        };
        let udp = [source.port(), destination.port(), length, 0].map(u16::to_be_bytes).concat();
        let mut packet = Self::parse(
            [start, octets(source.ip()), octets(destination.ip()), udp, payload.into()].concat(),
        )?;
        packet.set_checksum();
        Some(packet)
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn payload(&self) -> &[u8] {
        &self.bytes[self.payload..]
    }

    /// Changes the address in an A or AAAA record, and returns whether the packet has that record. The length stays the
    /// same, as TCP needs.
    pub(super) fn replace_address(&mut self, old: IpAddr, new: IpAddr) -> bool {
        let [old, new] = [old, new].map(octets).map(|data| [vec![0, data.len() as u8], data].concat());
        let found = self.payload().windows(new.len()).position(|data| data == old);
        let Some(offset) = found else { return false };
        self.bytes[self.payload + offset..][..new.len()].copy_from_slice(&new);
        self.set_checksum();
        true
    }

    fn set_checksum(&mut self) {
        let (protocol, offset) = if self.sequence.is_some() { (TCP, 16) } else { (UDP, 6) };
        let segment = &mut self.bytes[self.transport..];
        segment[offset..][..2].fill(0);
        let covered = [&octets(self.source.ip())[..], &octets(self.destination.ip()), segment, &[0]].concat();
        let words = covered.as_chunks().0.iter().map(|word| u64::from(u16::from_be_bytes(*word)));
        let sum = words.sum::<u64>() + u64::from(protocol) + segment.len() as u64;
        // This is never 0, which would mean "no checksum" in UDP.
        let checksum = !((sum % 0xffff) as u16);
        segment[offset..][..2].copy_from_slice(&checksum.to_be_bytes());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("10.96.0.10:53", "10.16.0.2:4000")]
    #[case("[fd00::a]:53", "[fd00::2]:4000")]
    fn an_edited_packet_equals_a_new_one(#[case] server: SocketAddr, #[case] client: SocketAddr) {
        let answer = |host| Packet::datagram(server, client, &[9, 0, 4, 192, 0, 2, host]).unwrap();
        let mut packet = answer(1);
        assert!(!packet.replace_address([192, 0, 2, 1].into(), [0_u16; 8].into()));
        assert!(packet.replace_address([192, 0, 2, 1].into(), [192, 0, 2, 2].into()));
        assert_eq!(packet.bytes(), answer(2).bytes());
        assert!((0..packet.payload).all(|length| Packet::parse(packet.bytes[..length].into()).is_none()));
    }
}
