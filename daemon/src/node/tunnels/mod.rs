//! Protects the tunnels between nodes, and reports changes of their MTU.

pub(crate) mod flow_tunnels;
pub(crate) mod ipsec;
pub(crate) mod mtu;
pub(crate) mod wireguard;
