//! The external networks of a NAT gateway after its first.
//!
//! A packet is routed before its source is translated. So it is marked by the EIP that it is going to get, and the mark
//! selects the routing table of that EIP's network.

use std::net::IpAddr;
use std::ops::Range;

use crds::gateway::networks::{MAX_NETWORKS, Network};

/// The routing tables of the networks, which are also their packet marks.
pub(crate) const TABLES: Range<u32> = 110..110 + MAX_NETWORKS as u32;

/// The position of the network that has this EIP; `None` for the first external network.
pub(crate) fn position(networks: &[Network], eip: IpAddr) -> Option<usize> {
    networks.iter().position(|network| network.cidrs.iter().any(|cidr| cidr.contains(&eip)))
}

/// The mark of packets that leave with this EIP.
pub(crate) fn mark(networks: &[Network], eip: IpAddr) -> u32 {
    position(networks, eip).and_then(|position| TABLES.clone().nth(position)).unwrap_or(0)
}
