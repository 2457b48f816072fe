//! NAT rules inside a gateway pod: IptablesEIP, IptablesFIPRule, IptablesDnatRule,
//! IptablesSnatRule.

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of an IptablesEIP.
    pub struct IptablesEipSpec {
        /// IPv4 address; allocated by default.
        #[serde(rename = "v4ip")]
        #[schemars(transform = address)]
        pub v4_ip: String,
        /// IPv6 address; allocated by default.
        #[serde(rename = "v6ip")]
        #[schemars(transform = address)]
        pub v6_ip: String,
        /// MAC address.
        pub mac_address: String,
        /// VpcNatGateway.
        pub nat_gw_dp: String,
        /// QoSPolicy that limits its bandwidth.
        pub qos_policy: String,
        /// Subnet of the address.
        pub external_subnet: String,
        /// Namespace of the gateway's pods.
        pub namespace: String,
    }

    /// Status of an IptablesEIP.
    pub struct IptablesEipStatus {
        always {
            /// The address is in place.
            pub ready: bool,
            /// Address.
            pub ip: String,
            /// What uses it: comma list of fip, dnat, snat.
            pub nat: String,
            /// Time of the gateway's last restart.
            pub redo: String,
            /// QoSPolicy.
            pub qos_policy: String,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// An external address of a NAT gateway.
    IptablesEip { IptablesEipSpec, IptablesEipStatus }
    kind: "IptablesEIP", singular: "iptables-eip", plural: "iptables-eips", short: ["eip"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "nat-gateway",
    columns: [
        column("Namespace", ".spec.namespace"),
        column("ExternalSubnet", ".spec.externalSubnet"),
        column("IP", ".status.ip"),
        column("Mac", ".spec.macAddress"),
        column("Nat", ".status.nat"),
        column("NatGwDp", ".spec.natGwDp"),
        column("Ready", ".status.ready").typed("boolean"),
    ],
}

object! {
    /// Spec of an IptablesFIPRule.
    pub struct IptablesFipRuleSpec {
        always {
            /// The IptablesEIP that is the external address.
            pub eip: String,
            /// Address in the VPC that it stands for.
            #[schemars(transform = address)]
            pub internal_ip: String,
        }
    }

    /// Status of an IptablesFIPRule.
    pub struct IptablesFipRuleStatus {
        always {
            /// The rule is in place.
            pub ready: bool,
            /// External IPv4 address.
            #[serde(rename = "v4ip")]
            pub v4_ip: String,
            /// External IPv6 address.
            #[serde(rename = "v6ip")]
            pub v6_ip: String,
            /// Gateway.
            pub nat_gw_dp: String,
            /// Time of the gateway's last restart.
            pub redo: String,
            /// Inner address.
            pub internal_ip: String,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A floating IP on a NAT gateway.
    IptablesFipRule { IptablesFipRuleSpec, IptablesFipRuleStatus }
    kind: "IptablesFIPRule", singular: "iptables-fip-rule", plural: "iptables-fip-rules", short: ["fip"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "nat-gateway",
    columns: [
        column("Eip", ".spec.eip"),
        column("V4ip", ".status.v4ip"),
        column("InternalIp", ".spec.internalIp"),
        column("V6ip", ".status.v6ip"),
        column("Ready", ".status.ready").typed("boolean"),
        column("NatGwDp", ".status.natGwDp"),
    ],
}

object! {
    /// Spec of an IptablesDnatRule.
    pub struct IptablesDnatRuleSpec {
        always {
            /// The IptablesEIP that is the external address.
            pub eip: String,
            /// Port on the external address.
            pub external_port: String,
            /// tcp or udp.
            pub protocol: String,
            /// Address to forward to.
            #[schemars(transform = address)]
            pub internal_ip: String,
            /// Port to forward to.
            pub internal_port: String,
        }
        /// exclusive, or share for several backends of one port.
        #[schemars(transform = only_keywords("exclusive, share"), extend("default" = "exclusive"))]
        pub r#type: String,
    }

    /// Status of an IptablesDnatRule.
    pub struct IptablesDnatRuleStatus {
        always {
            /// The rule is in place.
            pub ready: bool,
            /// External IPv4 address.
            #[serde(rename = "v4ip")]
            pub v4_ip: String,
            /// External IPv6 address.
            #[serde(rename = "v6ip")]
            pub v6_ip: String,
            /// Gateway.
            pub nat_gw_dp: String,
            /// Time of the gateway's last restart.
            pub redo: String,
            /// tcp or udp.
            pub protocol: String,
            /// Address to forward to.
            pub internal_ip: String,
            /// Port to forward to.
            pub internal_port: String,
            /// Port on the external address.
            pub external_port: String,
        }
        /// exclusive, or share for several backends of one port.
        pub r#type: String,
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A port forward on a NAT gateway.
    IptablesDnatRule { IptablesDnatRuleSpec, IptablesDnatRuleStatus }
    kind: "IptablesDnatRule", singular: "iptables-dnat-rule", plural: "iptables-dnat-rules", short: ["dnat"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "nat-gateway",
    columns: [
        column("Eip", ".spec.eip"),
        column("Protocol", ".spec.protocol"),
        column("V4ip", ".status.v4ip"),
        column("V6ip", ".status.v6ip"),
        column("InternalIp", ".spec.internalIp"),
        column("ExternalPort", ".spec.externalPort"),
        column("InternalPort", ".spec.internalPort"),
        column("Type", ".spec.type"),
        column("NatGwDp", ".status.natGwDp"),
        column("Ready", ".status.ready").typed("boolean"),
    ],
}

object! {
    /// Spec of an IptablesSnatRule.
    pub struct IptablesSnatRuleSpec {
        always {
            /// The IptablesEIP that is the external address.
            pub eip: String,
            /// Sources that get it.
            #[serde(rename = "internalCIDR")]
            pub internal_cidr: String,
        }
    }

    /// Status of an IptablesSnatRule.
    pub struct IptablesSnatRuleStatus {
        always {
            /// The rule is in place.
            pub ready: bool,
            /// External IPv4 address.
            #[serde(rename = "v4ip")]
            pub v4_ip: String,
            /// External IPv6 address.
            #[serde(rename = "v6ip")]
            pub v6_ip: String,
            /// Gateway.
            pub nat_gw_dp: String,
            /// Time of the gateway's last restart.
            pub redo: String,
            /// Inner sources.
            #[serde(rename = "internalCIDR")]
            pub internal_cidr: String,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A shared source address on a NAT gateway.
    IptablesSnatRule { IptablesSnatRuleSpec, IptablesSnatRuleStatus }
    kind: "IptablesSnatRule", singular: "iptables-snat-rule", plural: "iptables-snat-rules", short: ["snat"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "nat-gateway",
    columns: [
        column("EIP", ".spec.eip"),
        column("V4ip", ".status.v4ip"),
        column("V6ip", ".status.v6ip"),
        column("InternalCIDR", ".spec.internalCIDR"),
        column("NatGwDp", ".status.natGwDp"),
        column("Ready", ".status.ready").typed("boolean"),
    ],
}
