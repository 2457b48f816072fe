//! Duplicate address detection from inside a pod of an underlay subnet, whose physical network has other users.
//!
//! IPv4 uses ARP probes (RFC 5227 §2.1) with short intervals, since a neighbour answers within milliseconds. A slow
//! switch is silent too, so each round also probes the gateway. IPv6 uses the kernel's own detection.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use tokio::io::unix::AsyncFd;

use super::add::failed;
use super::container::Container;
use super::error::PlugError;
use crate::host::neighbors::PROBE_MAC_PREFIX;
use crate::host::netlink::{Link, Mac, Monitor};
use crate::host::sys::{ArpMessage, ArpSocket, Namespace, arp_probe};

/// Probes per address, and the pause after each.
pub(super) const PROBES: u32 = 3;
pub(super) const PAUSE: Duration = Duration::from_millis(150);
/// Probes while the gateway is silent. Some routers ignore them, so this ends.
pub(super) const UNANSWERED: u32 = 10;

/// Probes the IPv4 addresses, and returns whether an answer of the gateway showed that an owner would have been heard.
///
/// # Errors
/// If one is in use; the message names its owner's MAC.
pub(crate) async fn probe(
    namespace: &Namespace,
    link: &Link,
    mac: Mac,
    addresses: &[IpAddr],
    gateways: &[IpAddr],
) -> Result<bool, PlugError> {
    let v4 = |ip: &IpAddr| if let IpAddr::V4(ip) = ip { Some(*ip) } else { None };
    let (addresses, gateway) =
        (addresses.iter().filter_map(v4).collect::<Vec<_>>(), gateways.iter().find_map(v4));
    if addresses.is_empty() {
        return Ok(true);
    }
    let index = link.index;
    let socket = namespace
        .run_async(move || ArpSocket::open(index))
        .await
        .and_then(|socket| socket?.watched())
        .map_err(|error| failed(format!("listen for ARP in the pod: {error}")))?;
    let (mut left, mut answered) = (if gateway.is_some() { UNANSWERED } else { PROBES }, false);
    while left > 0 {
        for address in addresses.iter().chain(gateway.iter().filter(|_| !answered)) {
            let frame = arp_probe(mac.0, *address);
            socket.get_ref().send(&frame).map_err(|error| failed(format!("send an ARP probe: {error}")))?;
        }
        let end = tokio::time::Instant::now() + PAUSE;
        while let Ok(message) = tokio::time::timeout_at(end, receive(&socket)).await {
            let message = message.map_err(|error| failed(format!("listen for ARP in the pod: {error}")))?;
            if let Some((address, owner)) = conflict(&message, mac, &addresses) {
                return Err(taken(address.into(), &format!(" with MAC {owner}")));
            }
            if !answered && Some(message.sender_ip) == gateway && message.target_ip.is_unspecified() {
                (left, answered) = (PROBES, true);
            }
        }
        left -= 1;
    }
    Ok(answered)
}

async fn receive(socket: &AsyncFd<ArpSocket>) -> std::io::Result<ArpMessage> {
    loop {
        let mut guard = socket.readable().await?;
        let Ok(frame) = guard.try_io(|socket| socket.get_ref().receive()) else { continue };
        if let Some(message) = ArpMessage::parse(&frame?) {
            return Ok(message);
        }
    }
}

/// RFC 5227 §2.1.1: a sender that has the address, or another's probe for it.
fn conflict(message: &ArpMessage, own: Mac, addresses: &[Ipv4Addr]) -> Option<(Ipv4Addr, Mac)> {
    let sender = Mac(message.sender_mac);
    let is_node_probe = message.sender_ip.is_unspecified() && sender.0.starts_with(&PROBE_MAC_PREFIX);
    if sender == own || is_node_probe {
        return None;
    }
    let probed = message.sender_ip.is_unspecified().then_some(message.target_ip);
    [Some(message.sender_ip), probed]
        .into_iter()
        .flatten()
        .find(|ip| addresses.contains(ip))
        .map(|ip| (ip, sender))
}

pub(super) fn taken(address: IpAddr, by: &str) -> PlugError {
    failed(format!("IP address {address} has already been used by host{by}"))
        .remedy("exclude the address from the subnet (spec.excludeIps), or free it; then delete the pod")
}

/// Waits for IPv6 duplicate address detection to finish.
///
/// # Errors
/// If an address is a duplicate, or on timeout.
pub(super) async fn wait_preferred(
    namespace: &Namespace,
    container: &Container,
    link: &Link,
    addresses: &[IpAddr],
    patience: Duration,
) -> Result<(), PlugError> {
    if !addresses.iter().any(IpAddr::is_ipv6) {
        return Ok(());
    }
    let runtime = tokio::runtime::Handle::current();
    let mut changes =
        namespace.run_async(move || Monitor::open_on(&runtime)).await.map_err(failed)?.map_err(failed)?;
    let wait = async {
        loop {
            let present = container.netlink.addresses(Some(link.index)).await.map_err(failed)?;
            let own = || present.iter().filter(|address| addresses.contains(&address.net.addr()));
            if let Some(duplicate) = own().find(|address| address.duplicate) {
                return Err(taken(duplicate.net.addr(), " on the physical network"));
            }
            if !own().any(|address| address.tentative) {
                return Ok(());
            }
            if changes.next().await.is_none() {
                return Err(failed("the netlink monitor in the pod closed"));
            }
        }
    };
    tokio::time::timeout(patience, wait).await.unwrap_or_else(|_| {
        Err(failed(format!("IPv6 duplicate address detection did not finish within {patience:?}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_another_host_with_the_same_ip_is_a_conflict() {
        let own: Mac = "0a:00:00:00:00:01".parse().unwrap();
        let other: Mac = "0a:00:00:00:00:02".parse().unwrap();
        let address: Ipv4Addr = "10.0.0.5".parse().unwrap();
        let message = |mac: Mac, sender: &str, target: &str| ArpMessage {
            sender_mac: mac.0,
            sender_ip: sender.parse().unwrap(),
            target_ip: target.parse().unwrap(),
        };
        let addresses = [address];
        for (message, expected) in [
            (message(other, "10.0.0.5", "10.0.0.5"), Some((address, other))),
            (message(other, "0.0.0.0", "10.0.0.5"), Some((address, other))),
            // Requests for this IP or another one are not conflicts.
            (message(other, "10.0.0.9", "10.0.0.5"), None),
            (message(other, "0.0.0.0", "10.0.0.9"), None),
            (message(own, "0.0.0.0", "10.0.0.5"), None),
        ] {
            assert_eq!(conflict(&message, own, &addresses), expected, "{message:?}");
        }
    }
}
