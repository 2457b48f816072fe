//! The integration tests as one program, which builds much faster than one per file.
//! Select a file by its module: `cargo test --test integration NAME::`.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod admin_policies;
mod admission;
mod adoption;
mod attachments;
mod bgp;
mod certificates;
mod churn;
mod combined;
mod course;
mod databases;
mod diagnostics;
mod drops;
mod examples;
mod external;
mod families;
mod faults;
mod fixture;
mod gateways;
mod isolation;
mod kube_proxy;
mod limits;
mod machines;
mod monitoring;
mod mtu;
mod nat;
mod networks;
mod node;
mod outage;
mod policies;
mod probes;
mod provider;
mod restart;
mod routing;
mod scale;
mod security;
mod services;
mod tenants;
mod tools;
mod trace;
mod traffic;
mod ui;
mod underlay;
mod validation;
