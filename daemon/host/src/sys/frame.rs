//! ARP and ND frames for announcing and probing addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const BROADCAST: [u8; 6] = [0xff; 6];
const ALL_NODES: ([u8; 6], Ipv6Addr) = ([0x33, 0x33, 0, 0, 0, 1], Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1));

/// A gratuitous ARP request (RFC 5227 §1.2): neighbours that cached the
/// address's former owner learn the new MAC.
pub fn gratuitous_arp(mac: [u8; 6], address: Ipv4Addr) -> Vec<u8> {
    let mut frame = Vec::with_capacity(42);
    frame.extend(BROADCAST);
    frame.extend(mac);
    frame.extend([0x08, 0x06]); // EtherType ARP
    frame.extend([0, 1, 8, 0, 6, 4, 0, 1]); // Ethernet, IPv4, sizes, request
    frame.extend(mac);
    frame.extend(address.octets());
    frame.extend([0; 6]);
    frame.extend(address.octets());
    frame
}

/// A gratuitous ARP reply, for routers that learn nothing from a request.
pub fn gratuitous_arp_reply(mac: [u8; 6], address: Ipv4Addr) -> Vec<u8> {
    let mut frame = gratuitous_arp(mac, address);
    frame[21] = 2;
    // Linux counts a reply as gratuitous only if the target's MAC is the sender's.
    frame[32..38].copy_from_slice(&mac);
    frame
}

/// An ARP probe for `address` (RFC 5227, section 2.1.1).
pub fn arp_probe(mac: [u8; 6], address: Ipv4Addr) -> Vec<u8> {
    let mut frame = gratuitous_arp(mac, address);
    // The sender's address.
    frame.splice(28..32, [0; 4]);
    frame
}

/// A parsed ARP message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArpMessage {
    /// MAC of the sender.
    pub sender_mac: [u8; 6],
    /// Address of the sender; unspecified in a probe.
    pub sender_ip: Ipv4Addr,
    /// Address that it is about.
    pub target_ip: Ipv4Addr,
}

impl ArpMessage {
    /// Parses an Ethernet frame; `None` if it is not IPv4 ARP.
    pub fn parse(frame: &[u8]) -> Option<Self> {
        let body = frame.get(12..)?.strip_prefix(&[0x08, 0x06, 0, 1, 8, 0, 6, 4])?;
        let four = |at: usize| Some(Ipv4Addr::from(<[u8; 4]>::try_from(body.get(at..at + 4)?).ok()?));
        Some(Self { sender_mac: body.get(2..8)?.try_into().ok()?, sender_ip: four(8)?, target_ip: four(18)? })
    }
}

/// An unsolicited neighbour advertisement to all nodes with the override flag
/// (RFC 4861 §7.2.6).
pub fn unsolicited_neighbour_advertisement(mac: [u8; 6], address: Ipv6Addr) -> Vec<u8> {
    advertisement(mac, address, ALL_NODES)
}

/// The reply of `mac` to an ARP request or neighbor solicitation, if it asks for an address that is `owned`.
pub fn neighbor_reply(frame: &[u8], mac: [u8; 6], owned: impl Fn(IpAddr) -> bool) -> Option<Vec<u8>> {
    if let Some(request) = ArpMessage::parse(frame) {
        // Ignore replies and gratuitous ARP.
        if frame.get(20..22)? != [0, 1]
            || request.sender_ip == request.target_ip
            || !owned(request.target_ip.into())
        {
            return None;
        }
        let mut reply = gratuitous_arp(mac, request.target_ip);
        reply[..6].copy_from_slice(&request.sender_mac);
        reply[21] = 2;
        reply[32..38].copy_from_slice(&request.sender_mac);
        reply[38..].copy_from_slice(&request.sender_ip.octets());
        return Some(reply);
    }
    let address = |at: usize| Some(Ipv6Addr::from(<[u8; 16]>::try_from(frame.get(at..at + 16)?).ok()?));
    let source = address(22)?;
    let target = address(62)?;
    // ICMPv6 from this link, of type 135.
    if (&frame[12..14], &frame[20..22], frame[54]) != (&[0x86, 0xdd], &[58, 255], 135)
        || !owned(target.into())
    {
        return None;
    }
    let asker = if source.is_unspecified() { ALL_NODES } else { (frame[6..12].try_into().ok()?, source) };
    Some(advertisement(mac, target, asker))
}

fn advertisement(mac: [u8; 6], address: Ipv6Addr, to: ([u8; 6], Ipv6Addr)) -> Vec<u8> {
    let solicited = if to == ALL_NODES { 0 } else { 0x40 };
    let mut message = vec![136, 0, 0, 0, 0x20 | solicited, 0, 0, 0];
    message.extend(address.octets());
    message.extend([2, 1]); // option: target link-layer address, 8 bytes
    message.extend(mac);
    icmpv6_frame(mac, address, to, message)
}

/// A neighbor solicitation for `target` from the link-local address of `mac`. Unlike a solicitation from the unspecified
/// address, it does not disturb a host that is still checking `target` for duplicates (RFC 4862 §5.4.3).
pub fn neighbor_solicitation(mac: [u8; 6], target: Ipv6Addr) -> Vec<u8> {
    let [a, b, c, d, e, f] = mac;
    let source = Ipv6Addr::from([0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
    let [.., x, y, z] = target.octets();
    let group = Ipv6Addr::from([0xff, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, x, y, z]);
    let mut message = vec![135, 0, 0, 0, 0, 0, 0, 0];
    message.extend(target.octets());
    message.extend([1, 1]); // option: source link-layer address, 8 bytes
    message.extend(mac);
    icmpv6_frame(mac, source, ([0x33, 0x33, 0xff, x, y, z], group), message)
}

/// The address and its owner's MAC, if the frame is an ARP reply or a neighbor advertisement for the host `asker`.
pub fn neighbor_answer(frame: &[u8], asker: [u8; 6]) -> Option<(IpAddr, [u8; 6])> {
    let is_unicast = frame.starts_with(&asker);
    if let Some(reply) = ArpMessage::parse(frame) {
        // Some hosts broadcast their reply to a probe.
        return (is_unicast || frame[32..38] == asker).then_some((reply.sender_ip.into(), reply.sender_mac));
    }
    let target = *frame.get(62..)?.first_chunk::<16>()?;
    let is_advertisement = frame[12..14] == [0x86, 0xdd] && frame[20..22] == [58, 255] && frame[54] == 136;
    (is_unicast && is_advertisement).then_some((target.into(), *frame[6..].first_chunk()?))
}

fn icmpv6_frame(mac: [u8; 6], address: Ipv6Addr, to: ([u8; 6], Ipv6Addr), mut message: Vec<u8>) -> Vec<u8> {
    let sum = icmpv6_checksum(address, to.1, &message).to_be_bytes();
    message[2..4].copy_from_slice(&sum);

    let mut frame = Vec::with_capacity(14 + 40 + message.len());
    frame.extend(to.0);
    frame.extend(mac);
    frame.extend([0x86, 0xdd]); // EtherType IPv6
    frame.extend([0x60, 0, 0, 0]);
    frame.extend((message.len() as u16).to_be_bytes());
    frame.extend([58, 255]); // ICMPv6, hop limit 255
    frame.extend(address.octets());
    frame.extend(to.1.octets());
    frame.extend(message);
    frame
}

/// RFC 4443 §2.3: over the pseudo header and the message with a zero checksum.
fn icmpv6_checksum(source: Ipv6Addr, destination: Ipv6Addr, message: &[u8]) -> u16 {
    let mut bytes = Vec::with_capacity(40 + message.len());
    bytes.extend(source.octets());
    bytes.extend(destination.octets());
    bytes.extend((message.len() as u32).to_be_bytes());
    bytes.extend([0, 0, 0, 58]);
    bytes.extend(message);
    let mut sum = 0u32;
    for pair in bytes.chunks(2) {
        sum += u32::from(u16::from_be_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
    }
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arp_is_42_bytes_and_names_the_address_twice() {
        let frame = gratuitous_arp([2, 0, 0, 0, 0, 9], Ipv4Addr::new(10, 16, 0, 5));
        assert_eq!(frame.len(), 42);
        assert_eq!(&frame[28..32], &[10, 16, 0, 5]);
        assert_eq!(&frame[38..42], &[10, 16, 0, 5]);
    }

    #[test]
    fn arp_is_read_as_it_was_written() {
        let mac = [2, 0, 0, 0, 0, 9];
        let address = Ipv4Addr::new(10, 16, 0, 5);
        let probe = ArpMessage::parse(&arp_probe(mac, address)).unwrap();
        assert_eq!(
            probe,
            ArpMessage { sender_mac: mac, sender_ip: Ipv4Addr::UNSPECIFIED, target_ip: address }
        );
        let announced = ArpMessage::parse(&gratuitous_arp(mac, address)).unwrap();
        assert_eq!(announced.sender_ip, address);
        let frame = gratuitous_arp(mac, address);
        for length in 0..frame.len() {
            assert_eq!(ArpMessage::parse(&frame[..length]), None, "{length}");
        }
    }

    #[test]
    fn only_questions_about_owned_addresses_are_answered() {
        let own = [2, 0, 0, 0, 0, 1];
        let other = [2, 0, 0, 0, 0, 9];
        let v4 = Ipv4Addr::new(192, 0, 2, 5);
        let v6 = "fd00::5".parse().unwrap();
        let reply = neighbor_reply(&arp_probe(other, v4), own, |ip| ip == v4).unwrap();
        assert_eq!((&reply[..6], reply[21]), (&other[..], 2));
        assert_eq!(ArpMessage::parse(&reply).map(|it| (it.sender_mac, it.sender_ip)), Some((own, v4)));
        let mut solicitation = unsolicited_neighbour_advertisement(other, v6);
        for frame in [&reply, &gratuitous_arp(other, v4), &solicitation] {
            assert_eq!(neighbor_reply(frame, own, |_| true), None);
        }
        solicitation[54] = 135;
        let reply = neighbor_reply(&solicitation, own, |ip| ip == v6).unwrap();
        assert_eq!((&reply[..6], reply[58], icmpv6_checksum(v6, v6, &reply[54..])), (&other[..], 0x60, 0));
        assert_eq!(neighbor_reply(&solicitation, own, |_| false), None);
        for length in 0..78 {
            assert_eq!(neighbor_reply(&solicitation[..length], own, |_| true), None);
        }
    }

    #[test]
    fn the_advertisement_carries_a_valid_checksum() {
        let address: Ipv6Addr = "fd00::5".parse().unwrap();
        let frame = unsolicited_neighbour_advertisement([2, 0, 0, 0, 0, 9], address);
        assert_eq!(frame.len(), 14 + 40 + 32);
        // A message with its checksum in place sums to zero.
        let all_nodes: Ipv6Addr = "ff02::1".parse().unwrap();
        assert_eq!(icmpv6_checksum(address, all_nodes, &frame[54..]), 0);
    }
}
