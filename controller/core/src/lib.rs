//! The controller without its I/O: Kubernetes objects in, OVN rows and Kubernetes writes out.
//!
//! [`pipeline::Core`] takes one input at a time, with the time as an argument. A module imports only
//! those declared before it; `docs/design/architecture.md` explains the stages.
//!
//! # Adding an OVN table
//!
//! Add a line to `model/compiled/tables.rs`, and one to `PARENT_COLUMNS` if another table holds its rows. Give it a
//! natural key and a claim in `reconcile/commit/claims/`, and add it to the simulator's schema. Monitoring,
//! comparison, fenced writes and deletion follow.
//!
//! # What to edit for other additions
//!
//! - A flag: `Config` in `model/config.rs`; `table.rs` and `config.rs` in `controller/src/flags/`. Units read
//!   `view.config()`.
//! - A field of a pod, node or VM: Its struct in `model/watched/`, and `model/decode/`. If units read it, also its
//!   view in `model/projected/` and `world/project.rs`, or for reads from the store, `model/watched/payload.rs`.
//! - A shared unit: `SharedUnit` in `model/projected/shared.rs`, and `shared` in `compile/mod.rs`. Units ask for it
//!   with `rows::need`.
//! - A form of Kubernetes write: `Fields` in `model/compiled/`, and `reconcile/publish/plan.rs`.

pub mod model;

pub mod ipam;

mod selection;

pub(crate) mod stores;

pub mod world;

pub mod compile;

mod reconcile;
pub use reconcile::commit::{EPOCH_KEY, fence};

pub mod pipeline;

#[cfg(test)]
mod tests;
