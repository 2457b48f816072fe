//! The connection to the Kubernetes API server.

pub mod client;
pub mod events;
pub mod leader_election;
pub(crate) mod toleration;
pub mod watch;
pub(crate) mod writer;
