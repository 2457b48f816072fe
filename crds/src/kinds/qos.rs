//! QoSPolicy.

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of a QoSPolicy.
    pub struct QosPolicySpec {
        always {
            /// May be bound more than once.
            pub shared: bool,
            /// EIP or NATGW.
            #[schemars(transform = keywords("EIP, NATGW"))]
            pub binding_type: String,
            /// Limits.
            #[schemars(length(max = LONG_LIST))]
            pub bandwidth_limit_rules: Vec<BandwidthLimitRule>,
        }
    }

    /// A limit.
    #[schemars(extend("required" = ["name"]))]
    pub struct BandwidthLimitRule {
        always {
            /// Name of the rule.
            pub name: String,
        }
        /// Interface in the gateway's pod: eth0 or net1.
        pub interface: String,
        /// Mbit/s.
        #[schemars(transform = decimal)]
        pub rate_max: String,
        /// Megabytes.
        #[schemars(transform = decimal)]
        pub burst_max: String,
        /// A packet counts against the matching rule with the lowest priority.
        #[schemars(schema_with = "integer")]
        pub priority: i32,
        /// ingress or egress.
        #[schemars(transform = keywords("ingress, egress"))]
        pub direction: String,
        /// ip.
        #[schemars(transform = keywords("ip"))]
        pub match_type: String,
        /// `src <cidr>` or `dst <cidr>`.
        pub match_value: String,
    }

    /// Status of a QoSPolicy.
    pub struct QosPolicyStatus {
        always {
            /// May be bound more than once.
            pub shared: bool,
            /// EIP or NATGW.
            pub binding_type: String,
            /// As in spec.
            #[schemars(length(max = LONG_LIST))]
            pub bandwidth_limit_rules: Vec<BandwidthLimitRule>,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// Bandwidth limits of a NAT gateway or its EIPs.
    QosPolicy { QosPolicySpec, QosPolicyStatus }
    kind: "QoSPolicy", singular: "qos-policy", plural: "qos-policies", short: ["qos"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "nat-gateway",
    columns: [column("Shared", ".spec.shared"), column("BindingType", ".spec.bindingType")],
}

fn decimal(schema: &mut Schema) {
    shaped(schema, 32, r"[0-9]+(\.[0-9]+)?", "must be a number without a unit, such as 10 or 0.5");
}
