//! The external networks of a NAT gateway after its first.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// The key of a gateway's ConfigMap that holds its list of [`Network`]s.
pub const CONFIG_KEY: &str = "networks.json";
/// The most external networks of one gateway, including the first.
pub const MAX_NETWORKS: usize = 8;

/// The pod's interface on the network at this position in the list.
#[must_use]
pub fn interface(position: usize) -> String {
    format!("ext{}", position + 1)
}

/// An external network with an interface of its own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Network {
    /// The EIPs in these CIDRs are on this network.
    pub cidrs: Vec<IpNet>,
    /// The next hop of their traffic, one address per family.
    pub gateways: Vec<IpAddr>,
}
