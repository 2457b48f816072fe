//! What several units need to know about pods, gateways and rules. These modules state no facts and call no unit.

pub(super) mod cluster;
pub(super) mod gateways;
pub(super) mod lb_rules;
pub(super) mod nat_rules;
pub(super) mod pods;
pub(super) mod routers;
pub(super) mod services;
