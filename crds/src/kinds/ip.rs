//! IP: the record of one logical port's addresses.

use crate::NoStatus;
use crate::schema::*;

object! {
    /// Spec of an IP.
    pub struct IpSpec {
        always {
            /// Pod or virtual machine; node for a node's port.
            pub pod_name: String,
            /// Namespace of the pod; empty for a node's port.
            pub namespace: String,
            /// Subnet of the addresses.
            pub subnet: String,
            /// Further subnets, as Kube-OVN records them.
            pub attach_subnets: Vec<String>,
            /// Node of the pod.
            pub node_name: String,
            /// Both addresses, comma separated.
            pub ip_address: String,
            /// IPv4 address.
            pub v4_ip_address: String,
            /// IPv6 address.
            pub v6_ip_address: String,
            /// Addresses in attachSubnets.
            pub attach_ips: Vec<String>,
            /// MAC address.
            pub mac_address: String,
            /// MAC addresses in attachSubnets.
            pub attach_macs: Vec<String>,
            /// Unused.
            #[serde(rename = "containerID")]
            pub container_id: String,
            /// Empty, StatefulSet or VirtualMachine.
            pub pod_type: String,
        }
    }
}

resource! {
    /// Records the addresses of a pod's interface.
    Ip { IpSpec, NoStatus }
    kind: "IP", singular: "ip", plural: "ips", short: ["ip"],
    scope: Cluster, conditions: false, status_subresource: false, guide: "addresses",
    columns: [
        column("V4IP", ".spec.v4IpAddress"),
        column("V6IP", ".spec.v6IpAddress"),
        column("Mac", ".spec.macAddress"),
        column("Node", ".spec.nodeName"),
        column("Subnet", ".spec.subnet"),
    ],
}
