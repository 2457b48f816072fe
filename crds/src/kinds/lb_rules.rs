//! SwitchLBRule and RouterLBRule.

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of a SwitchLBRule.
    pub struct SwitchLbRuleSpec {
        always {
            /// One address per family, comma separated.
            #[schemars(transform = address)]
            pub vip: String,
            /// Namespace of the backends.
            pub namespace: String,
            /// Ports of the VIP.
            pub ports: Vec<LbRulePort>,
        }
        /// key:value pairs that select backends.
        pub selector: Vec<String>,
        /// Backend addresses; they win over the selector.
        #[schemars(transform = each(address))]
        pub endpoints: Vec<String>,
        /// None or ClientIP.
        #[schemars(transform = keywords("None, ClientIP"))]
        pub session_affinity: String,
    }

    /// A port of a rule.
    pub struct LbRulePort {
        always {
            /// Name of the port.
            pub name: String,
            /// Port on the VIP.
            #[schemars(range(min = 1, max = 65535))]
            pub port: i32,
        }
        /// Port on the backends; the same by default.
        #[schemars(range(min = 1, max = 65535))]
        pub target_port: i32,
        /// TCP, UDP or SCTP.
        pub protocol: String,
    }

    /// Status of a SwitchLBRule and of a RouterLBRule.
    pub struct LbRuleStatus {
        always {
            /// 53/UDP,53/TCP.
            pub ports: String,
            /// Generated Service, namespace/name.
            pub service: String,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A load balancer within a VPC.
    SwitchLbRule { SwitchLbRuleSpec, LbRuleStatus }
    kind: "SwitchLBRule", singular: "switch-lb-rule", plural: "switch-lb-rules", short: ["slr"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "load-balancer-rules",
    columns: [
        column("vip", ".spec.vip"),
        column("port(s)", ".status.ports"),
        column("service", ".status.service"),
        age("age"),
    ],
}

object! {
    /// Spec of a RouterLBRule.
    pub struct RouterLbRuleSpec {
        always {
            /// The OvnEip that is the VIP.
            pub ovn_eip: String,
            /// Ports of the VIP.
            pub ports: Vec<LbRulePort>,
        }
        /// VPC that it serves.
        pub vpc: String,
        /// Namespace of the backends.
        pub namespace: String,
        /// key:value pairs that select backends.
        pub selector: Vec<String>,
        /// Backend addresses; they win over the selector.
        #[schemars(transform = each(address))]
        pub endpoints: Vec<String>,
        /// None or ClientIP.
        #[schemars(transform = keywords("None, ClientIP"))]
        pub session_affinity: String,
    }
}

resource! {
    /// A load balancer on an external address.
    RouterLbRule { RouterLbRuleSpec, LbRuleStatus }
    kind: "RouterLBRule", singular: "router-lb-rule", plural: "router-lb-rules", short: ["rlr"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "load-balancer-rules",
    columns: [
        column("ovnEip", ".spec.ovnEip"),
        column("vpc", ".spec.vpc"),
        column("port(s)", ".status.ports"),
        column("service", ".status.service"),
        age("age"),
    ],
}
