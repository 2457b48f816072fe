//! What the controller generates for routed classes.
//!
//! A class's ranges are divided into *segments*, which are Subnets of the default VPC. Each tenant has one or more
//! *blocks* of them, which are IPPools. Both are recognized by their names, which cannot be edited.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::Routed;

const PREFIX: &str = "weir-routed-";
/// The name of the DNS server's Deployment and Service.
pub const DNS: &str = "weir-routed-dns";
/// Followed by the class's name, the name of the ACLs that isolate its tenants.
pub const ACL_PREFIX: &str = "routed/";

/// What a segment's name, `weir-routed-CLASS-SIZE-HASH`, says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentName<'a> {
    /// The TenantNetworkClass.
    pub class: &'a str,
    /// The host bits of each block, in both families.
    pub block_bits: u8,
}

impl<'a> SegmentName<'a> {
    /// The name of a new segment.
    pub fn format(class: &str, block_bits: u8, hash: &str) -> String {
        format!("{PREFIX}{class}-{}-{hash:.8}", 1u32 << block_bits)
    }

    /// Reads the name of a Subnet; `None` if it is no segment.
    pub fn parse(subnet: &'a str) -> Option<Self> {
        let (rest, hash) = subnet.strip_prefix(PREFIX)?.rsplit_once('-')?;
        let (class, size) = rest.rsplit_once('-')?;
        let size: u16 = size.parse().ok()?;

        let is_valid = hash.len() == 8 && size.is_power_of_two();
        is_valid.then(|| Self { class, block_bits: size.trailing_zeros() as u8 })
    }
}

/// Whether a Subnet is a segment.
pub fn is_segment(subnet: &str) -> bool {
    SegmentName::parse(subnet).is_some()
}

/// The segment of an IPPool that is a block, and so is named `SEGMENT.NUMBER`.
pub fn segment_of(pool: &str) -> Option<&str> {
    let (segment, number) = pool.rsplit_once('.')?;
    (is_segment(segment) && number.parse::<u8>().is_ok()).then_some(segment)
}

/// The last valid settings of a segment's class. They outlast a mistake in the class, and its deletion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The class's `routed` block.
    pub settings: Routed,
    /// The addresses at which tenants reach their DNS server.
    pub nameservers: Vec<IpAddr>,
    /// The ranges of ClusterIPs, which external clients may not use.
    #[serde(rename = "serviceCIDRs")]
    pub service_cidrs: Vec<IpNet>,
}

impl Record {
    /// Reads the annotation. One that is missing or damaged grants nothing.
    pub fn parse(annotation: Option<&str>) -> Self {
        annotation.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }
}
