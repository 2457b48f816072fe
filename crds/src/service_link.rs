//! The names and addresses of service links, which connect custom VPCs to the default VPC.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use serde::{Deserialize, Serialize};

/// The Subnet of the default VPC in which each link has an address.
pub const SUBNET: &str = "weir-service-links";
/// Followed by the VPC's name, the name of a link's router.
pub const ROUTER_PREFIX: &str = "weir_link_";
/// Followed by the VPC's name, the name of the switch between that router and the VPC's.
pub const SWITCH_PREFIX: &str = "weir_inner_";
/// Followed by the VPC's name, the name of a link's Vip.
pub const VIP_PREFIX: &str = "weir-link-";
/// After an exported Service's name, the name of the Service that lists its pods for the default VPC.
pub const EXPORT_SUFFIX: &str = "-exported";
/// The addresses of a link in its VPC. The clients of exported Services appear with these.
pub const INNER_ADDRESSES: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(169, 254, 77, 2)),
    IpAddr::V6(Ipv6Addr::new(0xfd77, 0x6569, 0x7201, 0, 0, 0, 0, 2)),
];

/// A port of an exported Service's ClusterIP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedPort {
    /// `NAMESPACE/NAME`.
    pub service: String,
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    /// The ClusterIP and the port.
    pub vip: SocketAddr,
    /// Where the link serves it.
    pub target: SocketAddr,
}

impl ExportedPort {
    /// A port from its parts.
    pub fn new(service: &str, protocol: &str, vip: SocketAddr, target: SocketAddr) -> Self {
        Self { service: service.into(), protocol: protocol.into(), vip, target }
    }
}
