//! The flags beyond [`super::Flags`]. The chart passes their environment variables, because it may be used with an older
//! image, which would reject a new flag.

use std::sync::Arc;

use crds::spelling::switch;
use ipnet::IpNet;

use super::values::parse_addresses;
use super::{Addresses, ProxyFlags};

/// The daemon's further settings.
#[derive(Clone, Debug, Default, clap::Parser)]
#[non_exhaustive]
pub struct Options {
    /// The settings of the kube-proxy replacement.
    #[command(flatten)]
    pub proxy: ProxyFlags,
    /// Collect flow records and serve them to the controller (Weir only).
    #[arg(long, env = crds::flows::ENABLED, value_parser = switch, default_value = "false", num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_flow_records: bool,
    /// IPFIX collectors that get the flow samples too, separated by commas (Weir only).
    #[arg(long, env = "WEIR_FLOW_COLLECTORS", default_value = "", value_name = "IP:PORT")]
    pub flow_collectors: String,
    /// The DNS servers that pods use, if not those of the Service labelled k8s-app=kube-dns (Weir only).
    #[arg(long, env = "WEIR_CLUSTER_DNS", value_parser = parse_addresses, default_value = "", value_name = "IPS")]
    pub cluster_dns: Addresses,
    /// The least time for which a policy allows a domain name's address, for clients that ignore TTLs (Weir only).
    #[arg(long, env = "WEIR_DOMAIN_MIN_TTL", value_parser = clap::value_parser!(u32).range(..=86_400), default_value = "0", value_name = "SECONDS")]
    pub domain_min_ttl: u32,
    /// Request this node's own certificate for the southbound database (Weir only).
    #[arg(long, env = "OVN_NODE_CERTIFICATES", value_parser = switch, default_value = "false", num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub node_certificates: bool,
    /// The namespaces whose pods may connect to OVN's databases, separated by commas (Weir only).
    #[arg(long, env = "WEIR_DATABASE_CLIENTS", default_value = "", value_name = "NAMESPACES")]
    pub database_clients: String,
    /// The pod ranges of the plugin from which the cluster is switching, separated by commas (Weir only).
    #[arg(long, env = "WEIR_PREVIOUS_POD_CIDRS", value_parser = parse_cidrs, default_value = "", value_name = "CIDRS")]
    pub(crate) previous_pod_cidrs: Arc<[IpNet]>,
    /// Log filter, such as info,daemon::pod=debug, which overrides -v. Defaults to env WEIR_LOG (Weir only).
    #[arg(long, value_parser = parse_filter)]
    pub log_filter: Option<String>,
    /// Log format. Defaults to env WEIR_LOG_FORMAT, or text (Weir only).
    #[arg(long, value_parser = ["text", "json"])]
    pub log_format: Option<String>,
}

fn parse_cidrs(text: &str) -> Result<Arc<[IpNet]>, String> {
    let parse = |entry: &str| entry.parse::<IpNet>().map_err(|_| format!("{entry:?} is not a CIDR"));
    crds::spelling::entries(text).map(|entry| Ok(parse(entry)?.trunc())).collect()
}

fn parse_filter(text: &str) -> Result<String, String> {
    logging::parse_filter(text).map(|_| text.into()).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn values_are_checked_at_the_start() {
        let options =
            Options::parse_from(["x", "--enable-flow-records", "--cluster-dns=10.96.0.10, fd00::a,"]);
        assert!(options.enable_flow_records && !options.node_certificates);
        assert_eq!(options.cluster_dns.0.len(), 2);
        for bad in [
            "--cluster-dns=coredns",
            "--previous-pod-cidrs=10.0.0.1",
            "--log-format=xml",
            "--log-filter=a=loud",
        ] {
            assert!(Options::try_parse_from(["x", bad]).is_err(), "{bad}");
        }
    }
}
