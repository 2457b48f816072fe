//! Access to the host: system calls, netlink, iptables and ipset, and the files installed on the node.

pub mod drift;
pub mod firewall;
pub mod hostnet;
pub mod install;
pub mod netlink;
pub mod sys;
