//! What Weir's programs share: logging, API clients, and HTTP and TLS servers.

pub mod fair;
pub mod klog;
pub mod kube;
pub mod logging;
pub mod process;
pub mod rpc;
pub mod serve;
