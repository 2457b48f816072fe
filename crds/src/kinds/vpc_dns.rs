//! VpcDns.

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of a VpcDns.
    pub struct VpcDnsSpec {
        always {
            /// VPC that it serves.
            pub vpc: String,
            /// Subnet of its pods.
            pub subnet: String,
        }
        /// The number of DNS servers; 2 by default.
        #[schemars(range(min = 1, max = 3))]
        pub replicas: i32,
        /// ConfigMap with the Corefile.
        #[schemars(extend("default" = "vpc-dns-corefile"))]
        pub corefile: String,
    }

    /// Status of a VpcDns.
    pub struct VpcDnsStatus {
        always {
            /// It is the one that serves its VPC.
            pub active: bool,
        }
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A DNS server in a custom VPC.
    VpcDns { VpcDnsSpec, VpcDnsStatus }
    kind: "VpcDns", singular: "vpc-dns", plural: "vpc-dnses", short: ["vpc-dns"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "vpc-dns",
    columns: [
        column("Active", ".status.active").typed("boolean"),
        column("Vpc", ".spec.vpc"),
        column("Subnet", ".spec.subnet"),
        column("Corefile", ".spec.corefile"),
    ],
}
