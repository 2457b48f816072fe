//! The connection to the Kubernetes API server.

pub mod client;
pub mod events;
pub mod leader_election;
pub mod watch;
pub mod writer;
