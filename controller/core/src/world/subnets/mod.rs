//! Subnets, Vpcs and the physical networks under them: which spec is in effect, and which namespaces use it.

pub(super) mod acceptance;
pub(super) mod bindings;
pub(super) mod captures;
pub(super) mod conflicts;
pub(super) mod defaults;
pub(super) mod networks;
pub(super) mod pinning;
pub(super) mod providers;
pub(super) mod rivals;
pub(super) mod vlans;
pub(super) mod vpcs;
