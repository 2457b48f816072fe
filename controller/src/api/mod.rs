//! Probes, metrics and the diagnostics socket.

pub mod diagnostics;
pub(crate) mod health;
