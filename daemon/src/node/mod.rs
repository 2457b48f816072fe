//! The reconcile loops that configure the node itself.

pub(crate) mod api_path;
pub(crate) mod bgp;
pub(crate) mod certificate;
pub(crate) mod conntrack_size;
pub mod context;
pub mod daemons;
pub(crate) mod database_clients;
pub(crate) mod database_guard;
pub(crate) mod egress_ips;
pub(crate) mod external_arp;
pub mod external_port;
pub(crate) mod flow_tunnels;
pub(crate) mod forwarding;
pub(crate) mod host_firewall;
pub mod hostloop;
pub mod init;
pub(crate) mod ipsec;
pub(crate) mod ipv6_eips;
pub(crate) mod layer2;
pub(crate) mod load_balancers;
pub mod mtu;
mod other_plugin;
mod pause;
pub(crate) mod previous_plugin;
pub mod reconcile;
pub(crate) mod rerouted;
pub(crate) mod routed;
pub(crate) mod service_links;
pub(crate) mod shared_meters;
pub(crate) mod tunnel_guard;
pub mod underlay;
pub mod underlay_lb;
pub(crate) mod upstream_gateways;
pub(crate) mod version;
pub(crate) mod wireguard;

#[doc(hidden)]
pub use crate::compat::in_node::*;

/// The link to which kube-proxy in IPVS mode adds the addresses of all Services.
const IPVS_LINK: &str = "kube-ipvs0";
