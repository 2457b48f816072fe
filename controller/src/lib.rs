//! The I/O around [`controller_core`]: the API server, the OVN databases, probes and metrics.
//!
//! A module imports only those declared before it.

pub mod telemetry;

pub mod kube;

pub mod flags;

pub mod ovn;

pub mod api;

mod questions;

mod webhook;

mod flows;

pub mod run;

mod compat;
#[doc(hidden)]
pub use compat::*;
