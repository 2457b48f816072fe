//! Settings of the kube-proxy replacement, under kube-proxy's names.

use ipnet::IpNet;
use jiff::SignedDuration;

/// The flags that only the kube-proxy replacement reads.
#[derive(Clone, Debug, PartialEq, Eq, clap::Args)]
pub struct ProxyFlags {
    /// CIDRs of the local addresses that have NodePorts, instead of the Node's addresses (Weir only).
    #[arg(long, value_delimiter = ',', value_name = "CIDRS")]
    pub(crate) nodeport_addresses: Vec<IpNet>,
    /// Conntrack entries per CPU core; 0 leaves the node's limit as it is (Weir only).
    #[arg(long, default_value_t = ProxyFlags::default().conntrack_max_per_core)]
    pub(crate) conntrack_max_per_core: u32,
    /// The lowest limit of conntrack entries, whatever the number of cores (Weir only).
    #[arg(long, default_value_t = ProxyFlags::default().conntrack_min)]
    pub(crate) conntrack_min: u32,
    /// Idle timeout of established TCP connections; 0s leaves it as it is (Weir only).
    #[arg(long, default_value = "24h")]
    pub(crate) conntrack_tcp_timeout_established: SignedDuration,
    /// Timeout of TCP connections in CLOSE_WAIT; 0s leaves it as it is (Weir only).
    #[arg(long, default_value = "1h")]
    pub(crate) conntrack_tcp_timeout_close_wait: SignedDuration,
}

impl Default for ProxyFlags {
    fn default() -> Self {
        Self {
            nodeport_addresses: Vec::new(),
            conntrack_max_per_core: 32_768,
            conntrack_min: 131_072,
            conntrack_tcp_timeout_established: SignedDuration::from_hours(24),
            conntrack_tcp_timeout_close_wait: SignedDuration::from_hours(1),
        }
    }
}
