//! Captures frames on a node's trunk port with tcpdump and reads their VLAN tags.

use std::fs::{self, File};
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::netns;
use crate::plan::Net;
use crate::process::Process;
use crate::progress::{Look, wait_for};
use crate::run::command;
use crate::state::{Lab, Node};

/// An IPv4, IPv6 or ARP frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The ids in its VLAN headers, outermost first; empty if it is untagged.
    pub tags: Vec<u16>,
    /// The source address, or the ARP sender.
    pub source: IpAddr,
    /// The destination address, or the ARP target.
    pub destination: IpAddr,
}

/// Returns the frames that enter or leave a node's eth2 while `traffic` runs.
pub fn trunk<T>(lab: &Lab, node: &Node, traffic: impl FnOnce() -> Result<T>) -> Result<Vec<Frame>> {
    let pcap = on_port(lab, node, Net::Physical, "", traffic)?;
    parse_pcap(&pcap).context("the capture is truncated")
}

/// Captures what matches a pcap filter on one of a node's networks while `traffic` runs, in pcap format.
pub fn on_port<T>(
    lab: &Lab,
    node: &Node,
    net: Net,
    filter: &str,
    traffic: impl FnOnce() -> Result<T>,
) -> Result<Vec<u8>> {
    let folder = tempfile::tempdir()?;
    let (pcap, log) = (folder.path().join("pcap"), folder.path().join("log"));
    let port = netns::port(&node.member(), net);
    let mut tcpdump = command("ip", ["netns", "exec", &lab.plan.netns("net"), "tcpdump", "-i", &port]);
    tcpdump.args(["--immediate-mode", "-s", "128", "-w", "-", filter]);
    tcpdump.stdout(File::create(&pcap)?).stderr(File::create(&log)?);
    let mut child = tcpdump.spawn().context("cannot run tcpdump")?;
    let listening = wait_for("tcpdump to listen", Duration::from_secs(20), || {
        let text = fs::read_to_string(&log)?;
        Ok(if text.contains("listening on") { Look::Ready(()) } else { Look::NotYet(text) })
    });
    let sent = listening.and_then(|()| traffic());
    // tcpdump discards the frames it has not read when it is stopped.
    std::thread::sleep(Duration::from_millis(200));
    Process::of(child.id())?.end(Duration::from_secs(5));
    child.wait()?;
    sent?;
    Ok(fs::read(&pcap)?)
}

/// A pcap file has a 24-byte header, then a 16-byte header before each frame.
fn parse_pcap(pcap: &[u8]) -> Option<Vec<Frame>> {
    let mut frames = Vec::new();
    let mut rest = pcap.get(24..)?;
    while !rest.is_empty() {
        let length = u32::from_ne_bytes(field(rest, 8)?) as usize;
        let (frame, next) = rest.get(16..)?.split_at_checked(length)?;
        frames.extend(parse_frame(frame));
        rest = next;
    }
    Some(frames)
}

fn parse_frame(frame: &[u8]) -> Option<Frame> {
    let word = |at| field(frame, at).map(u16::from_be_bytes);
    let (mut tags, mut at) = (Vec::new(), 12);
    while matches!(word(at)?, 0x8100 | 0x88a8) {
        tags.push(word(at + 2)? & 0xfff);
        at += 4;
    }
    let packet = frame.get(at + 2..)?;
    let v4 = |at| field::<4>(packet, at).map(IpAddr::from);
    let v6 = |at| field::<16>(packet, at).map(IpAddr::from);
    let (source, destination) = match word(at)? {
        0x0800 => (v4(12)?, v4(16)?),
        0x0806 => (v4(14)?, v4(24)?),
        0x86dd => (v6(8)?, v6(24)?),
        _ => return None,
    };
    Some(Frame { tags, source, destination })
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_vlan_header_is_reported() {
        for count in 0..3 {
            let headers = [0x81, 0, 0xe0, 100].repeat(count);
            let bytes = [&[0; 12], &headers[..], &[8, 0], &[0; 12], &[192, 0, 2, 2, 192, 0, 2, 10]].concat();
            let frame = parse_frame(&bytes).unwrap();
            assert_eq!(frame.tags, vec![100; count]);
            assert_eq!(frame.destination, IpAddr::from([192, 0, 2, 10]));
        }
    }
}
