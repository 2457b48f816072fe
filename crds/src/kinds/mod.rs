//! The kinds of `kubeovn.io/v1` as Rust types.
//!
//! JSON names match Kube-OVN's exactly. Defaults and validation are left to the controller.

mod bgp;
mod common;
mod dns;
mod egress_gateway;
mod egress_ip;
pub(crate) mod host_firewall;
mod ip;
mod ippool;
mod iptables_nat;
mod lb_rules;
mod nat_gateway;
mod ovn_nat;
mod qos;
mod security_group;
mod subnet;
mod tenant_network;
mod underlay;
mod vip;
mod vpc;

pub use bgp::*;
pub use common::*;
pub use dns::*;
pub use egress_gateway::*;
pub use egress_ip::*;
pub use host_firewall::*;
pub use ip::*;
pub use ippool::*;
pub use iptables_nat::*;
pub use lb_rules::*;
pub use nat_gateway::*;
pub use ovn_nat::*;
pub use qos::*;
pub use security_group::*;
pub use subnet::*;
pub use tenant_network::*;
pub use underlay::*;
pub use vip::*;
pub use vpc::*;

use crate::object::{Kind, KindInfo};

/// All kinds of the group.
pub const KINDS: &[KindInfo] = &[
    Subnet::INFO,
    Ip::INFO,
    IpPool::INFO,
    Vpc::INFO,
    ProviderNetwork::INFO,
    Vlan::INFO,
    Vip::INFO,
    SecurityGroup::INFO,
    VpcNatGateway::INFO,
    IptablesEip::INFO,
    IptablesFipRule::INFO,
    IptablesDnatRule::INFO,
    IptablesSnatRule::INFO,
    OvnEip::INFO,
    OvnFip::INFO,
    OvnSnatRule::INFO,
    OvnDnatRule::INFO,
    SwitchLbRule::INFO,
    RouterLbRule::INFO,
    VpcDns::INFO,
    QosPolicy::INFO,
    VpcEgressGateway::INFO,
    BgpConf::INFO,
    EvpnConf::INFO,
    DnsNameResolver::INFO,
    TenantNetwork::INFO,
    TenantNetworkClass::INFO,
    HostFirewall::INFO,
    EgressIp::INFO,
];

/// Facts about a kind by its plural name.
pub fn kind_by_plural(plural: &str) -> Option<&'static KindInfo> {
    KINDS.iter().find(|info| info.plural == plural)
}
