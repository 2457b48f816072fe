//! Process plumbing shared by the controller and the daemon.

pub mod kube;
pub mod logs;
pub mod rpc;
