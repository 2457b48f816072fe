//! Building blocks that know nothing of Kubernetes, OVS or the host network.

pub mod changes;
pub mod flags;
pub(crate) mod log_dedup;
pub mod socket;
pub(crate) mod supervise;

pub use ::host::failpoint;
