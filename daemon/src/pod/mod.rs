//! Pod interfaces: CNI commands, kubelet probes, QoS and traffic mirroring.

pub mod attachments;
pub(crate) mod domains;
pub mod mirror;
pub mod plug;
pub mod portloop;
pub mod probes;
pub mod qos;
pub mod trim;
