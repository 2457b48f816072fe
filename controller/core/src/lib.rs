//! The controller without its I/O: Kubernetes objects in, OVN rows and Kubernetes writes out.
//!
//! [`pipeline::Core`] takes one input at a time, with the time as an argument. A module imports only
//! those declared before it; `docs/design/architecture.md` explains the stages.

pub mod model;

pub mod ipam;

mod selection;

pub mod stores;

pub mod world;

pub mod compile;

mod reconcile;

pub mod pipeline;

mod compat;
pub use compat::{commit, desired, engine, publish};

#[cfg(test)]
mod tests;
