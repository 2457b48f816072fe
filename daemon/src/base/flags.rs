//! The command line of `kube-ovn-daemon`.
//!
//! Every Kube-OVN and klog flag is accepted, in Go syntax (`--flag=value`, `--flag value`, `--bool`,
//! `--bool=false`). [`Flags::without_effect`] reports flags that are set but not implemented.

mod features;
mod proxy;
mod values;

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Parser;
use ovsdb::Endpoint;

pub(crate) use features::FeatureFlags;
pub(crate) use proxy::ProxyFlags;
pub use values::NetworkType;
pub(crate) use values::{Addresses, Ports};
use values::{GoSwitch, go_bool, parse_addresses, parse_filter, parse_ports};

/// All flags, with Kube-OVN's names and defaults.
#[derive(Clone, Debug, Parser)]
#[command(
    name = "kube-ovn-daemon",
    version,
    about = "Weir's node daemon: attaches pods to Open vSwitch and configures the host network",
    args_override_self = true
)]
pub struct Flags {
    /// Install the CNI plugins, enable IP forwarding and exit.
    #[arg(long, go_switch = false)]
    pub install_cni_config: bool,
    /// Directory from which the container runtime reads CNI configuration.
    #[arg(long, default_value = "/etc/cni/net.d")]
    pub cni_conf_dir: PathBuf,
    /// CNI configuration list to install; a built-in one is used if the file is missing.
    #[arg(long, default_value = "/kube-ovn/01-kube-ovn.conflist")]
    pub cni_conf_file: PathBuf,
    /// File name of the installed CNI configuration.
    #[arg(long, default_value = "01-kube-ovn.conflist")]
    pub cni_conf_name: String,
    /// Directory of the CNI plugin binaries (Weir only).
    #[arg(long, default_value = "/opt/cni/bin")]
    pub cni_bin_dir: PathBuf,
    /// Tunnel interface: a name, or comma-separated regular expressions.
    #[arg(long, default_value = "")]
    pub iface: String,
    /// Allow /32 and /128 addresses as tunnel source.
    #[arg(long, go_switch = false)]
    pub host_tunnel_src: bool,
    /// Bridge that carries tunnels with the userspace datapath.
    #[arg(long, default_value = "br-phy")]
    pub dpdk_tunnel_iface: String,
    /// MTU of pods in bytes; 0 derives it from the tunnel interface.
    #[arg(long, default_value_t = 0)]
    pub mtu: u32,
    /// Tunnel encapsulation.
    #[arg(long, value_enum, default_value = "geneve")]
    pub network_type: NetworkType,
    /// Enable UDP checksums on tunnel packets.
    #[arg(long, go_switch = true)]
    pub encap_checksum: bool,
    /// Mirror all pod traffic.
    #[arg(long, go_switch = false)]
    pub enable_mirror: bool,
    /// Interface that receives the mirrored traffic.
    #[arg(long, default_value = "mirror0")]
    pub mirror_iface: String,
    /// Unix socket on which CNI requests are served.
    #[arg(long, default_value = "/run/openvswitch/kube-ovn-daemon.sock")]
    pub bind_socket: PathBuf,
    /// Socket of the local OVS database; empty means /run/openvswitch/db.sock.
    #[arg(long, default_value = "")]
    pub ovs_socket: String,
    /// Path of a kubeconfig; empty uses the pod's service account.
    #[arg(long, default_value = "")]
    pub kubeconfig: String,
    /// Service CIDRs, used until the ServiceCIDR API is available.
    #[arg(long, default_value = "10.96.0.0/12")]
    pub service_cluster_ip_range: String,
    /// Name of the default VPC's router.
    #[arg(long, default_value = "ovn-cluster")]
    pub cluster_router: String,
    /// Name of the join subnet.
    #[arg(long, default_value = "join")]
    pub node_switch: String,
    /// Name of the default provider network.
    #[arg(long, default_value = "provider")]
    pub default_provider_name: String,
    /// Default interface of the default provider network.
    #[arg(long, default_value = "")]
    pub default_interface_name: String,
    /// Namespace of the external gateway's ConfigMap.
    #[arg(long, default_value = "kube-system")]
    pub external_gateway_config_ns: String,
    /// Name of the external gateway's logical switch.
    #[arg(long, default_value = "external")]
    pub external_gateway_switch: String,
    /// Serve profiling endpoints (not implemented).
    #[arg(long, go_switch = false)]
    pub enable_pprof: bool,
    /// Port for metrics and health checks.
    #[arg(long, default_value_t = 10665)]
    pub pprof_port: u16,
    /// Serve metrics over HTTPS with authentication.
    #[arg(long, go_switch = false)]
    pub secure_serving: bool,
    /// Minimum TLS version.
    #[arg(long, default_value = "")]
    pub tls_min_version: String,
    /// Maximum TLS version.
    #[arg(long, default_value = "")]
    pub tls_max_version: String,
    /// TLS cipher suites.
    #[arg(long, value_delimiter = ',')]
    pub tls_cipher_suites: Vec<String>,
    /// Serve metrics.
    #[arg(long, go_switch = true)]
    pub enable_metrics: bool,
    /// Enable MAC learning fallback on provider bridges.
    #[arg(long, go_switch = false)]
    pub mac_learning_fallback: bool,
    /// Detect IP conflicts by ARP before attaching a pod to an underlay subnet, and before a Service gets an address.
    #[arg(long, go_switch = true)]
    pub enable_arp_detect_ip_conflict: bool,
    /// Create pod ports before their CNI ADD arrives (Weir only).
    #[arg(long, go_switch = true)]
    pub prepare_ports: bool,
    /// Root directory of the kubelet.
    #[arg(long, default_value = "/var/lib/kubelet")]
    pub kubelet_dir: PathBuf,
    /// Run TCP and UDP echo listeners for connectivity checks.
    #[arg(long, go_switch = false)]
    pub enable_verbose_conn_check: bool,
    /// TCP port of the echo listener.
    #[arg(long, default_value_t = 8100)]
    pub tcp_conn_check_port: u16,
    /// UDP port of the echo listener.
    #[arg(long, default_value_t = 8101)]
    pub udp_conn_check_port: u16,
    /// Proxy kubelet probes and HTTP hooks to pods in custom VPCs. Turn it off only for a kernel without `xt_NFQUEUE` (Kube-OVN: false).
    #[arg(long, go_switch = true)]
    pub enable_tproxy: bool,
    /// Maximum number of concurrent ovs-vsctl processes (no effect).
    #[arg(long, default_value_t = 100)]
    pub ovs_vsctl_concurrency: u32,
    /// Take part in the encryption of tunnels with IPsec; the chart's `ipsec.enabled` sets it.
    #[arg(long, go_switch = false)]
    pub enable_ovn_ipsec: bool,
    /// Must be false: ovn-central signs the IPsec certificates.
    #[arg(long, go_switch = false)]
    pub cert_manager_ipsec_cert: bool,
    /// Name of the cert-manager issuer for IPsec certificates.
    #[arg(long, default_value = "kube-ovn")]
    pub cert_manager_issuer_name: String,
    /// Lifetime of IPsec certificates in seconds.
    #[arg(long, default_value_t = 63_072_000)]
    pub ovn_ipsec_cert_duration: u64,
    /// Disable TX checksum offload on the Geneve or VXLAN device. On nodes with a vmxnet3 NIC, it is always off.
    #[arg(long, go_switch = false)]
    pub set_vxlan_tx_off: bool,
    /// Permissions of log files, in octal.
    #[arg(long, default_value = "640")]
    pub log_perm: String,
    /// Run as a secondary CNI; another plugin provides the cluster network.
    #[arg(long, go_switch = false)]
    pub non_primary_cni_mode: bool,

    /// Comma-separated IPs of the node-local DNS cache; pod traffic to them is not masqueraded.
    #[arg(long, value_parser = parse_addresses, default_value = "")]
    pub node_local_dns_ip: Addresses,
    /// Node TCP ports to block for pods besides those of the databases and tunnels, such as `10660-10665` (Weir only).
    #[arg(long, value_parser = parse_ports, default_value = "")]
    pub refused_tcp_ports: Ports,
    /// Node UDP ports to block for pods besides those of the tunnels (Weir only).
    #[arg(long, value_parser = parse_ports, default_value = "")]
    pub refused_udp_ports: Ports,
    /// Clamp the MSS of TCP connections that leave through the tunnel interface to the pod MTU (Weir only).
    #[arg(long, go_switch = false)]
    pub clamp_mss: bool,
    /// Serve Services on this node with nftables, so that kube-proxy is not needed (Weir only).
    #[arg(long, go_switch = false)]
    pub kube_proxy_replacement: bool,
    /// Port on which the kube-proxy replacement answers load balancers' health checks; 0 disables it (Weir only).
    #[arg(long, default_value_t = 10256)]
    pub proxy_healthz_port: u16,
    /// Check the node, OVS and the flags, print any problems and exit, with status 1 if one is fatal (Weir only).
    #[arg(long, go_switch = false)]
    pub check: bool,
    /// Remove Weir's rules, ipsets, routes, ports, bridges and CNI configuration from this node, move IPs back to
    /// their NICs and exit (Weir only).
    #[arg(long, go_switch = false)]
    pub cleanup: bool,

    /// Unix socket of the JSON-RPC diagnostics API (Weir only).
    #[arg(long, default_value = "/run/kube-ovn/daemon.sock")]
    pub diagnostics_socket: PathBuf,

    /// Directory of named network namespaces (Weir only).
    #[arg(long, default_value = "/run/netns")]
    pub netns_dir: PathBuf,

    /// Values from the downward API.
    #[command(flatten)]
    pub env: Env,
    /// klog's flags.
    #[command(flatten)]
    pub klog: Klog,
    #[command(flatten)]
    pub proxy: ProxyFlags,
    #[command(flatten)]
    pub features: FeatureFlags,

    /// Log filter, such as info,daemon::pod=debug, which overrides -v. Defaults to env WEIR_LOG (Weir only).
    #[arg(long, value_parser = parse_filter)]
    pub log_filter: Option<String>,
    /// Log format. Defaults to env WEIR_LOG_FORMAT, or text (Weir only).
    #[arg(long, value_parser = ["text", "json"])]
    pub log_format: Option<String>,

    /// For ovs-ovn, after ovs-vswitchd has ended: return this address from the tunnel bridge to its NIC, and exit.
    #[arg(long, value_name = "IP", hide = true)]
    pub release_tunnel_nic: Option<IpAddr>,
    /// For `weir upgrade`: only answer probes while the daemon is replaced, and create this file once that would work.
    #[arg(long, value_name = "FILE", hide = true)]
    pub stand_by: Option<PathBuf>,
}

/// Environment variables.
#[derive(Clone, Debug, clap::Args)]
pub struct Env {
    /// Name of this node; the host name if unset.
    #[arg(long = "node-name", env = "NODE_NAME", hide = true)]
    pub node_name: Option<String>,
    /// The node name as older manifests set it.
    #[arg(long = "kube-node-name", env = "KUBE_NODE_NAME", hide = true)]
    pub(crate) kube_node_name: Option<String>,
    /// Name of the daemon's own pod.
    #[arg(long = "pod-name", env = "POD_NAME", hide = true)]
    pub pod_name: Option<String>,
    /// Namespace of the daemon's pod.
    #[arg(long = "pod-namespace", env = "POD_NAMESPACE", hide = true)]
    pub pod_namespace: Option<String>,
    /// Primary IP of the daemon's pod, which is the node's.
    #[arg(long = "pod-ip", env = "POD_IP", hide = true)]
    pub(crate) pod_ip: Option<String>,
    /// All IPs of the daemon's pod, comma-separated.
    #[arg(long = "pod-ips", env = "POD_IPS", hide = true)]
    pub(crate) pod_ips: Option<String>,
    /// Serve metrics on `POD_IPS` only.
    #[arg(long = "enable-bind-local-ip", env = "ENABLE_BIND_LOCAL_IP", hide = true)]
    pub(crate) enable_bind_local_ip: Option<String>,
}

/// klog's flags. Logs go to standard error unless `log_file` is set together with `logtostderr=false`.
#[derive(Clone, Debug, clap::Args)]
pub struct Klog {
    /// Log verbosity; 4 or more enables debug messages.
    #[arg(short = 'v', long = "v", default_value_t = 0)]
    pub(crate) verbosity: u8,
    /// Log to standard error only (the default).
    #[arg(long = "logtostderr", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) log_to_stderr: Option<String>,
    /// Log to standard error as well as to the file.
    #[arg(long = "alsologtostderr", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) also_log_to_stderr: Option<String>,
    /// Path of the log file.
    #[arg(long = "log_file", alias = "log-file", hide = true)]
    pub(crate) log_file: Option<String>,
    /// Size in megabytes at which the log file is rotated; 0 means no limit.
    #[arg(long = "log_file_max_size", alias = "log-file-max-size", hide = true)]
    pub(crate) log_file_max_size: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "log_dir", alias = "log-dir", hide = true)]
    pub(crate) log_dir: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "log_backtrace_at", alias = "log-backtrace-at", hide = true)]
    pub(crate) log_backtrace_at: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "stderrthreshold", hide = true)]
    pub(crate) stderr_threshold: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "vmodule", hide = true)]
    pub(crate) vmodule: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "add_dir_header", alias = "add-dir-header", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) add_dir_header: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "skip_headers", alias = "skip-headers", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) skip_headers: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "skip_log_headers", alias = "skip-log-headers", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) skip_log_headers: Option<String>,
    /// Accepted for compatibility.
    #[arg(long = "one_output", alias = "one-output", hide = true, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    pub(crate) one_output: Option<String>,
}

impl Klog {
    fn is_set(flag: &Option<String>, default: bool) -> bool {
        flag.as_deref().map_or(default, |text| go_bool(text).unwrap_or(default))
    }

    /// Whether `--logtostderr` disables the log file.
    pub(crate) fn only_stderr(&self) -> bool {
        Self::is_set(&self.log_to_stderr, true)
    }

    /// Whether lines go to standard error.
    pub(crate) fn to_stderr(&self) -> bool {
        self.only_stderr() || Self::is_set(&self.also_log_to_stderr, false)
    }
}

/// A flag that is set but has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ineffective {
    /// The flag, without dashes.
    pub(crate) flag: &'static str,
    /// What to do about it.
    pub(crate) remedy: &'static str,
}

impl Flags {
    /// The node's name: `NODE_NAME`, else `KUBE_NODE_NAME`, else the host name;
    /// in lower case, as kubelet registers it.
    pub(crate) fn node_name(&self) -> String {
        let given = |name: &Option<String>| name.clone().filter(|name| !name.is_empty());
        let name = given(&self.env.node_name)
            .or_else(|| given(&self.env.kube_node_name))
            .or_else(|| nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok()));
        name.unwrap_or_default().to_lowercase()
    }

    /// The endpoint of the local OVS database, in the syntax of the `ovsdb` crate.
    pub(crate) fn ovs_endpoint(&self) -> String {
        match self.ovs_socket.as_str() {
            "" => "unix:/run/openvswitch/db.sock".to_owned(),
            path if path.starts_with('/') => format!("unix:{path}"),
            endpoint => endpoint.to_owned(),
        }
    }

    /// [`Self::ovs_endpoint`], parsed.
    pub(crate) fn ovs_endpoints(&self) -> anyhow::Result<Vec<Endpoint>> {
        Endpoint::parse_list(&self.ovs_endpoint()).context("--ovs-socket")
    }

    /// Where ovs-vswitchd has its control socket: `OVS_RUNDIR`, else beside the database's.
    pub(crate) fn ovs_folder(&self) -> PathBuf {
        let beside = || {
            let endpoint = self.ovs_endpoint();
            let socket = Path::new(endpoint.strip_prefix("unix:").unwrap_or(&endpoint));
            socket.parent().filter(|folder| folder.is_absolute()).map(Path::to_owned)
        };
        let set = std::env::var_os("OVS_RUNDIR").map(PathBuf::from);
        set.or_else(beside).unwrap_or_else(|| PathBuf::from("/run/openvswitch"))
    }

    /// The namespace of Weir's own pods.
    pub(crate) fn namespace(&self) -> String {
        self.env.pod_namespace.clone().unwrap_or_else(|| "kube-system".to_owned())
    }

    /// Whether the cluster is switching from another plugin, which still serves some nodes.
    pub(crate) fn is_switching(&self) -> bool {
        !self.features.previous_pod_cidrs.is_empty()
    }

    /// The nodes' UDP ports that pods may neither reach nor take over. With IPsec, they include those of IKE.
    pub(crate) fn refused_udp(&self) -> Vec<(u16, u16)> {
        let ike: &[_] = if self.enable_ovn_ipsec { &[(500, 500), (4500, 4500)] } else { &[] };
        self.refused_udp_ports.with(&[&[(4789, 4789), (6081, 6081)], ike].concat())
    }

    /// The same for TCP: those of the databases, their first relay and STT.
    pub(crate) fn refused_tcp(&self) -> Vec<(u16, u16)> {
        self.refused_tcp_ports.with(&[(6641, 6649), (7471, 7471)])
    }

    /// Beside another plugin, the kubelet probes pods over the primary network.
    pub(crate) fn proxies_probes(&self) -> bool {
        self.enable_tproxy && !self.non_primary_cni_mode
    }

    /// `POD_IP` as an address.
    pub(crate) fn pod_ip(&self) -> Option<IpAddr> {
        self.env.pod_ip.as_deref()?.parse().ok()
    }

    /// Flags that differ from their default but have no effect in this version, each with a remedy.
    pub(crate) fn without_effect(&self) -> Vec<Ineffective> {
        let mut found = Vec::new();
        let mut check = |set: bool, flag, remedy| {
            if set {
                found.push(Ineffective { flag, remedy });
            }
        };
        check(
            !self.default_interface_name.is_empty() || self.default_provider_name != "provider",
            "default-interface-name, default-provider-name",
            "set them on the controller; the daemon does not use them",
        );
        check(
            self.enable_pprof,
            "enable-pprof",
            "use `perf` on the process; there are no profiling endpoints",
        );
        let terms = !self.tls_min_version.is_empty()
            || !self.tls_max_version.is_empty()
            || !self.tls_cipher_suites.is_empty();
        check(
            terms && !self.secure_serving,
            "tls-min-version, tls-max-version, tls-cipher-suites",
            "metrics are served without TLS; add --secure-serving",
        );
        check(
            !self.enable_verbose_conn_check
                && (self.tcp_conn_check_port != 8100 || self.udp_conn_check_port != 8101),
            "tcp-conn-check-port, udp-conn-check-port",
            "the listeners are disabled; add --enable-verbose-conn-check",
        );
        check(
            !self.kube_proxy_replacement && self.proxy_healthz_port != 10256,
            "proxy-healthz-port",
            "kube-proxy serves the health checks; add --kube-proxy-replacement",
        );
        check(
            self.ovs_vsctl_concurrency != 100,
            "ovs-vsctl-concurrency",
            "the daemon does not run ovs-vsctl; remove the flag",
        );
        check(
            self.cert_manager_issuer_name != "kube-ovn",
            "cert-manager-issuer-name",
            "ovn-central signs the certificates; put your own CA into the Secret ovn-ipsec-ca",
        );
        check(
            !self.enable_ovn_ipsec && self.ovn_ipsec_cert_duration != 63_072_000,
            "ovn-ipsec-cert-duration",
            "tunnels are not encrypted; set the chart's ipsec.enabled",
        );
        check(
            self.log_perm != "640" && (self.klog.only_stderr() || self.klog.log_file.is_none()),
            "log-perm",
            "logs go to standard error; set --logtostderr=false and --log_file to write a file",
        );
        found
    }
}

#[cfg(test)]
#[path = "flags_tests.rs"]
mod tests;
