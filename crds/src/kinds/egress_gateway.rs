//! VpcEgressGateway.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, Toleration};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use serde_json::Value;

use crate::schema::*;
use crate::{Condition, GatewayBfd, Workload};

object! {
    /// Spec of a VpcEgressGateway.
    #[schemars(transform = rule(
        "has(self.externalSubnet) || has(self.externalNetworkMode)",
        "A gateway needs externalSubnet, or externalNetworkMode PrimaryCNI.",
    ))]
    #[schemars(transform = rule(
        "!has(self.internalIPs) || size(self.internalIPs) == 0 || size(self.internalIPs) >= self.replicas",
        "internalIPs needs at least as many entries as there are replicas.",
    ))]
    #[schemars(transform = rule(
        "!has(self.externalIPs) || size(self.externalIPs) == 0 || size(self.externalIPs) >= self.replicas",
        "externalIPs needs at least as many entries as there are replicas.",
    ))]
    #[schemars(transform = rule(
        "size(self.policies) != 0 || size(self.selectors) != 0",
        "A gateway needs at least one policy or selector.",
    ))]
    pub struct VpcEgressGatewaySpec {
        always {
            /// Subnet on the external network.
            pub external_subnet: String,
        }
        /// VPC that it serves; the default VPC by default.
        pub vpc: String,
        /// Pods.
        #[schemars(range(min = 0, max = 10), extend("default" = 1))]
        pub replicas: Option<i32>,
        /// Prefix of the workload's name.
        #[schemars(transform = prefix, transform = immutable)]
        pub prefix: String,
        /// Ignored: the pods run Weir's image.
        pub image: String,
        /// Subnet of the pods; the VPC's default subnet by default.
        pub internal_subnet: String,
        /// Addresses in internalSubnet, at least one per replica.
        #[serde(rename = "internalIPs")]
        #[schemars(transform = set, transform = each(address))]
        pub internal_ips: Vec<String>,
        /// Addresses in externalSubnet, at least one per replica.
        #[serde(rename = "externalIPs")]
        #[schemars(transform = set, transform = each(address))]
        pub external_ips: Vec<String>,
        /// IPPool, instead of internalIPs.
        #[serde(rename = "internalIPPool")]
        pub internal_ip_pool: String,
        /// IPPool, instead of externalIPs.
        #[serde(rename = "externalIPPool")]
        pub external_ip_pool: String,
        /// Pods whose traffic takes the gateway.
        pub selectors: Vec<EgressSelector>,
        /// Sources whose traffic takes the gateway.
        pub policies: Vec<EgressPolicy>,
        /// Cluster or Local. Local prefers a replica on the client's node, in the default VPC.
        #[schemars(transform = only_keywords("Cluster, Local"), extend("default" = "Cluster"))]
        pub traffic_policy: String,
        /// Whether different nodes for the replicas are Required or Preferred.
        #[schemars(transform = only_keywords("Required, Preferred"), extend("default" = "Required"))]
        pub pod_anti_affinity: String,
        /// BFD between the replicas, so that one takes over without the controller.
        pub bfd: GatewayBfd,
        /// BgpConf whose neighbors it exchanges routes with.
        pub bgp_conf: String,
        /// EvpnConf of the VPN that carries its traffic; needs bgpConf.
        pub evpn_conf: String,
        /// Nodes that may run the pods, by matchLabels, matchExpressions or matchFields.
        pub node_selector: Vec<EgressNodeSelector>,
        /// As in a pod's spec.
        #[schemars(schema_with = "tolerations")]
        pub tolerations: Vec<Toleration>,
        /// As in a container.
        #[schemars(schema_with = "foreign_object")]
        pub resources: Value,
        /// Limits of each replica.
        pub bandwidth: EgressBandwidth,
        /// Metrics and a log of connections, from a second container.
        pub observability: EgressObservability,
        added {
            /// With PrimaryCNI, IPv4 traffic leaves through the pod network of another plugin instead of externalSubnet.
            pub external_network_mode: Option<String>,
        }
    }

    /// Pods by label.
    pub struct EgressSelector {
        /// Namespaces; all by default.
        #[schemars(schema_with = "selector", transform = not_empty("namespaceSelector"))]
        pub namespace_selector: Option<LabelSelector>,
        /// Pods in them.
        #[schemars(schema_with = "selector", transform = not_empty("podSelector"))]
        pub pod_selector: Option<LabelSelector>,
    }

    /// Sources by address.
    #[schemars(transform = rule(
        "size(self.ipBlocks) != 0 || size(self.subnets) != 0",
        "A policy needs ipBlocks or subnets.",
    ))]
    pub struct EgressPolicy {
        /// Translate the source address.
        #[schemars(extend("default" = false))]
        pub snat: bool,
        /// Source addresses and CIDRs.
        #[schemars(transform = set)]
        pub ip_blocks: Vec<String>,
        /// Source subnets.
        #[schemars(transform = set)]
        pub subnets: Vec<String>,
    }

    /// Nodes by label and field.
    pub struct EgressNodeSelector {
        /// Labels.
        pub match_labels: BTreeMap<String, String>,
        /// Label expressions.
        #[schemars(schema_with = "requirements")]
        pub match_expressions: Vec<NodeSelectorRequirement>,
        /// Field expressions.
        #[schemars(schema_with = "requirements")]
        pub match_fields: Vec<NodeSelectorRequirement>,
    }

    /// Mbit/s as a number, or a quantity in bit/s with M, Mi, G or Gi.
    pub struct EgressBandwidth {
        /// Mbit/s, or a quantity in bit/s with M, Mi, G or Gi.
        #[schemars(schema_with = "int_or_text", transform = rate)]
        pub ingress: Value,
        /// Mbit/s, or a quantity in bit/s with M, Mi, G or Gi.
        #[schemars(schema_with = "int_or_text", transform = rate)]
        pub egress: Value,
    }

    /// Metrics and logs of a gateway.
    pub struct EgressObservability {
        /// The counters of the pods' interfaces.
        pub interface_metrics: Enabled,
        /// Translated connections.
        pub conntrack: EgressConntrack,
        /// As in a container.
        #[schemars(schema_with = "foreign_object")]
        pub resources: Value,
        /// Ignored: the chart's PodMonitor covers all egress gateways.
        pub service_monitor: Option<ServiceMonitorMeta>,
    }

    /// A switch.
    pub struct Enabled {
        /// Serve them.
        pub enabled: bool,
    }

    /// What to report about tracked connections.
    pub struct EgressConntrack {
        /// Their counters.
        pub metrics: Enabled,
        /// A line of JSON for each start and end.
        pub log: EgressConntrackLog,
    }

    /// Log lines about tracked connections.
    pub struct EgressConntrackLog {
        /// Write the log.
        pub enabled: bool,
        /// A list of start and end; both by default.
        #[schemars(schema_with = "anything")]
        pub events: Value,
        /// The lists include and exclude, of at most 64 rules each.
        #[schemars(schema_with = "anything")]
        pub filters: Value,
        /// Each pod drops the records above this rate.
        pub rate_limit: EgressLogRate,
    }

    /// Limit of log lines.
    pub struct EgressLogRate {
        /// 100 by default.
        #[schemars(range(min = 1, max = 100_000))]
        pub records_per_second: i32,
        /// 1,000 by default.
        #[schemars(range(min = 1, max = 1_000_000))]
        pub burst: i32,
    }

    /// Metadata of a generated ServiceMonitor.
    pub struct ServiceMonitorMeta {
        /// Ignored.
        pub labels: BTreeMap<String, String>,
        /// Ignored.
        pub annotations: BTreeMap<String, String>,
    }

    /// Status of a VpcEgressGateway.
    #[schemars(extend("required" = ["conditions", "phase"]))]
    pub struct VpcEgressGatewayStatus {
        always {
            /// Pods.
            pub replicas: i32,
            /// Selector of the pods, for the scale subresource.
            pub label_selector: String,
            /// Ready.
            #[schemars(extend("default" = false))]
            pub ready: bool,
            /// Pending, Processing or Completed.
            #[schemars(extend("enum" = ["Pending", "Processing", "Completed"], "default" = "Pending"))]
            pub phase: String,
            /// Latest observations of the object's state.
            pub conditions: Vec<Condition>,
        }
        /// Inner addresses.
        #[serde(rename = "internalIPs")]
        pub internal_ips: Vec<String>,
        /// Outer addresses.
        #[serde(rename = "externalIPs")]
        pub external_ips: Vec<String>,
        /// The workload.
        pub workload: Workload,
    }
}

impl VpcEgressGatewaySpec {
    /// Whether traffic leaves through the pods' primary interface.
    pub fn uses_primary_network(&self) -> bool {
        self.external_network_mode.as_ref().is_some_and(|mode| mode.trim().eq_ignore_ascii_case("PrimaryCNI"))
    }
}

resource! {
    /// Pods through which selected traffic leaves.
    VpcEgressGateway { VpcEgressGatewaySpec, VpcEgressGatewayStatus }
    kind: "VpcEgressGateway", singular: "vpc-egress-gateway", plural: "vpc-egress-gateways", short: ["vpc-egress-gw", "veg"],
    scope: Namespaced, conditions: true, status_subresource: true, guide: "egress-gateway",
    scale: true,
    columns: [
        column("VPC", ".spec.vpc"),
        column("REPLICAS", ".spec.replicas").typed("integer"),
        column("BFD ENABLED", ".spec.bfd.enabled").typed("boolean"),
        column("EXTERNAL SUBNET", ".spec.externalSubnet"),
        column("PHASE", ".status.phase"),
        column("READY", ".status.ready").typed("boolean"),
        column("INTERNAL IPS", ".status.internalIPs").wide(),
        column("EXTERNAL IPS", ".status.externalIPs").wide(),
        column("WORKING NODES", ".status.workload.nodes").wide(),
        age("AGE"),
    ],
}

fn prefix(schema: &mut Schema) {
    let expression = r"([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*[-\.]?)?";
    shaped(schema, 253, expression, "must consist of lower-case letters, digits, dashes and dots");
}

/// Megabits as a number or as digits, or a quantity with its unit.
fn rate(schema: &mut Schema) {
    let text = matches(r"([0-9]+|([0-9]+(\.[0-9]+)?|\.[0-9]+)(M|Mi|G|Gi))");
    rule(format!("type(self) == int || {text}"), "must be a rate such as 100, 100M or 1.5Gi")(schema);
}

/// Rules inside unbounded lists have a cost limit that leaves no room for `has`. The size of an absent list is an
/// error, which `||` forgives if the other side holds.
fn not_empty(selector: &str) -> impl Fn(&mut Schema) {
    let message = format!("A {selector} needs matchLabels or matchExpressions.");
    rule("size(self.matchLabels) != 0 || size(self.matchExpressions) != 0", message)
}
