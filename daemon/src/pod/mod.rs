//! Pod interfaces: CNI commands, kubelet probes, QoS and traffic mirroring.

pub(crate) mod attachments;
pub(crate) mod domains;
pub(crate) mod mirror;
pub mod plug;
pub mod portloop;
pub(crate) mod probes;
pub mod qos;
pub(crate) mod trim;
