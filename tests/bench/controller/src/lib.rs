//! Measures any controller with Kube-OVN's flags and API on a real API server and OVN, in alternation with a
//! null writer. See `tests/bench/README.md`.

mod api;
mod audit;
mod chassis;
pub mod last_hop;
pub mod nodes;
pub mod null;
mod objects;
mod observer;
mod ovn;
pub mod plot;
mod probe;
mod process;
pub mod report;
pub mod rig;
pub mod rows;
pub mod sample;
pub mod scenarios;
mod simulated;
pub mod tenants;
mod usage;
pub mod webhook;
