//! ProviderNetwork and Vlan.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::json;

use crate::Condition;
use crate::schema::*;

object! {
    /// Spec of a ProviderNetwork.
    #[schemars(extend("required" = ["defaultInterface"]))]
    pub struct ProviderNetworkSpec {
        always {
            /// NIC on nodes that customInterfaces doesn't name.
            #[schemars(transform = interface)]
            pub default_interface: String,
        }
        /// NICs of particular nodes.
        pub custom_interfaces: Vec<CustomInterface>,
        /// Member nodes; excludeNodes is ignored then.
        #[schemars(schema_with = "selector")]
        pub node_selector: Option<LabelSelector>,
        /// Nodes that are not on this network.
        pub exclude_nodes: Vec<String>,
        /// Swap the names of NIC and bridge.
        pub exchange_link_name: bool,
        /// Create a VLAN interface, such as eth1.100, that is named as the NIC but missing.
        pub auto_create_vlan_subinterfaces: bool,
        /// Move the addresses and routes of the NIC's VLAN interfaces to the bridge.
        pub preserve_vlan_interfaces: bool,
        /// VLAN interfaces to keep working.
        #[schemars(length(max = LONG_LIST), transform = each(vlan_interface))]
        pub vlan_interfaces: Vec<String>,
    }

    /// The NIC of some nodes.
    pub struct CustomInterface {
        /// NIC.
        #[schemars(transform = interface)]
        pub interface: String,
        /// Nodes that use it.
        pub nodes: Vec<String>,
    }

    /// Status of a ProviderNetwork.
    pub struct ProviderNetworkStatus {
        always {
            /// All member nodes are ready.
            pub ready: bool,
        }
        /// Member nodes that are ready.
        pub ready_nodes: Vec<String>,
        /// Member nodes that are not ready.
        pub not_ready_nodes: Vec<String>,
        /// Vlans that use it.
        pub vlans: Vec<String>,
        /// Latest observations of the state of each node.
        #[schemars(transform = each(field("node", with("type", "string"))))]
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// The nodes' connection to a physical network.
    ProviderNetwork { ProviderNetworkSpec, ProviderNetworkStatus }
    kind: "ProviderNetwork", singular: "provider-network", plural: "provider-networks", short: ["pn"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "underlay",
    // The bridge is br-<name>: an interface name, and br-int is OVN's.
    name: [with("maxLength", 12), with("not", json!({ "enum": ["int"] }))],
    columns: [
        column("DefaultInterface", ".spec.defaultInterface"),
        column("Ready", ".status.ready").typed("boolean"),
    ],
}

object! {
    /// Spec of a Vlan.
    #[schemars(extend("required" = ["provider"]))]
    pub struct VlanSpec {
        always {
            /// VLAN id, 0 is untagged.
            #[schemars(schema_with = "integer", range(min = 0, max = 4095))]
            pub id: i32,
            /// ProviderNetwork.
            pub provider: String,
        }
        /// Old name of id.
        #[schemars(schema_with = "integer")]
        pub vlan_id: i32,
        /// Old name of provider.
        pub provider_interface_name: String,
    }

    /// Status of a Vlan.
    pub struct VlanStatus {
        always {
            /// Another Vlan has the same provider and id.
            pub conflict: bool,
        }
        /// Subnets that use it.
        pub subnets: Vec<String>,
        /// Latest observations of the object's state.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// A VLAN of a provider network.
    Vlan { VlanSpec, VlanStatus }
    kind: "Vlan", singular: "vlan", plural: "vlans", short: ["vlan"],
    scope: Cluster, conditions: true, status_subresource: true, guide: "underlay",
    columns: [
        column("ID", ".spec.id"),
        column("Provider", ".spec.provider"),
        column("conflict", ".status.conflict").typed("boolean"),
    ],
}

fn interface(schema: &mut Schema) {
    shaped(schema, 15, r"[^/\s]+", "must be an interface name without spaces or slashes");
}

fn vlan_interface(schema: &mut Schema) {
    shaped(schema, 48, r"[a-zA-Z0-9_-]+\.[0-9]{1,4}", "must be INTERFACE.VLAN, such as eth1.100");
}
