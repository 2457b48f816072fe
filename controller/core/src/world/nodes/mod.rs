//! Nodes, the selectors that choose among them, and the failover between gateway nodes.

pub(super) mod active_gateways;
pub(super) mod bfd_failover;
pub(super) mod index;
pub(super) mod selectors;
