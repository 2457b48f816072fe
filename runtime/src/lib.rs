//! Process plumbing shared by Weir's programs.

pub mod fair;
pub mod kube;
pub mod logs;
pub mod process;
pub mod rpc;
