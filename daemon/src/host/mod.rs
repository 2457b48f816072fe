//! Access to the host: its network namespace, drift detection, and the files installed on the node.
//!
//! System calls, netlink, iptables and ipset are in the `host` crate.

pub mod drift;
pub mod hostnet;
pub mod install;
pub(crate) mod neighbors;
pub(crate) mod nft;

pub use ::host::{firewall, netlink, sys};
