//! The connections to the OVN databases, and probes of gateway nodes.

pub mod chassis;
pub mod gateway_probe;
pub mod northbound;
