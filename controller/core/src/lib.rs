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

pub mod engine;

pub mod desired;

pub mod commit;

pub mod publish;

pub mod pipeline;

mod compat;

#[cfg(test)]
mod tests;
