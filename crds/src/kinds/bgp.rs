//! BgpConf and EvpnConf.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;

use crate::NoStatus;
use crate::schema::*;

object! {
    /// Spec of a BgpConf.
    #[schemars(transform = closed)]
    pub struct BgpConfSpec {
        always {
            /// The own AS number.
            #[serde(rename = "localASN")]
            #[schemars(schema_with = "integer")]
            pub local_asn: u32,
            /// The neighbors' AS number.
            #[serde(rename = "peerASN")]
            #[schemars(schema_with = "integer")]
            pub peer_asn: u32,
            /// Their addresses, at most 32.
            #[schemars(transform = each(address))]
            pub neighbours: Vec<String>,
        }
        /// An IPv4 address of the gateway pod by default.
        #[schemars(transform = address)]
        pub router_id: String,
        /// TCP MD5 password, of up to 80 characters without spaces.
        #[schemars(transform = verbatim)]
        pub password: String,
        /// Such as 30s; 90s by default.
        #[schemars(schema_with = "duration")]
        pub hold_time: String,
        /// A third of holdTime by default.
        #[schemars(schema_with = "duration")]
        pub keepalive_time: String,
        /// Pause between attempts to connect; 5s by default.
        #[schemars(schema_with = "duration")]
        pub connect_time: String,
        /// Neighbors may be several hops away.
        pub ebgp_multi_hop: bool,
        /// Neighbors keep the routes while the container restarts.
        pub graceful_restart: bool,
        added {
            /// The gateways and nodes that may use these neighbors.
            pub access: BgpAccess,
            /// Limits the routes that gateways learn and announce.
            pub route_filters: RouteFilters,
            /// The Secret with the TCP MD5 password. It takes precedence over password.
            pub password_secret_ref: Option<SecretKey>,
        }
    }

    /// The users of a BgpConf.
    #[schemars(extend("x-weir-unreadable" = { "vpcs": [] }))]
    pub struct BgpAccess {
        /// The VPCs whose gateways may use the BgpConf. The default is all, or none if nodeSelector is set.
        pub vpcs: Option<Vec<String>>,
        /// The nodes whose speakers use the BgpConf; none by default.
        #[schemars(schema_with = "selector")]
        pub node_selector: Option<LabelSelector>,
    }

    /// The route filters of a gateway.
    #[schemars(extend("x-weir-unreadable" = { "import": [], "export": [] }))]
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
    // No Secret has an empty name, so no session starts without its password.
    #[schemars(extend("x-weir-unreadable" = { "name": "" }))]
    pub struct SecretKey {
        /// The name of a Secret in the namespace of the pods that run BGP.
        pub name: String,
        /// The key in the Secret; password by default.
        pub key: Option<String>,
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

resource! {
    /// BGP neighbors of egress gateways, or of some nodes.
    BgpConf { BgpConfSpec, NoStatus }
    kind: "BgpConf", singular: "bgp-conf", plural: "bgp-confs", short: [],
    scope: Cluster, conditions: false, status_subresource: false, guide: "vpc-bgp",
}

object! {
    /// Spec of an EvpnConf.
    #[schemars(transform = closed)]
    pub struct EvpnConfSpec {
        always {
            /// The layer 3 VXLAN network identifier.
            #[schemars(schema_with = "integer")]
            pub vni: u32,
            /// Imported and exported, each as ASN:NUMBER or IPV4:NUMBER.
            pub route_targets: Vec<String>,
        }
        added {
            /// The gateways that may join the VPN.
            pub access: EvpnAccess,
            /// IPv4 addresses or CIDRs from which gateways accept VXLAN, besides the next hops of their learned routes.
            #[schemars(length(max = 256))]
            pub trusted_endpoints: Vec<String>,
        }
    }

    /// The users of an EvpnConf.
    #[schemars(extend("x-weir-unreadable" = { "vpcs": [] }))]
    pub struct EvpnAccess {
        /// The VPCs whose gateways may use the EvpnConf; all by default.
        pub vpcs: Option<Vec<String>>,
    }
}

resource! {
    /// A layer 3 VPN for egress gateways.
    EvpnConf { EvpnConfSpec, NoStatus }
    kind: "EvpnConf", singular: "evpn-conf", plural: "evpn-confs", short: [],
    scope: Cluster, conditions: false, status_subresource: false, guide: "evpn",
}
