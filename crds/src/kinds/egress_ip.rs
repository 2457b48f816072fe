//! EgressIP, which Kube-OVN does not have.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of an EgressIP.
    #[schemars(extend("required" = ["pool", "namespaceSelector"]))]
    #[schemars(transform = closed)]
    pub struct EgressIpSpec {
        /// The IPPool, or else the Subnet, with spare addresses of the nodes' network.
        pub pool: String,
        /// At most one address of each family. The default is any free one of the pool.
        #[serde(rename = "egressIPs")]
        #[schemars(length(max = 2))]
        pub egress_ips: Vec<String>,
        /// The namespaces of the pods. An empty selector selects all.
        #[schemars(schema_with = "selector")]
        pub namespace_selector: Option<LabelSelector>,
        /// The pods in those namespaces; all by default.
        #[schemars(schema_with = "selector")]
        pub pod_selector: Option<LabelSelector>,
        /// The destinations that see the address. The default is everything outside the cluster.
        #[serde(rename = "destinationCIDRs")]
        #[schemars(length(max = 256))]
        pub destination_cidrs: Vec<String>,
        /// The nodes that may have the address. The default prefers those without a controller.
        #[schemars(schema_with = "selector")]
        pub node_selector: Option<LabelSelector>,
    }

    /// Status of an EgressIP.
    pub struct EgressIpStatus {
        /// The addresses in effect.
        #[serde(rename = "egressIPs")]
        pub egress_ips: Vec<String>,
        /// The node that has them.
        pub node: String,
        /// The last valid spec.
        #[schemars(schema_with = "foreign_object")]
        pub accepted_spec: Option<serde_json::Value>,
        /// Latest observations of the object's state: Ready.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A fixed source address for selected pods.
    EgressIp { EgressIpSpec, EgressIpStatus }
    kind: "EgressIP", singular: "egress-ip", plural: "egress-ips", short: [],
    scope: Cluster, conditions: true, status_subresource: true, guide: "egress-ips",
    columns: [
        column("Addresses", ".status.egressIPs"),
        column("Node", ".status.node"),
        column("Ready", READY),
        age("Age"),
    ],
}
