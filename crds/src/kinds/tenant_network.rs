//! TenantNetwork and TenantNetworkClass, which Kube-OVN does not have.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::Condition;
use crate::spec::{Bandwidth, Routed, ServiceLink};

object! {
    /// Spec of a TenantNetwork.
    #[non_exhaustive]
    pub struct TenantNetworkSpec {
        /// One CIDR per family, comma separated.
        pub cidr: String,
        /// `NAMESPACE/NAME` of another namespace's network, instead of `cidr`.
        pub join: String,
        /// `Primary`, which is the default, or `Secondary`.
        pub role: String,
        /// Whether a primary network has a DNS server; unset is true.
        pub dns: Option<bool>,
        /// Connect it to the external network, for LoadBalancer Services.
        pub external: bool,
        /// Connect to the external network, and let pods open connections there.
        pub nat_outgoing: bool,
        /// Namespaces that may join it.
        pub shared_with: Vec<String>,
        /// `NAMESPACE/NAME` of networks to route to.
        pub peers: Vec<String>,
        /// The namespace's Services that the clients of its class may reach.
        pub exported_services: Vec<String>,
    }
}

impl TenantNetworkSpec {
    /// Whether it is the network of pods' default interface.
    pub fn is_primary(&self) -> bool {
        self.role != "Secondary"
    }
}

object! {
    /// Status of a TenantNetwork.
    #[non_exhaustive]
    pub struct TenantNetworkStatus {
        /// The generated Vpc.
        pub vpc: String,
        /// The generated Subnet.
        pub subnet: String,
        /// Its CIDRs.
        pub cidr: String,
        /// The router's addresses on the external network.
        #[serde(rename = "externalIPs")]
        pub external_ips: String,
        /// The namespaces that use it.
        pub namespaces: Vec<String>,
        /// The networks that it routes to.
        pub peers: Vec<String>,
        /// The namespace that each entry of `sharedWith`, `peers` and `join` is bound to.
        pub consents: Vec<TenantConsent>,
        /// Ready, Peered, ServicesLinked.
        pub conditions: Vec<Condition>,
    }
}

object! {
    /// The namespace that a TenantNetwork has agreed to connect to.
    #[non_exhaustive]
    pub struct TenantConsent {
        /// An entry of `sharedWith` or `peers`, or `join`.
        pub name: String,
        /// The UID of its namespace.
        #[serde(rename = "namespaceUID")]
        pub namespace_uid: String,
    }
}

resource! {
    /// An isolated network that a namespace's user creates.
    #[non_exhaustive]
    TenantNetwork { TenantNetworkSpec, TenantNetworkStatus }
    kind: "TenantNetwork", singular: "tenant-network", plural: "tenant-networks", short: ["tnet"],
    scope: Namespaced, conditions: true, status_subresource: true
}

object! {
    /// Spec of a TenantNetworkClass.
    #[non_exhaustive]
    pub struct TenantNetworkClassSpec {
        /// The restricted namespaces that it applies to.
        pub namespace_selector: LabelSelector,
        /// Gives each namespace an isolated network with unique addresses, without a TenantNetwork.
        pub routed: Option<Routed>,
        /// The ranges that networks must lie in.
        #[serde(rename = "allowedCIDRs")]
        pub allowed_cidrs: Vec<String>,
        /// The default VPC rejects connections to all of those ranges, and not only to the networks in them.
        #[serde(rename = "exclusiveCIDRs")]
        pub exclusive_cidrs: bool,
        /// The Subnet of the external network.
        pub external_subnet: String,
        /// Pods of a namespace without a primary network use the default subnet instead of waiting.
        pub allow_default_network: bool,
        /// The daemon's socket, for NetworkAttachmentDefinitions.
        pub server_socket: String,
        /// The outside domains to which ExternalName Services may lead.
        pub external_name_domains: Vec<String>,
        /// Limits for each namespace.
        pub quota: TenantQuota,
        /// Connects each primary network to Services and clients of the default VPC.
        pub service_link: Option<ServiceLink>,
        /// Limits each network's external traffic.
        pub external_bandwidth: Bandwidth,
    }
}

object! {
    /// The limits of one namespace.
    #[non_exhaustive]
    pub struct TenantQuota {
        /// Networks.
        pub networks: Option<u32>,
        /// Interfaces in its networks.
        pub addresses: Option<u32>,
        /// Addresses on the external network.
        pub eips: Option<u32>,
    }
}

impl TenantQuota {
    /// The limit of networks, with its default.
    pub fn networks(&self) -> u32 {
        self.networks.unwrap_or(2)
    }

    /// The limit of addresses, with its default.
    pub fn addresses(&self) -> u32 {
        self.addresses.unwrap_or(250)
    }

    /// The limit of external addresses, with its default.
    pub fn eips(&self) -> u32 {
        self.eips.unwrap_or(2)
    }
}

object! {
    /// Status of a TenantNetworkClass.
    #[non_exhaustive]
    pub struct TenantNetworkClassStatus {
        /// Ready.
        pub conditions: Vec<Condition>,
    }
}

resource! {
    /// Which namespaces may create TenantNetworks, and within which limits.
    #[non_exhaustive]
    TenantNetworkClass { TenantNetworkClassSpec, TenantNetworkClassStatus }
    kind: "TenantNetworkClass", singular: "tenant-network-class", plural: "tenant-network-classes",
    short: ["tnetclass"], scope: Cluster, conditions: true, status_subresource: true
}
