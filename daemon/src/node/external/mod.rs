//! Connects the cluster to external networks: gateway ports, BGP, EIPs, EgressIPs and LoadBalancer addresses.

pub(crate) mod bgp;
pub(crate) mod egress_ips;
pub(crate) mod external_arp;
pub mod external_port;
pub(crate) mod ipv6_eips;
pub(crate) mod layer2;
pub(crate) mod load_balancers;
pub(crate) mod upstream_gateways;
