//! Sets the marks of conntrack entries. A packet that OVS commits and then drops does that on either datapath.

use std::net::IpAddr;
use std::path::Path;

use anyhow::Result;

use crate::host::netlink::{Flow, Tuple};
use crate::ovs::conntrack::BLOCKED;
use crate::ovs::ofctl::ofctl;

/// A bit of the mark that OVN does not use. It says that the daemon has blocked the flow, and so may readmit it.
pub(super) const BY_DAEMON: u32 = 1 << 15;

/// Blocks or readmits each flow.
pub(super) async fn set(folder: &Path, changes: &[(Flow, bool)]) -> Result<()> {
    if changes.is_empty() {
        return Ok(());
    }

    let command = |(flow, blocked): &(Flow, bool)| {
        let packet: String = datagram(&flow.original).iter().map(|byte| format!("{byte:02x}")).collect();
        let mask = BLOCKED | BY_DAEMON;
        let mark = if *blocked { mask } else { 0 };
        let commit = format!("ct(commit,zone={},exec(set_field:{mark:#x}/{mask:#x}->ct_mark))", flow.zone);
        format!("packet-out in_port=controller packet={packet} actions={commit}\n")
    };
    ofctl(folder, "bundle", "-", Some(&changes.iter().map(command).collect::<String>())).await?;

    let blocked = changes.iter().filter(|(_, blocked)| *blocked).count();
    tracing::info!(blocked, readmitted = changes.len() - blocked, "applied changed rules to open UDP flows");
    Ok(())
}

/// The Ethernet frame of an empty datagram.
fn datagram(tuple: &Tuple) -> Vec<u8> {
    let octets = |ip: IpAddr| match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let addresses = [octets(tuple.source.ip()), octets(tuple.destination.ip())].concat();

    let network = if tuple.source.is_ipv4() {
        let start = [0x45, 0, 0, 28, 0, 0, 0, 0, 64, 17];
        [&[0x08, 0x00], &start[..], &checksum(&[&start, &addresses]), &addresses].concat()
    } else {
        [&[0x86, 0xdd, 0x60, 0, 0, 0, 0, 8, 17, 64], &addresses[..]].concat()
    };

    let udp = [tuple.source.port(), tuple.destination.port(), 8].map(u16::to_be_bytes).concat();
    let checksum = checksum(&[&addresses, &[0, 17, 0, 8], &udp]);
    [&[0; 12], &network[..], &udp, &checksum].concat()
}

/// The Internet checksum of parts of even length. It is never 0, which in UDP means none.
fn checksum(parts: &[&[u8]]) -> [u8; 2] {
    let words = parts.iter().flat_map(|part| part.as_chunks().0);
    let sum: u32 = words.map(|pair| u32::from(u16::from_be_bytes(*pair))).sum();
    let [_, _, high, low] = (0xffff - sum % 0xffff).to_be_bytes();
    [high, low]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_datagram_has_valid_checksums() {
        let [source, destination] =
            ["10.16.255.9:4000", "192.168.255.2:53"].map(|text| text.parse().unwrap());
        let frame = datagram(&Tuple { source, destination });
        assert_eq!((frame.len(), checksum(&[&frame[14..34]])), (42, [0xff; 2]));
        assert_eq!(frame[34..40], [0x0f, 0xa0, 0, 53, 0, 8]);
        assert_eq!(checksum(&[&frame[26..], &[0, 17, 0, 8]]), [0xff; 2]);
    }
}
