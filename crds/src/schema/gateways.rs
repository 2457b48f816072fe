//! Definitions of gateways in pods: VpcNatGateway, VpcEgressGateway, BgpConf,
//! EvpnConf.

use super::*;
use crate::object::Kind;

/// What a name prefix may look like.
const PREFIX: &str = r"([a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*[-\.]?)?";
/// Megabits as digits, or a quantity with its unit.
const RATE: &str = r"([0-9]+|([0-9]+(\.[0-9]+)?|\.[0-9]+)(M|Mi|G|Gi))";
/// An hour in milliseconds, the longest BFD interval.
const HOUR_MS: i64 = 3_600_000;

fn bfd(most: i64) -> Schema {
    object([
        ("enabled", flag().default(false).about("Run BFD in the pods.")),
        ("minRX", int32().default(1000).range(1, HOUR_MS).about("Milliseconds between received packets.")),
        ("minTX", int32().default(1000).range(1, HOUR_MS).about("Milliseconds between sent packets.")),
        ("multiplier", int32().default(3).range(1, most).about("Missed packets that mean down.")),
    ])
    .closed()
}

pub(super) fn vpc_nat_gateway() -> Definition {
    let speaker = object([
        ("enabled", flag().about("Run BGP in the pods.")),
        ("asn", int().about("The gateway's AS number.")),
        ("remoteAsn", int().about("The neighbors' AS number.")),
        ("neighbors", list(address()).about("Their addresses.")),
        ("holdTime", duration().about("Such as 30s; 90s by default.")),
        ("routerId", address().about("An IPv4 address of the pod by default.")),
        ("password", text().verbatim().about("TCP MD5 password.")),
        ("enableGracefulRestart", flag().about("Neighbors keep the routes while the container restarts.")),
        ("extraArgs", texts().about("Only --ebgp-multihop=TTL has an effect.")),
    ]);
    let route = object([
        ("cidr", text().about("Destination.")),
        ("nextHopIP", address().about("Address, or the word gateway.")),
    ]);
    let spec = object([
        ("namespace", text().about("Namespace of the workload.")),
        ("vpc", text().about("VPC that it serves.")),
        ("subnet", text().about("Subnet of lanIp.")),
        (
            "externalSubnets",
            texts().about("Subnets on external networks, at most 8. The first has the default route."),
        ),
        ("lanIp", address().about("Inner address; needed with one replica.")),
        ("replicas", int32().default(1).at_least(1).about("Pods. One has the EIPs and the others stand by.")),
        ("selector", texts().about("key:value pairs that select nodes.")),
        ("tolerations", tolerations().about("As in a pod's spec.")),
        ("affinity", foreign_object().about("As in a pod's spec.")),
        ("qosPolicy", text().about("QoSPolicy that limits its bandwidth.")),
        ("bgpSpeaker", speaker.about("Announces its annotated EIPs.")),
        ("bfd", bfd(255).about("BFD between the replicas, so that one takes over without the controller.")),
        ("internalSubnets", texts().about("Subnets whose outbound traffic takes the gateway.")),
        ("internalCIDRs", texts().about("Sources whose outbound traffic takes the gateway.")),
        ("routes", list(route).about("Routes within its pods.")),
        ("noDefaultEIP", flag().about("Its pods take no external address of their own.")),
        ("annotations", text_map().about("Annotations of the pods.")),
    ]);
    let status = object([
        ("replicas", int32()),
        ("ready", flag()),
        ("lanIp", text()),
        ("externalSubnets", texts()),
        ("selector", texts()),
        ("qosPolicy", text()),
        ("tolerations", tolerations()),
        ("affinity", foreign_object()),
        ("internalSubnets", texts()),
        ("internalCIDRs", texts()),
        ("workload", workload()),
        ("conditions", conditions()),
    ]);
    let spec = spec.with_fields_of::<added::NatGatewayFields>();
    Definition::new(crate::VpcNatGateway::INFO, spec).status(status).columns([
        column("Namespace", ".spec.namespace"),
        column("Vpc", ".spec.vpc"),
        column("Subnet", ".spec.subnet"),
        column("IPs", ".status.lanIp"),
        column("Replicas", ".spec.replicas").typed("integer"),
        column("Ready", ".status.ready").typed("boolean"),
        column("BFD", ".spec.bfd.enabled").typed("boolean"),
        age("Age"),
    ])
}

pub(super) fn vpc_egress_gateway() -> Definition {
    // Rules inside unbounded lists have a cost limit that leaves no room for `has`:
    // the size of an absent list is an error, which `||` forgives if the other side holds.
    let some_selector = |what: &str| {
        label_selector().rule(
            "size(self.matchLabels) != 0 || size(self.matchExpressions) != 0",
            &format!("A {what} needs matchLabels or matchExpressions."),
        )
    };
    let selector = object([
        ("namespaceSelector", some_selector("namespaceSelector").about("Namespaces; all by default.")),
        ("podSelector", some_selector("podSelector").about("Pods in them.")),
    ]);
    let policy = object([
        ("snat", flag().default(false).about("Translate the source address.")),
        ("ipBlocks", texts().set().about("Source addresses and CIDRs.")),
        ("subnets", texts().set().about("Source subnets.")),
    ])
    .rule("size(self.ipBlocks) != 0 || size(self.subnets) != 0", "A policy needs ipBlocks or subnets.");
    let nodes = object([
        ("matchLabels", text_map()),
        ("matchExpressions", list(requirement())),
        ("matchFields", list(requirement())),
    ]);
    let prefix =
        text().max_length(253).shaped(PREFIX, "must consist of lower-case letters, digits, dashes and dots");
    let rate = || {
        int_or_text()
            .shaped(RATE, "must be a rate such as 100, 100M or 1.5Gi")
            .about("Mbit/s, or a quantity in bit/s with M, Mi, G or Gi.")
    };
    let spec = object([
        ("vpc", text().about("VPC that it serves; the default VPC by default.")),
        ("replicas", int32().default(1).range(0, 10).about("Pods.")),
        ("prefix", prefix.about("Prefix of the workload's name.").immutable()),
        ("image", text().about("Ignored: the pods run Weir's image.")),
        ("internalSubnet", text().about("Subnet of the pods; the VPC's default subnet by default.")),
        ("externalSubnet", text().about("Subnet on the external network.")),
        (
            "internalIPs",
            list(address()).set().about("Addresses in internalSubnet, at least one per replica."),
        ),
        (
            "externalIPs",
            list(address()).set().about("Addresses in externalSubnet, at least one per replica."),
        ),
        ("internalIPPool", text().about("IPPool, instead of internalIPs.")),
        ("externalIPPool", text().about("IPPool, instead of externalIPs.")),
        (
            "selectors",
            list(selector.closed()).max_items(LONG_LIST).about("Pods whose traffic takes the gateway."),
        ),
        ("policies", list(policy).about("Sources whose traffic takes the gateway.")),
        (
            "trafficPolicy",
            text()
                .only_keywords(&["Cluster", "Local"])
                .default("Cluster")
                .about("Cluster or Local. Local prefers a replica on the client's node, in the default VPC."),
        ),
        (
            "podAntiAffinity",
            text()
                .only_keywords(&["Required", "Preferred"])
                .default("Required")
                .about("Whether different nodes for the replicas are Required or Preferred."),
        ),
        (
            "bfd",
            bfd(HOUR_MS).about("BFD between the replicas, so that one takes over without the controller."),
        ),
        ("bgpConf", text().about("BgpConf whose neighbors it exchanges routes with.")),
        ("evpnConf", text().about("EvpnConf of the VPN that carries its traffic; needs bgpConf.")),
        (
            "nodeSelector",
            list(nodes)
                .about("Nodes that may run the pods, by matchLabels, matchExpressions or matchFields."),
        ),
        ("tolerations", tolerations().about("As in a pod's spec.")),
        ("resources", foreign_object().about("As in a container.")),
        ("bandwidth", object([("ingress", rate()), ("egress", rate())]).about("Limits of each replica.")),
        (
            "observability",
            observability().about("Metrics and a log of connections, from a second container."),
        ),
    ])
    .with_fields_of::<added::EgressGatewayFields>()
    .rule(
        "has(self.externalSubnet) || has(self.externalNetworkMode)",
        "A gateway needs externalSubnet, or externalNetworkMode PrimaryCNI.",
    )
    .rule(
        "!has(self.internalIPs) || size(self.internalIPs) == 0 || size(self.internalIPs) >= self.replicas",
        "internalIPs needs at least as many entries as there are replicas.",
    )
    .rule(
        "!has(self.externalIPs) || size(self.externalIPs) == 0 || size(self.externalIPs) >= self.replicas",
        "externalIPs needs at least as many entries as there are replicas.",
    )
    .rule(
        "size(self.policies) != 0 || size(self.selectors) != 0",
        "A gateway needs at least one policy or selector.",
    );
    let status = object([
        ("replicas", int32()),
        ("labelSelector", text()),
        ("ready", flag().default(false)),
        ("phase", text().one_of(&["Pending", "Processing", "Completed"]).default("Pending")),
        ("internalIPs", texts()),
        ("externalIPs", texts()),
        ("conditions", conditions()),
        ("workload", workload()),
    ])
    .required(&["conditions", "phase"]);
    let mut definition = Definition::new(crate::VpcEgressGateway::INFO, spec).status(status).columns([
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
    ]);
    definition.scale = true;
    definition
}

fn observability() -> Schema {
    let enabled = || object([("enabled", flag().about("Serve them."))]);
    let rate = object([
        ("recordsPerSecond", int32().range(1, 100_000).about("100 by default.")),
        ("burst", int32().range(1, 1_000_000).about("1,000 by default.")),
    ]);
    let log = object([
        ("enabled", flag().about("Write the log.")),
        ("events", anything().about("A list of start and end; both by default.")),
        ("filters", anything().about("The lists include and exclude, of at most 64 rules each.")),
        ("rateLimit", rate.about("Each pod drops the records above this rate.")),
    ]);
    let conntrack = object([
        ("metrics", enabled().about("Their counters.")),
        ("log", log.about("A line of JSON for each start and end.")),
    ]);
    let monitor =
        object([("labels", text_map().about("Ignored.")), ("annotations", text_map().about("Ignored."))]);
    object([
        ("interfaceMetrics", enabled().about("The counters of the pods' interfaces.")),
        ("conntrack", conntrack.about("Translated connections.")),
        ("resources", foreign_object().about("As in a container.")),
        ("serviceMonitor", monitor.about("Ignored: the chart's PodMonitor covers all egress gateways.")),
    ])
}

pub(super) fn bgp_conf() -> Definition {
    let spec = object([
        ("localASN", int().about("The own AS number.")),
        ("peerASN", int().about("The neighbors' AS number.")),
        ("routerId", address().about("An IPv4 address of the gateway pod by default.")),
        ("neighbours", list(address()).about("Their addresses, at most 32.")),
        ("password", text().verbatim().about("TCP MD5 password, of up to 80 characters without spaces.")),
        ("holdTime", duration().about("Such as 30s; 90s by default.")),
        ("keepaliveTime", duration().about("A third of holdTime by default.")),
        ("connectTime", duration().about("Pause between attempts to connect; 5s by default.")),
        ("ebgpMultiHop", flag().about("Neighbors may be several hops away.")),
        ("gracefulRestart", flag().about("Neighbors keep the routes while the container restarts.")),
    ]);
    let spec = spec.with_fields_of::<added::BgpConfFields>().closed();
    Definition::new(crate::BgpConf::INFO, spec)
}

pub(super) fn evpn_conf() -> Definition {
    let spec = object([
        ("vni", int().about("The layer 3 VXLAN network identifier.")),
        ("routeTargets", texts().about("Imported and exported, each as ASN:NUMBER or IPV4:NUMBER.")),
    ]);
    let spec = spec.with_fields_of::<added::EvpnConfFields>().closed();
    Definition::new(crate::EvpnConf::INFO, spec)
}
