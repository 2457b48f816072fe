//! The spec fields that Weir adds to Kube-OVN's kinds.
//!
//! The structs in [`crate::kinds`] hold Kube-OVN's fields. [`Extended`] joins one of them with a struct of this module.
//! The schemas are derived from these structs, so `kubectl explain` prints the comments on their fields.

use std::ops::{Deref, DerefMut};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::schema::derived;

/// A whole spec. It dereferences to Kube-OVN's fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(bound(deserialize = "B: Deserialize<'de>, A: DeserializeOwned + Default"))]
#[non_exhaustive]
pub struct Extended<B, A> {
    /// Kube-OVN's fields.
    #[serde(flatten)]
    pub base: B,
    /// Weir's fields.
    #[serde(flatten, deserialize_with = "crate::unreadable::added_fields")]
    pub added: A,
}

impl<B, A> Extended<B, A> {
    /// Joins both parts.
    pub fn new(base: B, added: A) -> Self {
        Self { base, added }
    }
}

impl<B, A> Deref for Extended<B, A> {
    type Target = B;

    fn deref(&self) -> &B {
        &self.base
    }
}

impl<B, A> DerefMut for Extended<B, A> {
    fn deref_mut(&mut self) -> &mut B {
        &mut self.base
    }
}

/// Declares structs that can gain fields, and whose schemas are derived.
macro_rules! fields {
    ($($(#[$meta:meta])* pub struct $name:ident $body:tt)*) => {
        $(object! {
            #[derive(JsonSchema)]
            #[non_exhaustive]
            $(#[$meta])*
            pub struct $name $body
        })*
    };
}

fields! {
    /// The added fields of Subnet and IPPool.
    pub struct PoolFields {
        /// Where and whether new addresses are allocated.
        pub allocation: Allocation,
        /// Provides addresses for LoadBalancer Services.
        pub load_balancer: LoadBalancerPool,
    }

    /// Limits on new allocations.
    pub struct Allocation {
        /// The nodes that may use or announce the addresses; all by default.
        #[schemars(schema_with = "derived::selector")]
        pub node_selector: Option<LabelSelector>,
        /// Allocate no new addresses. Those in use stay.
        pub closed: Option<bool>,
    }

    /// The settings of a pool for LoadBalancer Services.
    pub struct LoadBalancerPool {
        /// How the addresses are served: layer2, bgp or router. A pool needs at least one mode.
        #[schemars(length(max = 8), extend("x-weir-keywords" = ["layer2|l2", "bgp", "router"]))]
        pub modes: Option<Vec<String>>,
        /// If false, only Services that name the pool or Weir's class use it; true by default.
        pub auto_assign: Option<bool>,
        /// The interface for layer2 on nodes that have no address in the subnet.
        pub interface: Option<String>,
        /// Lets Services of different namespaces share an address, unless one is restricted; false by default.
        pub share_across_namespaces: Option<bool>,
        /// The only namespaces whose Services may use the pool. An empty list admits none.
        pub namespaces: Option<Vec<String>>,
    }

    /// The added fields of BgpConf.
    pub struct BgpConfFields {
        /// The gateways and nodes that may use these neighbors.
        pub access: BgpAccess,
        /// Limits the routes that gateways learn and announce.
        pub route_filters: RouteFilters,
        /// The Secret with the TCP MD5 password. It takes precedence over password.
        pub password_secret_ref: Option<SecretKey>,
    }

    /// The users of a BgpConf.
    pub struct BgpAccess {
        /// The VPCs whose gateways may use the BgpConf. The default is all, or none if nodeSelector is set.
        pub vpcs: Option<Vec<String>>,
        /// The nodes whose speakers use the BgpConf; none by default.
        #[schemars(schema_with = "derived::selector")]
        pub node_selector: Option<LabelSelector>,
    }

    /// The route filters of a gateway.
    pub struct RouteFilters {
        /// Only routes within these CIDRs are learned. An empty list lets none pass.
        #[schemars(length(max = 256))]
        pub import: Option<Vec<String>>,
        /// Only prefixes within these CIDRs are announced. An empty list lets none pass.
        #[schemars(length(max = 256))]
        pub export: Option<Vec<String>>,
    }

    /// One value of a Secret.
    #[derive(Eq)]
    #[schemars(extend("required" = ["name"]))]
    pub struct SecretKey {
        /// The name of a Secret in the namespace of the pods that run BGP.
        pub name: String,
        /// The key in the Secret; password by default.
        pub key: Option<String>,
    }

    /// The added fields of VpcNatGateway.
    pub struct NatGatewayFields {
        /// Limits the routes that bgpSpeaker learns and announces. By default it learns none.
        pub route_filters: RouteFilters,
        /// The Secret with the TCP MD5 password. It takes precedence over bgpSpeaker.password.
        pub bgp_password_secret_ref: Option<SecretKey>,
    }

    /// The added fields of VpcEgressGateway.
    pub struct EgressGatewayFields {
        /// With PrimaryCNI, IPv4 traffic leaves through the pod network of another plugin instead of externalSubnet.
        pub external_network_mode: Option<String>,
    }

    /// The added fields of EvpnConf.
    pub struct EvpnConfFields {
        /// The gateways that may join the VPN.
        pub access: EvpnAccess,
        /// IPv4 addresses or CIDRs from which gateways accept VXLAN, besides the next hops of their learned routes.
        #[schemars(length(max = 256))]
        pub trusted_endpoints: Vec<String>,
    }

    /// The users of an EvpnConf.
    pub struct EvpnAccess {
        /// The VPCs whose gateways may use the EvpnConf; all by default.
        pub vpcs: Option<Vec<String>>,
    }

    /// The added fields of SecurityGroup.
    pub struct SecurityGroupFields {
        /// The tenants that may use the group.
        pub access: SecurityGroupAccess,
    }

    /// The users of a SecurityGroup.
    pub struct SecurityGroupAccess {
        /// The restricted namespaces whose pods may join the group; none by default.
        pub namespaces: Option<Vec<String>>,
    }

    /// The added fields of Vpc.
    pub struct VpcFields {
        /// Cluster-wide access settings. They have an effect only on the default VPC.
        pub access: VpcAccess,
        /// Connects a custom VPC to Services and clients of the default VPC.
        pub service_link: Option<ServiceLink>,
        /// The VPC's Services that the clients in serviceLink.exportTo may reach, each as NAMESPACE/NAME or NAMESPACE/*.
        #[schemars(length(max = 8192))]
        pub exported_services: Vec<String>,
        /// Limits the traffic of the VPC's router on each external network.
        pub external_bandwidth: Bandwidth,
    }

    /// The link between a custom VPC and the default VPC.
    pub struct ServiceLink {
        /// The Services of the default VPC that pods may reach, each as NAMESPACE/NAME, such as default/kubernetes.
        #[schemars(length(max = 64))]
        pub shared_services: Vec<String>,
        /// The clients in the default VPC that may reach exported Services; none by default.
        pub export_to: ExportClients,
        /// The DNS server. A Vpc has one if this is set, even to {}. A TenantNetwork has one unless its dns is false.
        pub dns: Option<LinkDns>,
        /// Lets pods open connections to public addresses, with the address of the link's node.
        pub nat_outgoing: bool,
        /// The private ranges, networks of nodes and connected clusters that natOutgoing reaches too.
        #[serde(rename = "privateCIDRs")]
        #[schemars(length(max = 64))]
        pub private_cidrs: Vec<String>,
        /// Destinations that natOutgoing does not reach, even if they are public or in privateCIDRs.
        #[serde(rename = "blockedCIDRs")]
        #[schemars(length(max = 64))]
        pub blocked_cidrs: Vec<String>,
        /// The nodes that may carry the link's traffic. The default prefers those without OVN's databases.
        #[schemars(schema_with = "derived::selector")]
        pub node_selector: Option<LabelSelector>,
    }

    /// The clients of exported Services.
    pub struct ExportClients {
        /// Namespaces, such as those of the Ingress controller and of Prometheus.
        #[schemars(length(max = 16))]
        pub namespaces: Vec<String>,
        /// All processes on the nodes' own network. That includes the API server when it calls a webhook.
        pub host_network: bool,
        /// Other hosts that have a route to the default VPC, such as a control plane outside the nodes.
        #[schemars(length(max = 16))]
        pub cidrs: Vec<String>,
    }

    /// The DNS server of a link.
    pub struct LinkDns {
        /// The nameservers in the pods' resolv.conf; those of the cluster's DNS and its node-local cache by default.
        #[schemars(length(max = 4))]
        pub addresses: Vec<String>,
        /// Not needed: the server detects the cluster's domain.
        pub cluster_domain: Option<String>,
        /// Not needed: the server runs from Weir's image.
        pub image: Option<String>,
        /// Whether it resolves names outside the cluster; by default, if the network has a way out.
        pub outside_names: Option<bool>,
        /// The number of its pods; 2 by default.
        #[schemars(range(min = 1, max = 16))]
        pub replicas: Option<i32>,
    }

    /// The networks of a routed class.
    #[schemars(extend("required" = ["cidrs"]))]
    pub struct Routed {
        /// The ranges from which namespaces get their blocks. Nothing that the cluster reaches may use them.
        #[schemars(length(min = 1, max = 64))]
        pub cidrs: Vec<String>,
        /// The addresses in a block, a power of two; 256 by default. A namespace gets more blocks up to quota.addresses.
        #[schemars(range(min = 8, max = 4096))]
        pub block_size: Option<i32>,
        /// The Services of the default network that pods may reach, each as NAMESPACE/NAME, such as default/kubernetes.
        #[schemars(length(max = 64))]
        pub shared_services: Vec<String>,
        /// Who may reach the tenants' pods and Services; nobody by default.
        pub clients: ExportClients,
        /// The CIDRs from which the tenants' NodePorts and LoadBalancer addresses answer. It needs clients.hostNetwork.
        #[schemars(length(max = 64))]
        pub external_clients: Vec<String>,
        /// Lets pods open connections to public addresses, with the address of their node.
        pub nat_outgoing: bool,
        /// The private ranges, networks of nodes and connected clusters that natOutgoing reaches too.
        #[serde(rename = "privateCIDRs")]
        #[schemars(length(max = 64))]
        pub private_cidrs: Vec<String>,
        /// Destinations that natOutgoing does not reach, even if they are public or in privateCIDRs.
        #[serde(rename = "blockedCIDRs")]
        #[schemars(length(max = 64))]
        pub blocked_cidrs: Vec<String>,
        /// The DNS server that all routed classes share.
        pub dns: RoutedDns,
    }

    /// The DNS server of routed classes.
    pub struct RoutedDns {
        /// Whether it resolves names outside the cluster for this class; as natOutgoing by default.
        pub outside_names: Option<bool>,
        /// The number of its pods; 2 by default. The largest number of any class applies.
        #[schemars(range(min = 1, max = 64))]
        pub replicas: Option<i32>,
    }

    /// The added fields of OvnEip.
    pub struct OvnEipFields {
        /// Limits the traffic of its addresses on the external network.
        pub bandwidth: Bandwidth,
    }

    /// Limits on the traffic with an external network.
    pub struct Bandwidth {
        /// Mbit/s from the external network; unlimited by default.
        #[schemars(range(min = 1, max = 1_000_000))]
        pub ingress: Option<i32>,
        /// Mbit/s to the external network; unlimited by default.
        #[schemars(range(min = 1, max = 1_000_000))]
        pub egress: Option<i32>,
    }

    /// Cluster-wide access settings.
    pub struct VpcAccess {
        /// Has no effect: a Vpc's namespaces is always enforced.
        #[schemars(extend("x-weir-keywords" = ["enforce", "warn"]))]
        pub vpc_namespaces: Option<String>,
    }
}

impl EgressGatewayFields {
    /// Whether traffic leaves through the pods' primary interface.
    pub fn uses_primary_network(&self) -> bool {
        self.external_network_mode.as_ref().is_some_and(|mode| mode.trim().eq_ignore_ascii_case("PrimaryCNI"))
    }
}

impl SecretKey {
    /// The key, with its default.
    pub fn key(&self) -> &str {
        self.key.as_deref().unwrap_or("password")
    }

    /// Whether Kubernetes admits the name and the key. Both are then safe as file names.
    pub(crate) fn is_valid(&self) -> bool {
        let is_label = |label: &str| {
            !label.is_empty()
                && label.trim_matches('-') == label
                && label.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
        };
        let key = self.key();
        self.name.len() <= 253
            && self.name.split('.').all(is_label)
            && (1..=253).contains(&key.len())
            && key != "."
            && !key.starts_with("..")
            && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    }
}
