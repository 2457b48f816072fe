//! Names the setting of a routed class that keeps a packet out.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crds::routed::{self, SegmentName};
use crds::{SubnetSpec, net};

use super::Hop;
use super::packet::Packet;

/// A packet that an ACL of a switch has dropped.
pub(super) struct Dropped<'a> {
    pub(super) subnet: &'a str,
    pub(super) is_egress: bool,
    /// After load balancing.
    pub(super) packet: &'a Packet<'a>,
    /// The Service that it was sent to.
    pub(super) service: Option<&'a str>,
}

impl Dropped<'_> {
    /// `None` unless the switch is a routed class's.
    pub(super) fn explain(&self, subnets: &BTreeMap<String, SubnetSpec>) -> Option<Hop> {
        let class = SegmentName::parse(self.subnet)?.class;
        let is_tenants = |ip: IpAddr| {
            let mut segments = subnets.iter().filter(|(name, _)| routed::is_segment(name));
            segments
                .any(|(_, spec)| net::parse_dual_cidrs(&spec.cidr_block).is_ok_and(|nets| nets.contains(&ip)))
        };

        let Packet { from, to, .. } = *self.packet;
        let detail = match self.service {
            _ if !self.is_egress => format!("routed.clients does not include {from}"),
            _ if is_tenants(to) => format!("{to} is not in this tenant's network"),
            Some(service) => format!("Service {service} is not among its routed.sharedServices"),
            None => format!(
                "{to} is no endpoint of its routed.sharedServices; natOutgoing, if set, reaches only public addresses and \
                 privateCIDRs, and neither the cluster's own addresses nor blockedCIDRs"
            ),
        };
        Some(Hop::new("TenantNetworkClass", class, detail))
    }
}
