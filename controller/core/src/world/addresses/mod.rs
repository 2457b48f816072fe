//! Which port holds which address: requests, allocations, their records, and the kinds that own addresses.

pub(super) mod allocations;
pub(super) mod availability;
pub(super) mod eips;
pub(super) mod gateway;
pub(super) mod ip_requests;
pub(super) mod missing;
pub(super) mod name_collisions;
pub(super) mod nat;
pub(super) mod pools;
pub(super) mod port_vips;
pub(super) mod querier;
pub(super) mod records;
pub(super) mod restore;
pub(super) mod retries;
pub(super) mod standby;
pub(crate) mod switch_ports;
pub(super) mod u2o;
pub(super) mod usage;
mod usage_budget;
pub(super) mod vips;
