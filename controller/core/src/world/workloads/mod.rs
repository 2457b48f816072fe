//! Pods and virtual machines: their interfaces, and the addresses that outlive them.

pub(super) mod attachments;
pub(super) mod backups;
pub(super) mod kubevirt;
pub(super) mod pods;
pub(super) mod retain;
pub(super) mod vm_interfaces;
pub(super) mod workload_ports;
