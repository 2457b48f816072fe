//! Access to the host's network stack, shared by the daemon and the gateway agent.
//!
//! Only [`sys`] uses `unsafe`.

pub mod failpoint;
pub mod firewall;
pub mod netlink;
pub mod sys;
#[doc(hidden)]
pub mod testing;
