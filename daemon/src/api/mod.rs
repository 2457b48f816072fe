//! What the daemon serves: the CNI socket, health checks, metrics and diagnostics.

pub(crate) mod conncheck;
pub(crate) mod diagnostics;
pub(crate) mod file_guard;
pub(crate) mod health;
pub mod readiness;
pub(crate) mod server;
