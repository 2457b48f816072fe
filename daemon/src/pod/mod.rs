//! Pod interfaces: CNI commands, QoS and traffic mirroring.

pub mod attachments;
pub mod mirror;
pub mod plug;
pub mod portloop;
pub mod qos;
pub mod trim;
