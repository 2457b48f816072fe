//! The objects that give a VPC its security groups, load balancers, DNS, NAT and gateways.

use std::collections::BTreeMap;

use super::{Custom, Parsed};

/// See [`crds::SecurityGroup`].
pub(crate) type SecurityGroup = Custom<crds::SecurityGroupSpec, crds::SecurityGroupStatus>;
/// See [`crds::SwitchLbRule`].
pub(crate) type SwitchLbRule = Custom<crds::SwitchLbRuleSpec, crds::LbRuleStatus>;
/// See [`crds::RouterLbRule`].
pub(crate) type RouterLbRule = Custom<crds::RouterLbRuleSpec, crds::LbRuleStatus>;
/// See [`crds::VpcDns`].
pub(crate) type VpcDns = Custom<crds::VpcDnsSpec, crds::VpcDnsStatus>;
/// See [`crds::OvnFip`].
pub(crate) type OvnFip = Custom<crds::OvnFipSpec, crds::OvnFipStatus>;
/// See [`crds::OvnSnatRule`].
pub(crate) type OvnSnatRule = Custom<crds::OvnSnatRuleSpec, crds::OvnSnatRuleStatus>;
/// See [`crds::OvnDnatRule`].
pub(crate) type OvnDnatRule = Custom<crds::OvnDnatRuleSpec, crds::OvnDnatRuleStatus>;
/// See [`crds::VpcNatGateway`].
pub(crate) type VpcNatGateway = Custom<crds::VpcNatGatewaySpec, crds::VpcNatGatewayStatus>;
/// See [`crds::IptablesEip`].
pub(crate) type IptablesEip = Custom<crds::IptablesEipSpec, crds::IptablesEipStatus>;
/// See [`crds::IptablesFipRule`].
pub(crate) type IptablesFipRule = Custom<crds::IptablesFipRuleSpec, crds::IptablesFipRuleStatus>;
/// See [`crds::IptablesDnatRule`].
pub(crate) type IptablesDnatRule = Custom<crds::IptablesDnatRuleSpec, crds::IptablesDnatRuleStatus>;
/// See [`crds::IptablesSnatRule`].
pub(crate) type IptablesSnatRule = Custom<crds::IptablesSnatRuleSpec, crds::IptablesSnatRuleStatus>;
/// See [`crds::QosPolicy`].
pub(crate) type QosPolicy = Custom<crds::QosPolicySpec, crds::QosPolicyStatus>;
/// See [`crds::VpcEgressGateway`].
pub(crate) type VpcEgressGateway = Custom<crds::VpcEgressGatewaySpec, crds::VpcEgressGatewayStatus>;

/// A ConfigMap. Its data is kept only if it is generated or holds settings, and otherwise only a Corefile.
pub type ConfigMap = Parsed<BTreeMap<String, String>>;

/// The key of CoreDNS's configuration in a ConfigMap.
pub(crate) const COREFILE: &str = "Corefile";
/// The most bytes that are kept of a Corefile outside kube-system, where a tenant may have written it.
pub(crate) const LONGEST_COREFILE: usize = 16 * 1024;
/// The ConfigMap with the settings of VpcDns objects.
pub(crate) const DNS_SETTINGS: &str = "vpc-dns-config";
/// The ConfigMap that can turn NAT gateways off.
pub(crate) const NAT_SWITCH: &str = "ovn-vpc-nat-gw-config";
/// The ConfigMap with the settings of NAT gateways.
pub(crate) const NAT_SETTINGS: &str = "ovn-vpc-nat-config";
/// The ConfigMap that connects the default VPC to an external network.
pub(crate) const EXTERNAL_SETTINGS: &str = "ovn-external-gw-config";
/// The external subnet of gateways and IptablesEIPs that name none.
pub(crate) const DEFAULT_EXTERNAL_SUBNET: &str = "ovn-vpc-external-network";
/// The program of gateway pods.
pub(crate) const AGENT: &str = "/kube-ovn/weir-gateway";

impl ConfigMap {
    /// A value, unless it is blank.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.spec.get(key).map(|value| value.trim()).filter(|value| !value.is_empty())
    }
}
