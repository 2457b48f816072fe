//! Tests that install, upgrade, migrate or break a whole cluster. Each creates its own lab.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod ha;
mod kernel;
mod migrate;
mod nodes;
mod overload;
mod ovn;
mod package;
mod start;
mod upgrade;
