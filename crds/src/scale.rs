//! The sizes at which the controller changes its rows, as far as the daemons must know them.

/// From this many Subnets on, the switches and routers of custom VPCs share their meters. They do so until fewer than half
/// as many are left.
pub const SUBNETS_WITH_SHARED_METERS: usize = 512;

/// The burst of a shared meter exceeds its rate by this, which is how a node tells it from other meters.
pub const SHARED_METER_MARK: u32 = 1;

/// With this many routers, an external network no longer sends each broadcast ARP request to all of them. OVS drops a
/// packet that visits more than about 169.
pub const ROUTERS_WITHOUT_BROADCASTS: usize = 128;
