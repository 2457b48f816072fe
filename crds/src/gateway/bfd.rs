//! BFD between the replicas of a gateway.
//!
//! Stock OVN ties the BFD session of a router policy to the port that the traffic leaves by, and that port to one
//! node. So the replicas watch each other instead. The VPC's router resolves their addresses by ARP and neighbor
//! discovery, and a replica answers for a peer that has failed.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// The key of a gateway's ConfigMap that holds its [`Group`].
pub const CONFIG_KEY: &str = "bfd.json";
/// The shortest interval that FRR accepts, in milliseconds.
pub const MIN_INTERVAL: u32 = 10;
/// The longest interval that FRR accepts, in milliseconds.
pub const MAX_INTERVAL: u32 = 60_000;

/// The replicas of a gateway, and the timers of the sessions between them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Group {
    /// The shortest interval between received packets, in milliseconds.
    pub min_rx: u32,
    /// The shortest interval between sent packets, in milliseconds.
    pub min_tx: u32,
    /// The number of missed packets that end a session.
    pub multiplier: u8,
    /// The first serving replica that is alive takes over from a failed one.
    pub replicas: Vec<Replica>,
}

/// A pod of a gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Replica {
    /// Its addresses in the VPC. The first one is the end of its sessions.
    pub addresses: Vec<IpAddr>,
    /// The MAC of its interface in the VPC.
    pub mac: String,
    /// Whether it can carry traffic.
    pub serving: bool,
}
