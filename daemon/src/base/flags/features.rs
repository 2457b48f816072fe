//! The flags of Weir's own features. The chart passes their environment variables, because it may be used with an older
//! image, which would reject a new flag.

use std::sync::Arc;

use crds::spelling::switch;
use ipnet::IpNet;

use super::values::{Addresses, GoSwitch, parse_addresses};

/// The flags that the chart sets through variables.
#[derive(Clone, Debug, clap::Args)]
pub struct FeatureFlags {
    /// Collect flow records and serve them to the controller (Weir only).
    #[arg(long, env = crds::flows::ENABLED, go_switch = false, value_parser = switch)]
    pub(crate) enable_flow_records: bool,
    /// IPFIX collectors that get the flow samples too, separated by commas (Weir only).
    #[arg(long, env = "WEIR_FLOW_COLLECTORS", default_value = "", value_name = "IP:PORT")]
    pub(crate) flow_collectors: String,
    /// The DNS servers that pods use, if not those of the Service labelled k8s-app=kube-dns (Weir only).
    #[arg(long, env = "WEIR_CLUSTER_DNS", value_parser = parse_addresses, default_value = "", value_name = "IPS")]
    pub(crate) cluster_dns: Addresses,
    /// The least time for which a policy allows a domain name's address, for clients that ignore TTLs (Weir only).
    #[arg(long, env = "WEIR_DOMAIN_MIN_TTL", value_parser = clap::value_parser!(u32).range(..=86_400), default_value = "0", value_name = "SECONDS")]
    pub(crate) domain_min_ttl: u32,
    /// Request this node's own certificate for the southbound database (Weir only).
    #[arg(long, env = "OVN_NODE_CERTIFICATES", go_switch = false, value_parser = switch)]
    pub(crate) node_certificates: bool,
    /// The namespaces whose pods may connect to OVN's databases, separated by commas (Weir only).
    #[arg(long, env = "WEIR_DATABASE_CLIENTS", default_value = "", value_name = "NAMESPACES")]
    pub(crate) database_clients: String,
    /// The pod ranges of the plugin from which the cluster is switching, separated by commas (Weir only).
    #[arg(long, env = "WEIR_PREVIOUS_POD_CIDRS", value_parser = parse_cidrs, default_value = "", value_name = "CIDRS")]
    pub(crate) previous_pod_cidrs: Arc<[IpNet]>,
}

fn parse_cidrs(text: &str) -> Result<Arc<[IpNet]>, String> {
    let parse = |entry: &str| entry.parse::<IpNet>().map_err(|_| format!("{entry:?} is not a CIDR"));
    crds::spelling::entries(text).map(|entry| Ok(parse(entry)?.trunc())).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::base::flags::Flags;

    #[test]
    fn values_are_checked_at_the_start() {
        let features =
            Flags::parse_from(["x", "--enable-flow-records", "--cluster-dns=10.96.0.10, fd00::a,"]).features;
        assert!(features.enable_flow_records && !features.node_certificates);
        assert_eq!(features.cluster_dns.0.len(), 2);
        for bad in [
            "--cluster-dns=coredns",
            "--previous-pod-cidrs=10.0.0.1",
            "--log-format=xml",
            "--log-filter=a=loud",
        ] {
            assert!(Flags::try_parse_from(["x", bad]).is_err(), "{bad}");
        }
    }
}
