//! SecurityGroup.

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of a SecurityGroup.
    pub struct SecurityGroupSpec {
        /// Rules for traffic to members.
        pub ingress_rules: Vec<SecurityGroupRule>,
        /// Rules for traffic from members.
        pub egress_rules: Vec<SecurityGroupRule>,
        /// Members may talk to each other.
        pub allow_same_group_traffic: bool,
        /// A group of tier 1 sees only what one of tier 0 passes.
        #[schemars(schema_with = "integer", range(min = 0, max = 1))]
        pub tier: i32,
        added {
            /// The tenants that may use the group.
            pub access: SecurityGroupAccess,
        }
    }

    /// The users of a SecurityGroup.
    #[schemars(extend("x-weir-unreadable" = { "namespaces": [] }))]
    pub struct SecurityGroupAccess {
        /// The restricted namespaces whose pods may join the group; none by default.
        pub namespaces: Option<Vec<String>>,
    }

    /// A rule.
    pub struct SecurityGroupRule {
        always {
            /// ipv4 or ipv6.
            #[schemars(transform = keywords("ipv4, ipv6"))]
            pub ip_version: String,
            /// address or securityGroup.
            #[schemars(transform = keywords("address, securityGroup"))]
            pub remote_type: String,
            /// allow, drop or pass.
            #[schemars(transform = keywords("allow, drop|deny, pass"))]
            pub policy: String,
        }
        /// all, icmp, tcp or udp.
        #[schemars(transform = keywords("all, icmp, tcp, udp"))]
        pub protocol: String,
        /// 1 is strongest.
        #[schemars(schema_with = "integer", range(min = 1, max = 16384))]
        pub priority: i32,
        /// Address or CIDR of the other end.
        pub remote_address: String,
        /// SecurityGroup of the other end.
        pub remote_security_group: String,
        /// First destination port.
        #[schemars(schema_with = "integer", range(min = 0, max = 65535))]
        pub port_range_min: i32,
        /// Last destination port.
        #[schemars(schema_with = "integer", range(min = 0, max = 65535))]
        pub port_range_max: i32,
        /// The member's own address or CIDR.
        pub local_address: String,
        /// First source port.
        #[schemars(schema_with = "integer", range(min = 0, max = 65535))]
        pub source_port_range_min: i32,
        /// Last source port.
        #[schemars(schema_with = "integer", range(min = 0, max = 65535))]
        pub source_port_range_max: i32,
    }

    /// Status of a SecurityGroup.
    pub struct SecurityGroupStatus {
        always {
            /// Port group.
            pub port_group: String,
            /// As in spec.
            pub allow_same_group_traffic: bool,
            /// Hash of the ingress rules in the database.
            pub ingress_md5: String,
            /// Hash of the egress rules in the database.
            pub egress_md5: String,
            /// The last write of the ingress rules succeeded.
            pub ingress_last_sync_success: bool,
            /// The last write of the egress rules succeeded.
            pub egress_last_sync_success: bool,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// Firewall rules that pods name in an annotation.
    SecurityGroup { SecurityGroupSpec, SecurityGroupStatus }
    kind: "SecurityGroup", singular: "security-group", plural: "security-groups", short: ["sg"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "security-groups",
}
