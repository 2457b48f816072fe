//! The CNI executable `kube-ovn` as a library, and the types that it shares with the node agent ([`api`]).
//!
//! The runtime starts it for every pod, so it has no async runtime, argument parser or threads. Linked
//! statically, it starts in under a millisecond and runs on any distribution.

pub mod api;
pub mod client;
pub mod conf;
pub mod environment;
pub mod error;
pub mod keys;
pub(crate) mod netns;
pub mod plugin;
pub(crate) mod result;
pub(crate) mod version;
