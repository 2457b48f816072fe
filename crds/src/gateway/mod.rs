//! The configuration of a NAT or egress gateway pod. The controller writes it to a ConfigMap as JSON, and
//! `weir-gateway` applies it in the pod.

pub mod bfd;
pub mod networks;
pub mod observability;

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The ConfigMap key, and so the name of the mounted file.
pub const CONFIG_KEY: &str = "config.json";
/// Where the ConfigMap is mounted.
pub const CONFIG_DIRECTORY: &str = "/etc/weir-gateway";
/// The pod's interface in the VPC.
pub const INTERNAL_INTERFACE: &str = "eth0";
/// That interface if the variable [`SECONDARY_VARIABLE`] is set, since `eth0` is then another plugin's.
pub const ATTACHED_INTERFACE: &str = "net2";
/// Set in a gateway's containers if Weir is a secondary CNI.
pub const SECONDARY_VARIABLE: &str = "WEIR_SECONDARY_CNI";
/// The pod's interface on the external network.
pub const EXTERNAL_INTERFACE: &str = "net1";
/// Set in an egress gateway's containers if its external interface is `eth0`, which another plugin configures.
pub const PRIMARY_NETWORK_VARIABLE: &str = "WEIR_PRIMARY_NETWORK";

/// Everything that a gateway does. What is not listed is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    /// The VPC router, one address per family. Packets from outside are forwarded to it, unless their
    /// destination is on the internal subnet.
    pub internal_gateways: Vec<IpAddr>,
    /// The next hop of the default route, one address per family.
    pub external_gateways: Vec<IpAddr>,
    /// Routes through the internal interface.
    pub routes: Vec<Route>,
    /// With several replicas, the internal address of the one that takes the EIPs. The others stand by.
    pub active: Option<IpAddr>,
    /// Addresses to add to the external interface, with the prefix length of their subnet.
    pub eips: Vec<IpNet>,
    /// One-to-one mappings. They take precedence over `snats`.
    pub fips: Vec<Fip>,
    /// Port forwards.
    pub dnats: Vec<Dnat>,
    /// Source NAT. The longest prefix wins; of equal prefixes, the first.
    pub snats: Vec<Snat>,
    /// Set on an egress gateway.
    pub egress: Option<Egress>,
    /// Bandwidth limits.
    pub limits: Vec<Limit>,
}

/// A route through the internal interface.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Route {
    /// The destination.
    pub cidr: IpNet,
    /// The next hop.
    pub via: IpAddr,
}

/// Maps an EIP to an internal address, in both directions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fip {
    /// The external address.
    pub eip: IpAddr,
    /// The internal address.
    pub internal: IpAddr,
}

/// The protocol of a port forward.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// Forwards a port of an EIP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dnat {
    /// The protocol.
    pub protocol: Protocol,
    /// The EIP and port.
    pub external: SocketAddr,
    /// Each connection goes to a random one of these.
    pub backends: Vec<SocketAddr>,
}

/// Translates the sources in a CIDR to an EIP.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snat {
    /// The internal sources.
    pub cidr: IpNet,
    /// The external address.
    pub eip: IpAddr,
}

/// Masquerades forwarded traffic to the external interface's own address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Egress {
    /// Sources that keep their address.
    pub no_snat: Vec<IpNet>,
}

/// The direction of a limit, seen from its interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// Received packets, before NAT.
    Ingress,
    /// Sent packets, after NAT.
    Egress,
}

/// A bandwidth limit. A packet counts against the first limit that it matches, in the order of [`Config::limits`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Limit {
    /// [`INTERNAL_INTERFACE`] or [`EXTERNAL_INTERFACE`].
    pub interface: String,
    /// The direction.
    pub direction: Direction,
    /// Matches only these sources.
    pub source: Option<IpNet>,
    /// Matches only these destinations.
    pub destination: Option<IpNet>,
    /// The rate.
    pub bits_per_second: u64,
    /// The burst; 0 lets the gateway choose.
    pub burst_bytes: u64,
}
