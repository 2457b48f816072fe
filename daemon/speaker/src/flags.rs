//! The command line. It accepts all flags of Kube-OVN's speaker, and reports those without effect.

use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, CommandFactory, FromArgMatches, Parser, value_parser};
use crds::bgp::Peering;

/// BFD carries intervals as 32 bits of microseconds.
const BFD_INTERVALS: RangeInclusive<i64> = 1..=u32::MAX as i64 / 1000;

/// Announces subnets, pods, Services and EIPs that are annotated with ovn.kubernetes.io/bgp.
#[derive(Parser)]
#[command(name = "kube-ovn-speaker", version, args_override_self = true)]
pub(crate) struct Flags {
    /// The cluster's AS number. Required with neighbors
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    pub(crate) cluster_as: Option<u32>,
    /// The neighbors' AS number. Required with neighbors
    #[arg(long, value_parser = value_parser!(u32).range(1..))]
    pub(crate) neighbor_as: Option<u32>,
    /// IPv4 neighbors, separated by commas
    #[arg(long, value_delimiter = ',', requires_all = ["cluster_as", "neighbor_as"])]
    neighbor_address: Vec<Ipv4Addr>,
    /// IPv6 neighbors, separated by commas
    #[arg(long, value_delimiter = ',', requires_all = ["cluster_as", "neighbor_as"])]
    neighbor_ipv6_address: Vec<Ipv6Addr>,
    /// This node's name. The chart sets it
    #[arg(long, env = "NODE_NAME")]
    pub(crate) node_name: String,
    /// This node's addresses, separated by commas. The chart sets them
    #[arg(long, env = "POD_IPS", value_delimiter = ',')]
    pub(crate) node_ips: Vec<IpAddr>,
    /// The router ID. Defaults to the node's IPv4 address, or else a hash of its name
    #[arg(long)]
    pub(crate) router_id: Option<Ipv4Addr>,
    /// The addresses that IPv4 sessions may come from, separated by commas. The speaker takes the kernel's choice if it
    /// is listed, or else the first that the node has. It exits if the node has none of them
    #[arg(long, value_delimiter = ',')]
    pub(crate) allowed_source_addresses: Vec<Ipv4Addr>,
    /// Like --allowed-source-addresses, for IPv6 sessions
    #[arg(long, value_delimiter = ',')]
    pub(crate) allowed_source_ipv6_addresses: Vec<Ipv6Addr>,
    /// The TCP MD5 password of all sessions, of up to 80 bytes. Prefer the chart value speaker.passwordSecret, and
    /// restart the speakers after changing it
    #[arg(long, env = "BGP_AUTH_PASSWORD", hide_env_values = true, default_value = "")]
    pub(crate) auth_password: String,
    /// The folder in which the Secrets of BgpConfs are mounted, each under its name
    #[arg(long, default_value = "/etc/bgp-secrets")]
    pub(crate) secrets_dir: PathBuf,
    /// The hold time, from 3s to 65535s
    #[arg(long, default_value = "90s", value_parser = |text: &str| seconds(text, 3..=65_535))]
    pub(crate) holdtime: i64,
    /// The TTL of eBGP packets
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    pub(crate) ebgp_multihop: u8,
    /// Listen on port 179 instead of connecting
    #[arg(long)]
    pub(crate) passivemode: bool,
    /// Announce both families on every session, instead of only the session's own. With an IPv4 neighbor, the next hop
    /// of IPv6 routes is the node's IPv6 address
    #[arg(long)]
    pub(crate) extended_nexthop: bool,
    /// Ask neighbors to keep the routes while the speaker restarts. They also keep those of a failed node
    #[arg(long)]
    pub(crate) graceful_restart: bool,
    /// How long neighbors keep the routes, with --graceful-restart
    #[arg(long, default_value = "90s", value_parser = |text: &str| seconds(text, 1..=4095))]
    pub(crate) graceful_restart_time: i64,
    /// With --graceful-restart, how long a starting speaker waits for a neighbor that is down before it announces that
    /// neighbor's families to the others. A neighbor that connects later drops the routes it kept, and learns them
    /// again. Kube-OVN's default is 360s
    #[arg(long, default_value = "30s", value_parser = |text: &str| seconds(text, 1..=64_800))]
    pub(crate) graceful_restart_deferral_time: i64,
    /// End a session when BFD fails. The neighbor must run BFD too, on UDP port 3784, or 4784 with --ebgp-multihop
    #[arg(long)]
    pub(crate) enable_bfd: bool,
    /// The shortest interval between sent BFD packets, in milliseconds
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(BFD_INTERVALS))]
    pub(crate) bfd_min_tx: u32,
    /// The shortest interval between received BFD packets, in milliseconds
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u32).range(BFD_INTERVALS))]
    pub(crate) bfd_min_rx: u32,
    /// How many BFD packets in a row a neighbor may miss
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u8).range(1..))]
    pub(crate) bfd_detection_multiplier: u8,
    /// Announce the ClusterIPs of annotated Services
    #[arg(long)]
    pub(crate) announce_cluster_ip: bool,
    /// The name of the default VPC
    #[arg(long, default_value = "ovn-cluster")]
    pub(crate) cluster_router: String,
    /// Serve /metrics
    #[arg(long, default_value = "true")]
    pub(crate) enable_metrics: bool,
    /// The port of /metrics and /readyz, on the node's first address. The chart expects the default port
    #[arg(long, default_value_t = 10667)]
    pub(crate) pprof_port: u16,
    /// Kubeconfig file. Defaults to the pod's service account
    #[arg(long)]
    pub(crate) kubeconfig: Option<PathBuf>,
    #[arg(long, hide = true)]
    nat_gw_mode: bool,
}

/// Flags without effect: those that take a value, the switches, and the reason.
const WITHOUT_EFFECT: [(&str, &str, &str); 2] = [
    ("grpc-host grpc-port", "", "GoBGP's API is on a Unix socket in the pod"),
    (
        "v vmodule log-perm log_dir log_file log_file_max_size log_backtrace_at stderrthreshold",
        "logtostderr alsologtostderr add_dir_header one_output skip_headers skip_log_headers",
        "logs go to standard error, at one level",
    ),
];

/// Go's syntax: `--flag` or `--flag=false`.
fn switch(flag: Arg) -> Arg {
    let flag = flag.action(ArgAction::Set).value_parser(BoolishValueParser::new());
    flag.num_args(0..=1).require_equals(true).default_missing_value("true")
}

fn seconds(text: &str, range: RangeInclusive<i64>) -> Result<i64, String> {
    let seconds = text.parse::<jiff::SignedDuration>().ok().map(|duration| duration.as_secs());
    let wrong = || format!("give a duration from {}s to {}s, such as 90s or 2m", range.start(), range.end());
    seconds.filter(|seconds| range.contains(seconds)).ok_or_else(wrong)
}

impl Flags {
    /// Also returns a warning for each flag without effect.
    pub(crate) fn read(
        arguments: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<(Self, Vec<String>), clap::Error> {
        let mut command = Self::command().mut_args(|flag| match flag.get_action() {
            ArgAction::SetTrue if flag.get_default_values().is_empty() => switch(flag).default_value("false"),
            ArgAction::SetTrue => switch(flag),
            _ => flag,
        });
        for (values, switches, _) in WITHOUT_EFFECT {
            let hidden = |name| Arg::new(name).long(name).short((name == "v").then_some('v')).hide(true);
            command = command.args(values.split_whitespace().map(hidden));
            command = command.args(switches.split_whitespace().map(hidden).map(switch));
        }
        let matches = command.try_get_matches_from_mut(arguments)?;
        let flags = Self::from_arg_matches(&matches)?;
        if flags.nat_gw_mode {
            let problem = "--nat-gw-mode is not supported: the speakers on the nodes announce EIPs";
            return Err(command.error(ErrorKind::InvalidValue, problem));
        }
        if flags.auth_password.len() > 80 {
            return Err(command.error(ErrorKind::InvalidValue, "--auth-password is longer than 80 bytes"));
        }
        let mut warnings = Vec::new();
        for (values, switches, reason) in WITHOUT_EFFECT {
            let names = values.split_whitespace().chain(switches.split_whitespace());
            let given = names.filter(|name| matches.contains_id(name));
            warnings.extend(given.map(|name| format!("--{name} has no effect: {reason}")));
        }
        Ok((flags, warnings))
    }

    /// The sessions that the flags ask for, if any.
    pub(crate) fn peering(&self) -> Option<Peering> {
        let (mut peering, v4) = (Peering::default(), self.neighbor_address.iter().copied().map(IpAddr::from));
        peering.neighbors = v4.chain(self.neighbor_ipv6_address.iter().copied().map(IpAddr::from)).collect();
        (peering.local_as, peering.peer_as) = self.cluster_as.zip(self.neighbor_as)?;
        peering.password.clone_from(&self.auth_password);
        peering.hold = self.holdtime.try_into().ok()?;
        (peering.keepalive, peering.connect) = (peering.hold / 3, 5);
        (peering.ttl, peering.graceful_restart) = (self.ebgp_multihop, self.graceful_restart);
        Some(peering).filter(|peering| !peering.neighbors.is_empty())
    }
}
