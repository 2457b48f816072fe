//! Code that the tests and benchmarks of several crates share. It depends on no other crate of the workspace.
#![allow(clippy::unwrap_used, clippy::panic)]

#[cfg(feature = "api")]
pub mod api;
#[cfg(feature = "tenants")]
pub mod northbound;
pub mod procfs;
#[cfg(feature = "tenants")]
pub mod tenants;
#[cfg(feature = "api")]
pub mod tls;
mod wait;

pub use wait::{TIMEOUT, WAIT, Wait, eventually, within};
