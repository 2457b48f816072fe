//! The payloads of the kinds in [`Kind::EXTENSIONS`](super::kinds::Kind::EXTENSIONS).

use crds::spec::{BgpConfFields, EvpnConfFields, Extended};

use super::watched::Custom;

pub(crate) type TenantNetwork = Custom<crds::TenantNetworkSpec, crds::TenantNetworkStatus>;
pub(crate) type TenantNetworkClass = Custom<crds::TenantNetworkClassSpec, crds::TenantNetworkClassStatus>;
pub(crate) type DnsNameResolver = Custom<crds::DnsNameResolverSpec, crds::DnsNameResolverStatus>;
pub(crate) type HostFirewall = Custom<crds::HostFirewallSpec, crds::HostFirewallStatus>;
pub(crate) type BgpConf = Custom<Extended<crds::BgpConfSpec, BgpConfFields>, crds::NoStatus>;
pub(crate) type EvpnConf = Custom<Extended<crds::EvpnConfSpec, EvpnConfFields>, crds::NoStatus>;
