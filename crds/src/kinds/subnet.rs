//! Subnet.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::schema::*;
use crate::{Allocation, Condition, Count, LoadBalancerPool};

/// The routing tables that the kernel uses itself.
const KERNEL_TABLES: [u32; 4] = [252, 253, 254, 255];

object! {
    /// Spec of a Subnet.
    pub struct SubnetSpec {
        always {
            /// Subnet of namespaces that have no other.
            pub default: bool,
            /// Gateway nodes of a centralized subnet: n1,n2 or n1:ip,n2:ip.
            pub gateway_node: String,
            /// Nodes translate the source of traffic that leaves the cluster.
            pub nat_outgoing: bool,
            /// Exchange no traffic with other subnets or the outside.
            pub private: bool,
        }
        /// Owning VPC, ovn-cluster by default. A change waits until no address is in use.
        pub vpc: String,
        /// IPv4, IPv6, Dual or Mac, derived from cidrBlock.
        pub protocol: String,
        /// Namespaces bound by name.
        pub namespaces: Vec<String>,
        /// One CIDR per family, comma separated.
        pub cidr_block: String,
        /// One address per family, comma separated; the first usable by default.
        #[schemars(transform = address)]
        pub gateway: String,
        /// Addresses, CIDRs or ranges a..b that are never chosen dynamically.
        pub exclude_ips: Vec<String>,
        /// Provider, ovn by default.
        pub provider: String,
        /// distributed or centralized.
        #[schemars(transform = keywords("distributed, centralized"))]
        pub gateway_type: String,
        /// Used when gatewayNode is empty.
        #[schemars(schema_with = "selectors")]
        pub gateway_node_selectors: Vec<LabelSelector>,
        /// Next hop(s) of leaving traffic, instead of natOutgoing.
        #[schemars(transform = address)]
        pub external_egress_gateway: String,
        /// Priority of the nodes' ip rule for externalEgressGateway.
        #[schemars(range(min = 1, max = 32765))]
        pub policy_routing_priority: u32,
        /// Routing table for externalEgressGateway.
        #[serde(rename = "policyRoutingTableID")]
        #[schemars(range(min = 1, max = i32::MAX), extend("not" = { "enum": KERNEL_TABLES }))]
        pub policy_routing_table_id: u32,
        /// MTU of pods, derived by default.
        #[schemars(range(min = 68, max = 65535))]
        pub mtu: u32,
        /// CIDRs that a private subnet may exchange traffic with.
        pub allow_subnets: Vec<String>,
        /// Vlan; makes it an underlay subnet.
        pub vlan: String,
        /// Virtual addresses.
        #[schemars(transform = each(address))]
        pub vips: Vec<String>,
        /// Underlay subnet whose gateway is a logical router port.
        pub logical_gateway: bool,
        /// Pods start without waiting for a reply from the gateway.
        pub disable_gateway_check: bool,
        /// Do not announce it to interconnected clusters.
        pub disable_inter_connection: bool,
        /// OVN answers DHCP.
        #[serde(rename = "enableDHCP")]
        pub enable_dhcp: bool,
        /// DHCPv4 options: name=value, comma separated.
        pub dhcp_v4_options: String,
        /// DHCPv6 options: name=value, comma separated.
        pub dhcp_v6_options: String,
        /// OVN sends router advertisements.
        #[serde(rename = "enableIPv6RA")]
        pub enable_ipv6_ra: bool,
        /// Settings of router advertisements: name=value, comma separated.
        #[serde(rename = "ipv6RAConfigs")]
        pub ipv6_ra_configs: String,
        /// OVN ACLs on the subnet's logical switch.
        pub acls: Vec<Acl>,
        /// With acls: allow traffic within the subnet.
        #[serde(rename = "allowEWTraffic")]
        pub allow_ew_traffic: bool,
        /// Exceptions to natOutgoing. The first match wins.
        pub nat_outgoing_policy_rules: Vec<NatOutgoingPolicyRule>,
        /// The router's address in this underlay subnet; allocated by default.
        #[serde(rename = "u2oInterconnectionIP")]
        pub u2o_interconnection_ip: String,
        /// Route between this underlay subnet and the overlay.
        pub u2o_interconnection: bool,
        /// Options of u2oInterconnection.
        pub u2o_features: U2oFeatures,
        /// Attach the VPC's load balancers; as the controller's flag by default.
        pub enable_lb: Option<bool>,
        /// Spread outbound traffic over all gateway nodes.
        pub enable_ecmp: bool,
        /// IGMP and MLD snooping. The querier takes one address.
        pub enable_multicast_snoop: bool,
        /// OVN serves LoadBalancer addresses in this underlay subnet.
        #[serde(rename = "enableExternalLBAddress")]
        pub enable_external_lb_address: bool,
        /// Route table of the subnet's router port.
        pub route_table: String,
        /// Namespaces bound by label.
        #[schemars(schema_with = "selectors")]
        pub namespace_selectors: Vec<LabelSelector>,
        /// Node network that carries this subnet's tunnels.
        pub node_network: String,
        added {
            /// Where and whether new addresses are allocated.
            pub allocation: Allocation,
            /// Provides addresses for LoadBalancer Services.
            pub load_balancer: LoadBalancerPool,
        }
    }

    /// Options of underlay-to-overlay routing.
    pub struct U2oFeatures {
        /// OVN routes only to overlay subnets.
        pub overlay_only_routing: bool,
    }

    /// A raw ACL.
    pub struct Acl {
        /// from-lport filters what a port sends, to-lport what it receives.
        #[schemars(transform = only_keywords("from-lport, to-lport"))]
        pub direction: String,
        /// The highest matching priority decides.
        #[schemars(schema_with = "integer", range(min = 0, max = 32767))]
        pub priority: i32,
        /// OVN match expression.
        #[schemars(transform = verbatim)]
        pub r#match: String,
        /// allow, allow-related, allow-stateless, drop, reject or pass.
        #[schemars(transform = only_keywords("allow, allow-related, allow-stateless, drop, reject, pass"))]
        pub action: String,
    }

    /// An exception from `natOutgoing`.
    pub struct NatOutgoingPolicyRule {
        always {
            /// Packets that the rule applies to.
            pub r#match: NatOutgoingPolicyMatch,
            /// nat translates the source, forward keeps it.
            #[schemars(transform = only_keywords("nat, forward"))]
            pub action: String,
        }
    }

    /// Comma-separated addresses and CIDRs of one family.
    pub struct NatOutgoingPolicyMatch {
        /// Source addresses and CIDRs, comma separated.
        #[serde(rename = "srcIPs")]
        pub src_ips: String,
        /// Destination addresses and CIDRs, comma separated.
        #[serde(rename = "dstIPs")]
        pub dst_ips: String,
    }

    /// A rule with the id under which nodes know it.
    pub struct NatOutgoingPolicyRuleStatus {
        always {
            /// First 12 hex digits of SHA-256 over subnet, index and rule.
            #[serde(rename = "ruleID")]
            pub rule_id: String,
            /// Packets that the rule applies to.
            pub r#match: NatOutgoingPolicyMatch,
            /// nat translates the source, forward keeps it.
            #[schemars(transform = only_keywords("nat, forward"))]
            pub action: String,
        }
    }

    /// Status of a Subnet.
    pub struct SubnetStatus {
        always {
            /// Free IPv4 addresses.
            #[serde(rename = "v4availableIPs")]
            pub v4_available_ips: Count,
            /// The ranges of free IPv4 addresses, as a-b,c.
            #[serde(rename = "v4availableIPrange")]
            pub v4_available_ip_range: String,
            /// Used IPv4 addresses.
            #[serde(rename = "v4usingIPs")]
            pub v4_using_ips: Count,
            /// The ranges of used IPv4 addresses, as a-b,c.
            #[serde(rename = "v4usingIPrange")]
            pub v4_using_ip_range: String,
            /// Free IPv6 addresses.
            #[serde(rename = "v6availableIPs")]
            pub v6_available_ips: Count,
            /// The ranges of free IPv6 addresses, as a-b,c.
            #[serde(rename = "v6availableIPrange")]
            pub v6_available_ip_range: String,
            /// Used IPv6 addresses.
            #[serde(rename = "v6usingIPs")]
            pub v6_using_ips: Count,
            /// The ranges of used IPv6 addresses, as a-b,c.
            #[serde(rename = "v6usingIPrange")]
            pub v6_using_ip_range: String,
            /// Active node of a centralized subnet.
            pub activate_gateway: String,
            /// Row of the IPv4 DHCP options.
            #[serde(rename = "dhcpV4OptionsUUID")]
            pub dhcp_v4_options_uuid: String,
            /// Row of the IPv6 DHCP options.
            #[serde(rename = "dhcpV6OptionsUUID")]
            pub dhcp_v6_options_uuid: String,
            /// Address of the underlay-to-overlay router port.
            #[serde(rename = "u2oInterconnectionIP")]
            pub u2o_interconnection_ip: String,
            /// MAC address of the underlay-to-overlay router port.
            #[serde(rename = "u2oInterconnectionMAC")]
            pub u2o_interconnection_mac: String,
            /// VPC of the underlay-to-overlay router port.
            #[serde(rename = "u2oInterconnectionVPC")]
            pub u2o_interconnection_vpc: String,
            /// Address of the multicast querier.
            #[serde(rename = "mcastQuerierIP")]
            pub mcast_querier_ip: String,
            /// MAC address of the multicast querier.
            #[serde(rename = "mcastQuerierMAC")]
            pub mcast_querier_mac: String,
        }
        /// Latest observations of the object's state: Validated, Ready, Error.
        pub conditions: Vec<Condition>,
        /// The last spec that passed validation, with its defaults, or empty. It stays in effect while an edit is rejected.
        #[schemars(schema_with = "foreign_object")]
        pub accepted_spec: Option<serde_json::Value>,
        /// The rules with their ids.
        #[schemars(length(max = LONG_LIST))]
        pub nat_outgoing_policy_rules: Vec<NatOutgoingPolicyRuleStatus>,
    }
}

resource! {
    /// A range of pod addresses.
    Subnet { SubnetSpec, SubnetStatus }
    kind: "Subnet", singular: "subnet", plural: "subnets", short: ["subnet"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "subnets",
    // OVN identifiers made from the name can't begin with a digit.
    name: [rule("self.matches('^[^0-9]')", "must not start with a digit")],
    columns: [
        column("Provider", ".spec.provider"),
        column("Vpc", ".spec.vpc"),
        column("Vlan", ".spec.vlan"),
        column("Protocol", ".spec.protocol"),
        column("CIDR", ".spec.cidrBlock"),
        column("Private", ".spec.private").typed("boolean"),
        column("NAT", ".spec.natOutgoing").typed("boolean"),
        column("Default", ".spec.default").typed("boolean"),
        column("GatewayType", ".spec.gatewayType"),
        column("V4Used", ".status.v4usingIPs").typed("number"),
        column("V4Available", ".status.v4availableIPs").typed("number"),
        column("V6Used", ".status.v6usingIPs").typed("number"),
        column("V6Available", ".status.v6availableIPs").typed("number"),
        column("ExcludeIPs", ".spec.excludeIps"),
        column("U2OInterconnectionIP", ".status.u2oInterconnectionIP"),
    ],
}
