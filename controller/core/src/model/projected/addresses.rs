//! Views of allocations, pools, Vips, OvnEips and usage.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use serde::Serialize;

/// The allocation name of an IptablesEIP, which appears in conflict messages. The space keeps it distinct
/// from any port.
pub(crate) fn nat_port(name: &str) -> String {
    format!("IptablesEIP {name}")
}

/// The view of an IPPool.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct IpPoolView {
    /// UID.
    pub uid: Arc<str>,
    /// Being deleted.
    pub deleting: bool,
    /// Its subnet.
    pub subnet: Arc<str>,
    /// Namespaces whose pods must use it.
    pub namespaces: Vec<Arc<str>>,
    /// The new `spec.ips`, if the controller must change it.
    pub fill: Option<Vec<Arc<str>>>,
    /// `status.acceptedSpec`, if the object's spec is valid.
    pub record: Option<serde_json::Value>,
    /// Why the object's spec is not the one in effect.
    pub rejected: Option<Arc<str>>,
    /// The first of its addresses that the subnet does not have.
    pub outside: Option<IpAddr>,
    /// Its addresses as the fewest CIDRs, while it has an address set.
    pub(crate) address_set: Option<Vec<Arc<str>>>,
    /// Reason and message if the pool is unusable.
    pub invalid: Option<(Arc<str>, Arc<str>)>,
}

/// Usage of an IPPool, from IPAM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PoolUsage {
    /// Counts and ranges.
    pub usage: Usage,
    /// Some of the ports that have its addresses.
    pub holders: Vec<Arc<str>>,
}

/// The view of a Vip.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct VipView {
    /// UID.
    pub uid: Arc<str>,
    /// Being deleted.
    pub deleting: bool,
    /// Spec.
    pub spec: Arc<crds::VipSpec>,
    /// The port name of its allocation.
    pub port: Arc<str>,
    /// Port of the pod that carries its addresses now (annotation `vip`).
    pub(crate) used_by: Option<Arc<str>>,
    /// Its addresses, whether or not a pod uses them.
    pub lease: Option<Arc<Allocation>>,
    /// Ports of the pods that may answer for it (annotation `aaps`), by name, in whatever subnet.
    pub(crate) parents: Arc<Vec<Arc<str>>>,
    /// MAC of the router port of its subnet.
    pub router_mac: Option<Arc<str>>,
    /// A message if the spec differs from its immutable addresses.
    pub changed: Option<Arc<str>>,
}

/// The type of an OvnEip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EipType {
    /// NAT rules.
    #[default]
    Nat,
    /// A router's port in the external network.
    RouterPort,
    /// A port on the external switch for the node of the same name.
    SwitchPort,
}

impl EipType {
    /// Parses `spec.type`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "" | "nat" => Some(Self::Nat),
            "lrp" => Some(Self::RouterPort),
            "lsp" => Some(Self::SwitchPort),
            _ => None,
        }
    }

    /// As in `status.type`.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Nat => "nat",
            Self::RouterPort => "lrp",
            Self::SwitchPort => "lsp",
        }
    }
}

/// The view of an OvnEip.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct EipView {
    /// UID.
    pub uid: Arc<str>,
    /// Being deleted.
    pub deleting: bool,
    /// Its type; `None` for one that is unknown.
    pub kind: Option<EipType>,
    /// Its external subnet.
    pub subnet: Arc<str>,
    /// The port name of its allocation.
    pub port: Arc<str>,
    /// The addresses it has.
    pub lease: Option<Arc<Allocation>>,
    /// The Vpc of a router port, derived from its name.
    pub vpc: Option<Arc<str>>,
    /// It was created for that Vpc, or has been used by it.
    pub(crate) made: bool,
    /// Its router port is in the database.
    pub row: bool,
    /// NAT rules that use it, as `<plural>/<name>`.
    pub users: Vec<Arc<str>>,
    /// A message if the spec differs from its immutable addresses.
    pub changed: Option<Arc<str>>,
}

/// The BFD failover state of a router port in an external network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum FailoverState {
    /// Nothing yet.
    #[default]
    Unknown,
    /// Its first gateway reaches a peer.
    Up,
    /// The first gateway reaches no peer, so the second serves.
    Down,
    /// The earlier gateways reach no peer either, so this chassis is tried.
    Turn(Arc<str>),
}

/// The addresses that IPAM allocated to a port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Allocation {
    /// Port name, also the IP object's name.
    pub port: Arc<str>,
    /// The subnet.
    pub subnet: Arc<str>,
    /// IPv4 address.
    pub v4: Option<Ipv4Addr>,
    /// IPv6 address.
    pub v6: Option<Ipv6Addr>,
    /// MAC address, lower case, colon separated.
    pub mac: Arc<str>,
    /// The UID of the current owner. It changes when a successor of the same name inherits the allocation.
    pub owner: Arc<str>,
}

impl Allocation {
    /// The addresses, IPv4 first.
    pub fn ips(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.v4.map(IpAddr::V4).into_iter().chain(self.v6.map(IpAddr::V6))
    }

    /// The addresses as text.
    pub(crate) fn joined(&self, separator: &str) -> String {
        self.ips().map(|ip| ip.to_string()).collect::<Vec<_>>().join(separator)
    }
}

/// The state of a port's allocation request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AllocationStatus {
    /// Given.
    Held(Arc<Allocation>),
    /// Failed, with event reason and message.
    Refused(Arc<str>, Arc<str>),
    /// A previous owner of the port name still has an allocation, which must be removed first, with its row.
    Moving,
    /// Not yet processed by a leader.
    Pending,
    /// Nothing asked for yet.
    None,
}

/// Subnet usage for the status, from IPAM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub(crate) v4_available: u128,
    pub(crate) v4_using: u128,
    pub(crate) v6_available: u128,
    pub(crate) v6_using: u128,
    pub(crate) v4_available_range: String,
    pub(crate) v4_using_range: String,
    pub(crate) v6_available_range: String,
    pub(crate) v6_using_range: String,
    /// Some of the ports that hold addresses, by name; filled in only while the
    /// subnet is being deleted.
    pub holders: Vec<Arc<str>>,
    /// Addresses of `spec.vips` that a port had before they became virtual.
    pub(crate) contested_vips: Vec<(IpAddr, Arc<str>)>,
    /// Addresses of `spec.gateway` that a port had before.
    pub(crate) contested_gateways: Vec<(IpAddr, Arc<str>)>,
}
