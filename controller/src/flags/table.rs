//! The flag table, with Kube-OVN's names and defaults. [`super::command`] builds the command line and
//! `--help` from it.

/// How a value is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// Anything Go's `ParseBool` accepts; a bare `--flag` is `true`.
    Bool,
    /// Any text.
    Text,
    /// A non-negative integer.
    Number,
    /// A Go duration (`1m30s`), or a bare number in units of this many milliseconds.
    Duration(u64),
}

/// What a flag does in this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Implemented.
    Active,
    /// Accepted without effect. Holds the non-default values that need no warning, and the advice to log for
    /// all others.
    None(&'static [&'static str], &'static str),
    /// A klog flag. Ignored, since the controller logs to stderr.
    Klog,
}

/// One flag.
#[derive(Clone, Copy, Debug)]
pub struct Flag {
    /// Name without dashes.
    pub name: &'static str,
    /// The default, which is Kube-OVN's unless the help text says otherwise.
    pub default: &'static str,
    /// How its value is parsed.
    pub ty: Type,
    /// Heading in `--help`.
    pub group: &'static str,
    /// What it does.
    pub effect: Effect,
    /// Text of `--help`.
    pub help: &'static str,
}

use Effect::{Active, Klog, None as Inert};
use Type::{Bool, Duration, Number, Text};

const fn f(
    group: &'static str,
    name: &'static str,
    ty: Type,
    default: &'static str,
    effect: Effect,
    help: &'static str,
) -> Flag {
    Flag { name, default, ty, group, effect, help }
}

const SECONDS: Type = Duration(1_000);
const DB: &str = "Databases and API server";
const TOPO: &str = "Topology";
const LB: &str = "Load balancer names";
const FEAT: &str = "Features";
const TENANTS: &str = "Tenant isolation";
const EXT: &str = "External gateway";
const TIME: &str = "Timing";
const IMG: &str = "Images";
const DIAG: &str = "Diagnostics";
const LEAD: &str = "Leader election";
const LOG: &str = "Logs";

const PERIODIC: &str = "objects are reconciled on every change, not periodically; remove the flag";
const RETRY: &str = "retries use a built-in bounded backoff; remove the flag";
const POLICY: &str = "rules with domain names allow nothing";
const KLOG: &str = "logs go to stderr; use `kubectl logs`";

/// Every flag, grouped as in `--help`.
#[rustfmt::skip]
pub const FLAGS: &[Flag] = &[
    f(DB, "ovn-nb-addr", Text, "", Active,
      "Northbound database endpoints, `tcp:HOST:6641[,tcp:…]`. Defaults to env OVN_NB_ADDR, OVN_DB_IPS or the ovn-nb Service"),
    f(DB, "ovn-sb-addr", Text, "", Active,
      "Southbound database endpoints, used to map chassis to nodes. Defaults to env OVN_SB_ADDR, OVN_DB_IPS or the ovn-sb Service"),
    f(DB, "ovn-timeout", SECONDS, "60", Active, "Timeout of a database request, in seconds"),
    f(DB, "ovsdb-con-timeout", SECONDS, "3", Active, "Timeout for connecting to a database, in seconds"),
    f(DB, "ovsdb-con-maxretry", Number, "60", Inert(&[], "connections are retried indefinitely while /readyz reports the failure; remove the flag"),
      "Maximum number of connection attempts"),
    f(DB, "ovsdb-inactivity-timeout", SECONDS, "10", Active,
      "Idle time before a database connection is probed, in seconds; must exceed --ovsdb-con-timeout"),
    f(DB, "kubeconfig", Text, "", Active,
      "Kubeconfig file. Defaults to the pod's service account, with KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT"),
    f(TOPO, "default-ls", Text, "ovn-default", Active, "Name of the default subnet"),
    f(TOPO, "default-cidr", Text, "10.16.0.0/16", Active,
      "CIDR of the default subnet, `v4`, `v6` or `v4,v6`"),
    f(TOPO, "default-gateway", Text, "", Active, "Gateway of the default subnet. Defaults to its first address"),
    f(TOPO, "default-gateway-check", Bool, "true", Active,
      "Check that the default subnet's gateway is reachable before a pod starts"),
    f(TOPO, "default-logical-gateway", Bool, "false", Active,
      "Use a logical gateway for the default subnet if it is an underlay"),
    f(TOPO, "default-exclude-ips", Text, "", Active,
      "Addresses of the default subnet to exclude from allocation, `a,b..c`"),
    f(TOPO, "default-u2o-interconnection", Bool, "false", Active,
      "Connect the default underlay subnet with overlay subnets"),
    f(TOPO, "cluster-router", Text, "ovn-cluster", Active, "Name of the default VPC and its router"),
    f(TOPO, "node-switch", Text, "join", Active, "Name of the join subnet, which connects nodes to the overlay"),
    f(TOPO, "node-switch-cidr", Text, "100.64.0.0/16", Active,
      "CIDR of the join subnet, with the same IP families as --default-cidr"),
    f(TOPO, "node-switch-gateway", Text, "", Active,
      "Gateway of the join subnet. Defaults to its first address"),
    f(TOPO, "service-cluster-ip-range", Text, "10.96.0.0/12", Active,
      "Service CIDR, as configured on the API server"),
    f(TOPO, "network-type", Text, "geneve", Active,
      "Tunnel type: geneve, vxlan or stt; `vlan` makes the default subnet an underlay"),
    f(TOPO, "default-provider-name", Text, "provider", Active,
      "Name of the default provider network"),
    f(TOPO, "default-interface-name", Text, "", Active,
      "Host interface of the default provider network"),
    f(TOPO, "default-exchange-link-name", Bool, "false", Active,
      "Swap the names of the host interface and its OVS bridge"),
    f(TOPO, "default-vlan-name", Text, "ovn-vlan", Active, "Name of the default Vlan"),
    f(TOPO, "default-vlan-id", Number, "1", Active, "VLAN ID of the default Vlan"),
    f(TOPO, "pod-nic-type", Text, "veth-pair", Active, "Pod interface type: veth-pair or internal-port"),
    f(TOPO, "non-primary-cni-mode", Bool, "false", Inert(&[], "Weir can only run as the primary CNI; do not install it alongside another one"),
      "Manage secondary networks only"),
    f(LB, "cluster-tcp-loadbalancer", Text, "cluster-tcp-loadbalancer", Active,
      "Name of the TCP load balancer"),
    f(LB, "cluster-udp-loadbalancer", Text, "cluster-udp-loadbalancer", Active,
      "Name of the UDP load balancer"),
    f(LB, "cluster-sctp-loadbalancer", Text, "cluster-sctp-loadbalancer", Active,
      "Name of the SCTP load balancer"),
    f(LB, "cluster-tcp-session-loadbalancer", Text, "cluster-tcp-session-loadbalancer", Active,
      "Name of the TCP load balancer with session affinity"),
    f(LB, "cluster-udp-session-loadbalancer", Text, "cluster-udp-session-loadbalancer", Active,
      "Name of the UDP load balancer with session affinity"),
    f(LB, "cluster-sctp-session-loadbalancer", Text, "cluster-sctp-session-loadbalancer", Active,
      "Name of the SCTP load balancer with session affinity"),
    f(FEAT, "enable-lb", Bool, "true", Active,
      "Serve ClusterIPs with OVN load balancers; false leaves them to kube-proxy"),
    f(FEAT, "drop-invalid-packets", Bool, "false", Active,
      "Drop packets that conntrack finds invalid, unless the cluster has an underlay subnet"),
    f(FEAT, "enable-np", Bool, "true", Active, "Enforce NetworkPolicies"),
    f(FEAT, "enable-anp", Bool, "false", Active,
      "Enforce AdminNetworkPolicy, BaselineAdminNetworkPolicy and ClusterNetworkPolicy"),
    f(FEAT, "np-enforcement", Text, "standard", Active,
      "NetworkPolicy enforcement: standard or lax"),
    f(FEAT, "enable-eip-snat", Bool, "true", Active,
      "Enable the eip and snat pod annotations and the ConfigMap ovn-external-gw-config"),
    f(FEAT, "enable-external-vpc", Bool, "false", Inert(&[], "externally created logical routers are left unchanged and not imported; remove the flag"),
      "Import externally created logical routers as Vpc objects"),
    f(FEAT, "enable-ecmp", Bool, "false", Active, "Use ECMP across the gateway nodes of centralized subnets"),
    f(FEAT, "keep-vm-ip", Bool, "true", Active,
      "Keep the IP addresses of KubeVirt VMs across restarts"),
    f(FEAT, "enable-lb-svc", Bool, "false", Inert(&[], "use another provider for LoadBalancer Services, such as MetalLB"),
      "Implement LoadBalancer Services with a pod"),
    f(FEAT, "enable-ovn-lb-prefer-local", Bool, "false", Active,
      "Serve LoadBalancer IPs in OVN too, preferring local backends with externalTrafficPolicy Local"),
    f(FEAT, "enable-metrics", Bool, "true", Active, "Serve /metrics"),
    f(FEAT, "enable-dns-name-resolver", Bool, "false", Inert(&[], POLICY), "Resolve domain names in policies"),
    f(FEAT, "enable-ovn-ipsec", Bool, "false", Inert(&[], "IPsec is not supported yet; encrypt the underlay network if required"),
      "Encrypt tunnels with IPsec"),
    f(FEAT, "cert-manager-ipsec-cert", Bool, "false", Inert(&[], "IPsec is not supported yet; remove the flag"),
      "Get IPsec certificates from cert-manager"),
    f(FEAT, "enable-live-migration-optimize", Bool, "true", Active,
      "Reduce network downtime during KubeVirt live migration"),
    f(FEAT, "enable-port-security", Bool, "false", Active,
      "Enable port security unless a pod's port_security annotation is `false` (Weir only)"),
    f(FEAT, "ls-dnat-mod-dl-dst", Bool, "true", Active, "NB_Global option ls_dnat_mod_dl_dst"),
    f(FEAT, "ls-ct-skip-dst-lport-ips", Bool, "true", Active, "NB_Global option ls_ct_skip_dst_lport_ips"),
    f(FEAT, "node-local-dns-ip", Text, "", Active, "Comma-separated IP addresses of the node-local DNS cache"),
    f(FEAT, "skip-conntrack-dst-cidrs", Text, "", Active,
      "Comma-separated destination CIDRs that bypass conntrack"),
    f(EXT, "external-gateway-config-ns", Text, "kube-system", Active,
      "Namespace of the external gateway's ConfigMap"),
    f(EXT, "external-gateway-switch", Text, "external", Active, "External subnet for Vpcs with enableExternal and for OvnEips that do not specify one"),
    f(EXT, "external-gateway-net", Text, "external", Active,
      "Physical network of the external subnet, if it has no Vlan"),
    f(EXT, "external-gateway-vlanid", Number, "0", Active, "VLAN ID of the external network; 0 is untagged"),
    f(TIME, "worker-num", Number, "3", Inert(&[], "a single pipeline batches all work; remove the flag"),
      "Workers per queue"),
    f(TIME, "gc-interval", SECONDS, "360", Inert(&[], PERIODIC), "Seconds between garbage collections"),
    f(TIME, "inspect-interval", SECONDS, "20", Inert(&[], PERIODIC), "Seconds between inspections of pods"),
    f(TIME, "nodepg-probe-time", Duration(60_000), "1", Inert(&[], PERIODIC),
      "Minutes between refreshes of node port groups"),
    f(TIME, "bfd-min-tx", Number, "100", Active, "Minimum BFD transmit interval to external gateways, in milliseconds"),
    f(TIME, "bfd-min-rx", Number, "100", Active, "Minimum BFD receive interval from external gateways, in milliseconds"),
    f(TIME, "detect-mult", Number, "3", Active, "Number of missed BFD packets after which an external gateway is down"),
    f(TIME, "cust-crd-retry-min-delay", SECONDS, "1", Inert(&[], RETRY), "Minimum retry delay, in seconds"),
    f(TIME, "cust-crd-retry-max-delay", SECONDS, "20", Inert(&[], RETRY), "Maximum retry delay, in seconds"),
    f(TIME, "northd-backoff-interval-ms", Number, "100", Active,
      "How long ovn-northd batches changes, in milliseconds; 0 disables batching (Weir only)"),
    f(TENANTS, "vpc-namespaces", Text, "", Active,
      "Whether a Vpc refuses namespaces that it does not list: enforce or warn. Defaults to the mode recorded on the default Vpc (Weir only)"),
    f(TENANTS, "flow-budget", Number, "300000", Active,
      "The most estimated flows per node for one policy; 0 is no limit (Weir only)"),
    f(TENANTS, "namespace-flow-budget", Number, "400000", Active,
      "The same for all NetworkPolicies of a namespace (Weir only)"),
    f(TENANTS, "pod-conntrack-limit", Number, "0", Active,
      "The most tracked connections of a pod's port; 0 is no limit (Weir only)"),
    f(TENANTS, "control-plane-rate", Number, "1000", Active,
      "Packets per second and class that a switch or router may send to a node's ovn-controller; 0 is no limit (Weir only)"),
    f(IMG, "image", Text, "", Active, "Weir's image, which NAT and egress gateway pods run"),
    f(IMG, "frr-image", Text, "", Inert(&[], "egress gateways do not run BGP; remove the flag"),
      "Image of generated FRR pods"),
    f(DIAG, "enable-pprof", Bool, "false", Inert(&[], "there is no pprof endpoint; use `weir status` or perf"),
      "Enable the Go profiler"),
    f(DIAG, "pprof-port", Number, "10660", Active, "Port of /metrics, /healthz, /livez and /readyz"),
    f(DIAG, "secure-serving", Bool, "false", Active,
      "Serve metrics over TLS and authorize clients through the API server"),
    f(DIAG, "tls-min-version", Text, "", Active, "Minimum TLS version for metrics: TLS12 or TLS13"),
    f(DIAG, "tls-max-version", Text, "", Active, "Maximum TLS version for metrics"),
    f(DIAG, "tls-cipher-suites", Text, "", Active, "Comma-separated TLS 1.2 cipher suites for metrics"),
    f(DIAG, "diagnostics-socket", Text, "/run/kube-ovn/controller.sock", Active,
      "Unix socket of the JSON-RPC diagnostics API; env WEIR_DIAGNOSTICS_SOCKET (Weir only)"),
    f(LEAD, "leader-elect-lease-duration", SECONDS, "15s", Active,
      "How long followers wait before taking over an unrenewed Lease (Kube-OVN: 30s)"),
    f(LEAD, "leader-elect-renew-deadline", SECONDS, "10s", Active,
      "How long the leader retries renewing the Lease before it stands by (Kube-OVN: 20s)"),
    f(LEAD, "leader-elect-retry-period", SECONDS, "2s", Active,
      "Interval between attempts to acquire or renew the Lease (Kube-OVN: 6s)"),
    f(LEAD, "standby", Bool, "false", Active,
      "Never lead, and so never write; `weir plan` shows what a leader would change (Weir only)"),
    f(LOG, "v", Number, "0", Active,
      "Log verbosity: 0-3 info, 4-5 debug, 6 or more trace. Env WEIR_LOG overrides it with a filter such as `info,controller::kube::watch=debug`"),
    f(LOG, "log-format", Text, "text", Active, "Log format: text or json; env WEIR_LOG_FORMAT (Weir only)"),
    f(LOG, "log-perm", Text, "640", Inert(&[], KLOG), "Permissions of the log file"),
    f(LOG, "logtostderr", Bool, "true", Klog, "klog: log to standard error"),
    f(LOG, "alsologtostderr", Bool, "false", Klog, "klog: log to standard error too"),
    f(LOG, "log_file", Text, "", Klog, "klog: log file"),
    f(LOG, "log_file_max_size", Number, "1800", Klog, "klog: size of the log file, MB"),
    f(LOG, "log_dir", Text, "", Klog, "klog: log directory"),
    f(LOG, "log_backtrace_at", Text, "", Klog, "klog: backtrace at file:line"),
    f(LOG, "stderrthreshold", Text, "2", Klog, "klog: severity that goes to standard error"),
    f(LOG, "alsologtostderrthreshold", Text, "0", Klog, "klog: severity that also goes to standard error"),
    f(LOG, "legacy_stderr_threshold_behavior", Bool, "true", Klog, "klog: legacy handling of stderrthreshold"),
    f(LOG, "one_output", Bool, "false", Klog, "klog: write each line once"),
    f(LOG, "skip_headers", Bool, "false", Klog, "klog: omit line headers"),
    f(LOG, "skip_log_headers", Bool, "false", Klog, "klog: omit log file headers"),
    f(LOG, "add_dir_header", Bool, "false", Klog, "klog: include the directory in line headers"),
    f(LOG, "vmodule", Text, "", Klog, "klog: verbosity per module; use env WEIR_LOG"),
];

/// Looks up a flag by name.
pub fn find(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|flag| flag.name == name)
}
