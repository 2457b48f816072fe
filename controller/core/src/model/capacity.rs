//! How much OVN can hold.
//!
//! A tunnel header carries the number of a packet's switch or router, and that of its port. ovn-northd leaves out
//! whatever gets no number, and only logs that.

/// Ports of each switch that are kept for its router, its physical network and the like.
pub(crate) const RESERVED_PORTS: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Limits {
    /// Switches and routers together.
    pub(crate) datapaths: usize,
    /// A switch has one port less than two to this power.
    pub(crate) port_bits: u8,
}

impl Limits {
    const GENEVE: Self = Self { datapaths: (1 << 24) - (1 << 16), port_bits: 15 };
    const VXLAN: Self = Self { datapaths: (1 << 12) - 1, port_bits: 11 };

    /// `max_tunid` is that option of `NB_Global`. ovn-northd lowers it while any chassis uses VXLAN.
    pub(crate) fn new(network_type: &str, max_tunid: Option<usize>) -> Self {
        let datapaths = max_tunid.unwrap_or(Self::GENEVE.datapaths);
        if network_type == "vxlan" || datapaths <= Self::VXLAN.datapaths {
            Self { datapaths: datapaths.min(Self::VXLAN.datapaths), ..Self::VXLAN }
        } else {
            Self { datapaths, ..Self::GENEVE }
        }
    }

    pub(crate) fn ports(self) -> usize {
        (1 << self.port_bits) - 1
    }

    pub(crate) fn describe_ports(self) -> String {
        format!("OVN binds at most {} ports on a switch{}", self.ports(), self.cause())
    }

    pub(crate) fn describe_datapaths(self) -> String {
        format!("OVN holds at most {} switches and routers{}", self.datapaths, self.cause())
    }

    fn cause(self) -> &'static str {
        if self.port_bits == Self::VXLAN.port_bits { " with VXLAN tunnels" } else { "" }
    }
}

pub(crate) fn is_near(used: usize, limit: usize) -> bool {
    used * 10 > limit * 9
}
