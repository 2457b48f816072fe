//! Names the setting of a routed class that keeps a packet out.

use anyhow::Result;
use crds::diagnostics::ClassRefusal;
use crds::routed::SegmentName;

use super::Hop;
use super::owners::Owners;
use super::packet::Packet;

/// A packet that an ACL of a switch has dropped.
pub(super) struct Dropped<'a> {
    pub(super) subnet: &'a str,
    pub(super) is_egress: bool,
    /// After load balancing.
    pub(super) packet: &'a Packet<'a>,
    /// The Service that it was sent to.
    pub(super) service: Option<&'a str>,
    /// It was sent to that Service's LoadBalancer address.
    pub(super) is_load_balancer: bool,
}

impl Dropped<'_> {
    /// `None` unless the switch is a routed class's.
    pub(super) fn explain(&self, owners: &Owners<'_>) -> Result<Option<Hop>> {
        let Some(SegmentName { class, .. }) = SegmentName::parse(self.subnet) else { return Ok(None) };
        let Packet { from, to, .. } = *self.packet;

        let refusal = ClassRefusal {
            is_egress: self.is_egress,
            from,
            to,
            is_to_tenant: owners.is_routed(to)?,
            service: self.service.map(String::from),
            is_load_balancer: self.is_load_balancer,
        };
        Ok(Some(Hop::new("TenantNetworkClass", class, refusal.to_string())))
    }
}
