//! What a namespace may use and learn, and which tenants share addresses.

pub(super) mod admission;
pub(super) mod holders;
pub(super) mod probes;
pub(super) mod routed;
pub(super) mod routing_domains;
