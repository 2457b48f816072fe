//! VpcNatGateway.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Toleration;
use serde_json::Value;

use crate::schema::*;
use crate::{Condition, GatewayBfd, RouteFilters, SecretKey, Workload};

object! {
    /// Spec of a VpcNatGateway.
    pub struct VpcNatGatewaySpec {
        always {
            /// VPC that it serves.
            pub vpc: String,
            /// Subnet of lanIp.
            pub subnet: String,
            /// Inner address; needed with one replica.
            #[schemars(transform = address)]
            pub lan_ip: String,
        }
        /// Namespace of the workload.
        pub namespace: String,
        /// Subnets on external networks, at most 8. The first has the default route.
        pub external_subnets: Vec<String>,
        /// Pods. One has the EIPs and the others stand by.
        #[schemars(range(min = 1), extend("default" = 1))]
        pub replicas: i32,
        /// key:value pairs that select nodes.
        pub selector: Vec<String>,
        /// As in a pod's spec.
        #[schemars(schema_with = "tolerations")]
        pub tolerations: Vec<Toleration>,
        /// As in a pod's spec.
        #[schemars(schema_with = "foreign_object")]
        pub affinity: Value,
        /// QoSPolicy that limits its bandwidth.
        pub qos_policy: String,
        /// Announces its annotated EIPs.
        pub bgp_speaker: VpcBgpSpeaker,
        /// BFD between the replicas, so that one takes over without the controller.
        #[schemars(transform = field("multiplier", with("maximum", 255)))]
        pub bfd: GatewayBfd,
        /// Subnets whose outbound traffic takes the gateway.
        pub internal_subnets: Vec<String>,
        /// Sources whose outbound traffic takes the gateway.
        #[serde(rename = "internalCIDRs")]
        pub internal_cidrs: Vec<String>,
        /// Routes within its pods.
        pub routes: Vec<VpcNatGatewayRoute>,
        /// Its pods take no external address of their own.
        #[serde(rename = "noDefaultEIP")]
        pub no_default_eip: bool,
        /// Annotations of the pods.
        pub annotations: BTreeMap<String, String>,
        added {
            /// Limits the routes that bgpSpeaker learns and announces. By default it learns none.
            pub route_filters: RouteFilters,
            /// The Secret with the TCP MD5 password. It takes precedence over bgpSpeaker.password.
            pub bgp_password_secret_ref: Option<SecretKey>,
        }
    }

    /// BGP speaker of a gateway.
    pub struct VpcBgpSpeaker {
        /// Run BGP in the pods.
        pub enabled: bool,
        /// The gateway's AS number.
        #[schemars(schema_with = "integer")]
        pub asn: u32,
        /// The neighbors' AS number.
        #[schemars(schema_with = "integer")]
        pub remote_asn: u32,
        /// Their addresses.
        #[schemars(transform = each(address))]
        pub neighbors: Vec<String>,
        /// Such as 30s; 90s by default.
        #[schemars(schema_with = "duration")]
        pub hold_time: String,
        /// An IPv4 address of the pod by default.
        #[schemars(transform = address)]
        pub router_id: String,
        /// TCP MD5 password.
        #[schemars(transform = verbatim)]
        pub password: String,
        /// Neighbors keep the routes while the container restarts.
        pub enable_graceful_restart: bool,
        /// Only --ebgp-multihop=TTL has an effect.
        pub extra_args: Vec<String>,
    }

    /// A route inside the gateway pod.
    pub struct VpcNatGatewayRoute {
        /// Destination.
        pub cidr: String,
        /// Address, or the word gateway.
        #[serde(rename = "nextHopIP")]
        #[schemars(transform = address)]
        pub next_hop_ip: String,
    }

    /// Status of a VpcNatGateway.
    pub struct VpcNatGatewayStatus {
        /// Gateway pods.
        pub replicas: i32,
        /// Pods are ready.
        pub ready: bool,
        /// Inner address(es).
        pub lan_ip: String,
        /// As in spec.
        pub external_subnets: Vec<String>,
        /// As in spec.
        pub selector: Vec<String>,
        /// As in spec.
        pub qos_policy: String,
        /// As in spec.
        #[schemars(schema_with = "tolerations")]
        pub tolerations: Vec<Toleration>,
        /// As in spec.
        #[schemars(schema_with = "foreign_object")]
        pub affinity: Value,
        /// As in spec.
        pub internal_subnets: Vec<String>,
        /// As in spec.
        #[serde(rename = "internalCIDRs")]
        pub internal_cidrs: Vec<String>,
        /// The workload.
        pub workload: Workload,
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A pod that does NAT for a custom VPC.
    VpcNatGateway { VpcNatGatewaySpec, VpcNatGatewayStatus }
    kind: "VpcNatGateway", singular: "vpc-nat-gateway", plural: "vpc-nat-gateways", short: ["vpc-nat-gw"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "nat-gateway",
    columns: [
        column("Namespace", ".spec.namespace"),
        column("Vpc", ".spec.vpc"),
        column("Subnet", ".spec.subnet"),
        column("IPs", ".status.lanIp"),
        column("Replicas", ".spec.replicas").typed("integer"),
        column("Ready", ".status.ready").typed("boolean"),
        column("BFD", ".spec.bfd.enabled").typed("boolean"),
        age("Age"),
    ],
}
