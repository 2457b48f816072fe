//! The integration tests as one program, which builds much faster than one per file.
//! Select a file by its module: `cargo test --test integration NAME::`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod adoption;
mod churn;
mod course;
mod databases;
mod diagnostics;
mod examples;
mod external;
mod families;
mod faults;
mod gateways;
mod limits;
mod machines;
mod monitoring;
mod mtu;
mod networks;
mod node;
mod outage;
mod policies;
mod provider;
mod restart;
mod routing;
mod scale;
mod security;
mod services;
mod tools;
mod trace;
mod traffic;
mod ui;
mod underlay;
mod validation;
