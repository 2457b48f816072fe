//! Fixtures for the unit tests of this crate and of the daemon.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)] // tests fail by panicking

mod firewall;
pub(crate) mod netlink;

pub use firewall::{Tables, restore_sets};
pub use netlink::carried;
