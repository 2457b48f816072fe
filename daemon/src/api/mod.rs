//! What the daemon serves: the CNI socket, health checks, metrics and diagnostics.

pub mod conncheck;
pub mod diagnostics;
pub mod file_guard;
pub mod health;
pub mod readiness;
pub mod server;
