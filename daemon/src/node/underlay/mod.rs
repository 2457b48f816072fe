//! Provider networks on this node: an OVS bridge per network with the NIC attached.
//!
//! That NIC may be the node's only one, with its IP and default route. Therefore:
//!
//! 1. Its addresses and routes are journalled in the OVS database (`weir-nic-<network>`) before anything moves, and
//!    the entry stays until the NIC has them all back.
//! 2. The bridge gets each address before the NIC loses it, and new routes are appended before the old ones are
//!    deleted.
//! 3. Every pass continues from the observed state. A crash after any step, an OVS restart (which recreates the
//!    bridge interface without addresses) and a reboot (which gives the NIC its addresses back) all converge.
//!
//! A failure neither ends the process nor delays pods of other networks. It is reported through labels, an event and
//! an annotation, and retried.
//!
//! The journal of `br-phy` is `weir-tunnel-nic`. Routes move in all tables, and one that the kernel refuses is
//! retried. A `balance-alb` bond keeps its own MAC addresses. Other entries of `ovn-bridge-mappings` and
//! `ovn-chassis-mac-mappings` are preserved. When a NIC leaves its bridge, IPv6 is restored last.

pub(crate) mod fdb;
pub mod gateway;
pub(crate) mod journal;
mod labels;
mod legacy_journal;
pub mod managers;
pub(crate) mod mappings;
pub mod member;
mod mover;
mod network;
mod nic;
mod resume;
mod run;
mod settings;
mod teardown;
mod trial;
mod tunnel;
mod uppers;
pub(crate) mod vlans;

pub(crate) use network::is_provider_bridge;
pub use run::Underlay;
pub use tunnel::tunnel_is_recorded;

use crate::node::init::StepError;

/// The step name in errors.
const STEP: &str = "underlay";

fn not_yet(reason: impl Into<String>, remedy: impl Into<String>) -> StepError {
    StepError::new(STEP, reason, remedy)
}

fn ovs_failed(error: &crate::ovs::OvsError) -> StepError {
    not_yet(error.to_string(), "check the ovs-vswitchd and ovsdb-server logs")
}

fn host_failed(error: &crate::host::netlink::Error) -> StepError {
    not_yet(error.to_string(), "the daemon needs CAP_NET_ADMIN in the host's namespace")
}
