//! The ways into and out of a VPC: external addresses, NAT, gateways and EgressIPs.

pub(crate) mod bandwidth;
pub(super) mod bgp_conf;
pub(super) mod egress_ip;
pub(super) mod eip;
pub(crate) mod gateway;
pub(super) mod layer2;
pub(super) mod mtu;
pub(super) mod nat;
pub(super) mod router_addresses;
pub(super) mod steering;
pub(super) mod vip_egress;
