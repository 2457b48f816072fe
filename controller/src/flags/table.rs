//! The flag table, with Kube-OVN's names and defaults. [`super::command`] builds the command line and
//! `--help` from it.

pub(crate) use super::syntax::Type;
use super::syntax::{Bool, Minutes, Number, Seconds, Syntax, Text};
use Effect::{Active, Klog, None as Inert};

/// What a flag does in this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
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
pub(crate) struct Flag {
    /// Name without dashes.
    pub name: &'static str,
    /// The default, which is Kube-OVN's unless the help text says otherwise.
    pub default: &'static str,
    /// How its value is parsed.
    pub(crate) ty: Type,
    /// Heading in `--help`.
    pub group: &'static str,
    /// What it does.
    pub effect: Effect,
    /// Text of `--help`.
    pub help: &'static str,
}

/// Declares each flag once, as `field: Syntax = (heading, name, default, effect, help)`, for both [`FLAGS`]
/// and `Values`.
macro_rules! flags {
    ($($field:ident: $syntax:ident = ($group:expr, $name:tt, $default:tt, $effect:expr, $help:tt),)*) => {
        /// Every flag, grouped as in `--help`.
        pub(crate) const FLAGS: &[Flag] = &[$(
            Flag { name: $name, default: $default, ty: $syntax::TYPE, group: $group, effect: $effect, help: $help }
        ),*];

        /// The value of every flag.
        #[derive(Clone, Debug, clap::Args)]
        #[group(skip)]
        pub(super) struct Values {$(
            #[arg(id = $name, long = $name, default_value = $default, value_parser = $syntax::parse)]
            pub(super) $field: <$syntax as Syntax>::Value,
        )*}
    };
}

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
const POLICY: &str = "domain names in policies are always resolved; remove the flag";
const KLOG: &str = "logs go to stderr; use `kubectl logs`";

flags! {
    ovn_nb_addr: Text = (DB, "ovn-nb-addr", "", Active,
      "Northbound database endpoints, `tcp:HOST:6641[,tcp:…]`. Defaults to env OVN_NB_ADDR, OVN_DB_IPS or the ovn-nb Service"),
    ovn_sb_addr: Text = (DB, "ovn-sb-addr", "", Active,
      "Southbound database endpoints, used to map chassis to nodes. Defaults to env OVN_SB_ADDR, OVN_DB_IPS or the ovn-sb Service"),
    ovn_timeout: Seconds = (DB, "ovn-timeout", "60", Active, "Timeout of a database request, in seconds"),
    ovsdb_con_timeout: Seconds = (DB, "ovsdb-con-timeout", "3", Active, "Timeout for connecting to a database, in seconds"),
    ovsdb_con_maxretry: Number = (DB, "ovsdb-con-maxretry", "60", Inert(&[], "connections are retried indefinitely while /readyz reports the failure; remove the flag"),
      "Maximum number of connection attempts"),
    ovsdb_inactivity_timeout: Seconds = (DB, "ovsdb-inactivity-timeout", "10", Active,
      "Idle time before a database connection is probed, in seconds; must exceed --ovsdb-con-timeout"),
    tls_directory: Text = (DB, "tls-directory", "", Active,
      "Directory of the database certificates. Defaults to env WEIR_TLS_DIRECTORY or /var/run/tls (Weir only)"),
    kubeconfig: Text = (DB, "kubeconfig", "", Active,
      "Kubeconfig file. Defaults to the pod's service account, with KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT"),
    default_ls: Text = (TOPO, "default-ls", "ovn-default", Active, "Name of the default subnet"),
    default_cidr: Text = (TOPO, "default-cidr", "10.16.0.0/16", Active,
      "CIDR of the default subnet, `v4`, `v6` or `v4,v6`"),
    default_gateway: Text = (TOPO, "default-gateway", "", Active, "Gateway of the default subnet. Defaults to its first address"),
    default_gateway_check: Bool = (TOPO, "default-gateway-check", "true", Active,
      "Check that the default subnet's gateway is reachable before a pod starts"),
    default_logical_gateway: Bool = (TOPO, "default-logical-gateway", "false", Active,
      "Use a logical gateway for the default subnet if it is an underlay"),
    default_exclude_ips: Text = (TOPO, "default-exclude-ips", "", Active,
      "Addresses of the default subnet to exclude from allocation, `a,b..c`"),
    default_u2o_interconnection: Bool = (TOPO, "default-u2o-interconnection", "false", Active,
      "Connect the default underlay subnet with overlay subnets"),
    cluster_router: Text = (TOPO, "cluster-router", "ovn-cluster", Active, "Name of the default VPC and its router"),
    node_switch: Text = (TOPO, "node-switch", "join", Active, "Name of the join subnet, which connects nodes to the overlay"),
    node_switch_cidr: Text = (TOPO, "node-switch-cidr", "100.64.0.0/16", Active,
      "CIDR of the join subnet, with the same IP families as --default-cidr"),
    node_switch_gateway: Text = (TOPO, "node-switch-gateway", "", Active,
      "Gateway of the join subnet. Defaults to its first address"),
    service_cluster_ip_range: Text = (TOPO, "service-cluster-ip-range", "10.96.0.0/12", Active,
      "Service CIDR, as configured on the API server"),
    network_type: Text = (TOPO, "network-type", "geneve", Active,
      "Tunnel type: geneve, vxlan or stt; `vlan` makes the default subnet an underlay"),
    default_provider_name: Text = (TOPO, "default-provider-name", "provider", Active,
      "Name of the default provider network"),
    default_interface_name: Text = (TOPO, "default-interface-name", "", Active,
      "Host interface of the default provider network"),
    default_exchange_link_name: Bool = (TOPO, "default-exchange-link-name", "false", Active,
      "Swap the names of the host interface and its OVS bridge"),
    default_vlan_name: Text = (TOPO, "default-vlan-name", "ovn-vlan", Active, "Name of the default Vlan"),
    default_vlan_id: Number = (TOPO, "default-vlan-id", "1", Active, "VLAN ID of the default Vlan"),
    pod_nic_type: Text = (TOPO, "pod-nic-type", "veth-pair", Active, "Pod interface type: veth-pair or internal-port"),
    datapath_type: Text = (TOPO, "datapath-type", "", Active,
      "The nodes' OVS datapath: system or netdev. Defaults to env OVS_DATAPATH_TYPE (Weir only)"),
    overlay_mtu: Text = (TOPO, "overlay-mtu", "", Active,
      "The daemons' --mtu, if that is set. Defaults to env OVERLAY_MTU (Weir only)"),
    flow_based_tunnels: Bool = (TOPO, "flow-based-tunnels", "false", Active,
      "The nodes use flow-based tunnels; the chart's networking.flowBasedTunnels sets it (Weir only)"),
    non_primary_cni_mode: Bool = (TOPO, "non-primary-cni-mode", "false", Active,
      "Serve only the interfaces that Multus asks for; the chart's networking.secondary sets it"),
    previous_pod_cidrs: Text = (TOPO, "previous-pod-cidrs", "", Active,
      "The pod ranges of the plugin from which the cluster is switching. Defaults to env WEIR_PREVIOUS_POD_CIDRS (Weir only)"),
    cluster_tcp_loadbalancer: Text = (LB, "cluster-tcp-loadbalancer", "cluster-tcp-loadbalancer", Active,
      "Name of the TCP load balancer"),
    service_shards: Text = (LB, "service-shards", "auto", Active,
      "Divide the default VPC's TCP Services among this many load balancers, up to 255. With OVN 26.03, auto is 64 from 256 Services on (Weir only)"),
    cluster_udp_loadbalancer: Text = (LB, "cluster-udp-loadbalancer", "cluster-udp-loadbalancer", Active,
      "Name of the UDP load balancer"),
    cluster_sctp_loadbalancer: Text = (LB, "cluster-sctp-loadbalancer", "cluster-sctp-loadbalancer", Active,
      "Name of the SCTP load balancer"),
    cluster_tcp_session_loadbalancer: Text = (LB, "cluster-tcp-session-loadbalancer", "cluster-tcp-session-loadbalancer", Active,
      "Name of the TCP load balancer with session affinity"),
    cluster_udp_session_loadbalancer: Text = (LB, "cluster-udp-session-loadbalancer", "cluster-udp-session-loadbalancer", Active,
      "Name of the UDP load balancer with session affinity"),
    cluster_sctp_session_loadbalancer: Text = (LB, "cluster-sctp-session-loadbalancer", "cluster-sctp-session-loadbalancer", Active,
      "Name of the SCTP load balancer with session affinity"),
    enable_lb: Bool = (FEAT, "enable-lb", "true", Active,
      "Serve ClusterIPs with OVN load balancers; false leaves them to kube-proxy"),
    drop_invalid_packets: Bool = (FEAT, "drop-invalid-packets", "true", Active,
      "Only true is accepted: OVN drops the packets that conntrack finds invalid, wherever that is safe"),
    enable_np: Bool = (FEAT, "enable-np", "true", Active, "Enforce NetworkPolicies"),
    enable_anp: Bool = (FEAT, "enable-anp", "true", Inert(&[], "cluster-wide policies are always enforced; remove the flag"),
      "Cluster-wide policies are enforced whenever their CRDs exist (Kube-OVN: false)"),
    np_enforcement: Text = (FEAT, "np-enforcement", "standard", Active,
      "NetworkPolicy enforcement: standard or lax"),
    enable_eip_snat: Bool = (FEAT, "enable-eip-snat", "true", Active,
      "Enable the eip and snat pod annotations and the ConfigMap ovn-external-gw-config"),
    enable_external_vpc: Bool = (FEAT, "enable-external-vpc", "false", Active,
      "Show the logical routers of other systems, such as OpenStack, as Vpc objects"),
    enable_ecmp: Bool = (FEAT, "enable-ecmp", "false", Active, "Use ECMP across the gateway nodes of centralized subnets"),
    keep_vm_ip: Bool = (FEAT, "keep-vm-ip", "true", Active,
      "Keep the IP addresses of KubeVirt VMs across restarts"),
    enable_lb_svc: Bool = (FEAT, "enable-lb-svc", "false", Active,
      "Give LoadBalancer Services with the annotation attachmentprovider an address of that provider's Subnet"),
    enable_ovn_lb_prefer_local: Bool = (FEAT, "enable-ovn-lb-prefer-local", "false", Active,
      "Serve LoadBalancer IPs in OVN too, preferring local backends with externalTrafficPolicy Local"),
    enable_metrics: Bool = (FEAT, "enable-metrics", "true", Active, "Serve /metrics"),
    enable_dns_name_resolver: Bool = (FEAT, "enable-dns-name-resolver", "false", Inert(&[], POLICY), "Resolve domain names in policies"),
    enable_ovn_ipsec: Bool = (FEAT, "enable-ovn-ipsec", "false", Active,
      "Leave room for IPsec in the MTU that DHCP announces; the chart's ipsec.enabled sets it and encrypts the tunnels"),
    cert_manager_ipsec_cert: Bool = (FEAT, "cert-manager-ipsec-cert", "false", Active,
      "Must be false: ovn-central signs the IPsec certificates"),
    enable_live_migration_optimize: Bool = (FEAT, "enable-live-migration-optimize", "true", Inert(&[], "remove the flag"),
      "The ports of a KubeVirt VM always follow its live migration"),
    enable_port_security: Bool = (FEAT, "enable-port-security", "true", Active,
      "Only true is accepted; a pod's annotation port_security turns it off (Weir only)"),
    ls_dnat_mod_dl_dst: Bool = (FEAT, "ls-dnat-mod-dl-dst", "true", Active, "NB_Global option ls_dnat_mod_dl_dst"),
    ls_ct_skip_dst_lport_ips: Bool = (FEAT, "ls-ct-skip-dst-lport-ips", "true", Active, "NB_Global option ls_ct_skip_dst_lport_ips"),
    node_local_dns_ip: Text = (FEAT, "node-local-dns-ip", "", Active, "Comma-separated IP addresses of the node-local DNS cache"),
    enable_flow_records: Bool = (FEAT, "enable-flow-records", "false", Active,
      "Sample ACLs and serve flow records. Defaults to env WEIR_FLOWS (Weir only)"),
    flow_sample_percent: Text = (FEAT, "flow-sample-percent", "", Active,
      "Record this share of the allowed connections, 1 to 100. Defaults to env WEIR_FLOW_SAMPLE_PERCENT, or 100 (Weir only)"),
    enable_stateless_pods: Bool = (FEAT, "enable-stateless-pods", "false", Inert(&[], "every connection is tracked; remove the flag"),
      "Every connection is tracked, so that a new policy can end it (Weir only)"),
    probe_source_ips: Text = (FEAT, "probe-source-ips", "", Active,
      "The source addresses, one per family, that a service mesh gives the kubelet's probes. NetworkPolicies admit them (Weir only)"),
    webhook_port: Text = (FEAT, "webhook-port", "", Active,
      "Serve the admission webhook on this port. Defaults to env WEIR_WEBHOOK_PORT (Weir only)"),
    webhook_route: Text = (FEAT, "webhook-route", "", Active,
      "The route from the API server to the webhook that is tried first: direct or service. Defaults to env WEIR_WEBHOOK_ROUTE, or direct (Weir only)"),
    webhook_ordering: Text = (FEAT, "webhook-ordering", "", Inert(&["any"], "manifests apply in any order; remove the flag"),
      "The webhook only warns about missing references and deletions of used objects (Weir only)"),
    skip_conntrack_dst_cidrs: Text = (FEAT, "skip-conntrack-dst-cidrs", "", Active,
      "Must be empty: OVN cannot let destinations bypass conntrack"),
    external_gateway_config_ns: Text = (EXT, "external-gateway-config-ns", "kube-system", Active,
      "Namespace of the external gateway's ConfigMap"),
    external_gateway_switch: Text = (EXT, "external-gateway-switch", "external", Active, "External subnet for Vpcs with enableExternal and for OvnEips that do not specify one"),
    external_gateway_net: Text = (EXT, "external-gateway-net", "external", Active,
      "Physical network of the external subnet, if it has no Vlan"),
    external_gateway_vlanid: Number = (EXT, "external-gateway-vlanid", "0", Active, "VLAN ID of the external network; 0 is untagged"),
    worker_num: Number = (TIME, "worker-num", "3", Inert(&[], "a single pipeline batches all work; remove the flag"),
      "Workers per queue"),
    gc_interval: Seconds = (TIME, "gc-interval", "360", Inert(&[], PERIODIC), "Seconds between garbage collections"),
    inspect_interval: Seconds = (TIME, "inspect-interval", "20", Inert(&[], PERIODIC), "Seconds between inspections of pods"),
    nodepg_probe_time: Minutes = (TIME, "nodepg-probe-time", "1", Inert(&[], PERIODIC),
      "Minutes between refreshes of node port groups"),
    bfd_min_tx: Number = (TIME, "bfd-min-tx", "100", Active, "Minimum BFD transmit interval to external gateways, in milliseconds"),
    bfd_min_rx: Number = (TIME, "bfd-min-rx", "100", Active, "Minimum BFD receive interval from external gateways, in milliseconds"),
    detect_mult: Number = (TIME, "detect-mult", "3", Active, "Number of missed BFD packets after which an external gateway is down"),
    cust_crd_retry_min_delay: Seconds = (TIME, "cust-crd-retry-min-delay", "1", Inert(&[], RETRY), "Minimum retry delay, in seconds"),
    cust_crd_retry_max_delay: Seconds = (TIME, "cust-crd-retry-max-delay", "20", Inert(&[], RETRY), "Maximum retry delay, in seconds"),
    northd_backoff_interval_ms: Number = (TIME, "northd-backoff-interval-ms", "100", Active,
      "How long ovn-northd batches changes, in milliseconds; 0 disables batching (Weir only)"),
    vpc_namespaces: Text = (TENANTS, "vpc-namespaces", "", Active,
      "Only enforce is accepted: a Vpc refuses the namespaces that it does not list (Weir only)"),
    admission_policies: Bool = (TENANTS, "admission-policies", "true", Active,
      "Whether the cluster has the chart's admission policies, without which restricted namespaces get no addresses. The chart sets it (Weir only)"),
    flow_budget: Number = (TENANTS, "flow-budget", "60000", Active,
      "The most estimated flows per node for one policy, or one Service of a restricted namespace; 0 is no limit (Weir only)"),
    namespace_flow_budget: Number = (TENANTS, "namespace-flow-budget", "80000", Active,
      "The most estimated flows per node for all of them in one restricted namespace; others get a warning. 0 is no limit (Weir only)"),
    tenant_flow_budget: Number = (TENANTS, "tenant-flow-budget", "8000", Active,
      "In a restricted namespace, the most estimated flows for one policy or Service, and for the CIDRs and ports of all its policies; 0 is no limit (Weir only)"),
    namespace_change_rate: Number = (TENANTS, "namespace-change-rate", "2000", Active,
      "How many estimated flows a restricted namespace may change each second; 0 is no limit (Weir only)"),
    pod_conntrack_limit: Number = (TENANTS, "pod-conntrack-limit", "0", Active,
      "The most tracked connections of any pod's port; with 0, only restricted namespaces are limited (Weir only)"),
    control_plane_rate: Number = (TENANTS, "control-plane-rate", "1000", Active,
      "Packets per second and class that a switch or router may send to a node's ovn-controller; 0 is no limit (Weir only)"),
    image: Text = (IMG, "image", "", Active, "Weir's image, which NAT and egress gateway pods run"),
    frr_image: Text = (IMG, "frr-image", "", Inert(&[], "egress gateways do not run BGP; remove the flag"),
      "Image of generated FRR pods"),
    enable_pprof: Bool = (DIAG, "enable-pprof", "false", Inert(&[], "there is no pprof endpoint; use `weir status` or perf"),
      "Enable the Go profiler"),
    pprof_port: Number = (DIAG, "pprof-port", "10660", Active, "Port of /metrics, /healthz, /livez and /readyz"),
    secure_serving: Bool = (DIAG, "secure-serving", "false", Active,
      "Serve metrics over TLS and authorize clients through the API server"),
    tls_min_version: Text = (DIAG, "tls-min-version", "", Active, "Minimum TLS version for metrics: TLS12 or TLS13"),
    tls_max_version: Text = (DIAG, "tls-max-version", "", Active, "Maximum TLS version for metrics"),
    tls_cipher_suites: Text = (DIAG, "tls-cipher-suites", "", Active, "Comma-separated TLS 1.2 cipher suites for metrics"),
    diagnostics_socket: Text = (DIAG, "diagnostics-socket", "/run/kube-ovn/controller.sock", Active,
      "Unix socket of the JSON-RPC diagnostics API; env WEIR_DIAGNOSTICS_SOCKET (Weir only)"),
    leader_elect_lease_duration: Seconds = (LEAD, "leader-elect-lease-duration", "15s", Active,
      "How long followers wait before taking over an unrenewed Lease (Kube-OVN: 30s)"),
    leader_elect_renew_deadline: Seconds = (LEAD, "leader-elect-renew-deadline", "10s", Active,
      "How long the leader retries renewing the Lease before it stands by (Kube-OVN: 20s)"),
    leader_elect_retry_period: Seconds = (LEAD, "leader-elect-retry-period", "2s", Active,
      "Interval between attempts to acquire or renew the Lease (Kube-OVN: 6s)"),
    standby: Bool = (LEAD, "standby", "false", Active,
      "Never lead, and so never write; `weir plan` shows what a leader would change (Weir only)"),
    verbosity: Number = (LOG, "v", "0", Active,
      "Log verbosity: 0-3 info, 4-5 debug, 6 or more trace. Env WEIR_LOG overrides it with a filter such as `info,controller::kube::watch=debug`"),
    log_filter: Text = (LOG, "log-filter", "", Active, "Log filter, which overrides -v. Defaults to env WEIR_LOG (Weir only)"),
    log_format: Text = (LOG, "log-format", "text", Active, "Log format: text or json; env WEIR_LOG_FORMAT (Weir only)"),
    log_perm: Text = (LOG, "log-perm", "640", Inert(&[], KLOG), "Permissions of the log file"),
    logtostderr: Bool = (LOG, "logtostderr", "true", Klog, "klog: log to standard error"),
    alsologtostderr: Bool = (LOG, "alsologtostderr", "false", Klog, "klog: log to standard error too"),
    log_file: Text = (LOG, "log_file", "", Klog, "klog: log file"),
    log_file_max_size: Number = (LOG, "log_file_max_size", "1800", Klog, "klog: size of the log file, MB"),
    log_dir: Text = (LOG, "log_dir", "", Klog, "klog: log directory"),
    log_backtrace_at: Text = (LOG, "log_backtrace_at", "", Klog, "klog: backtrace at file:line"),
    stderrthreshold: Text = (LOG, "stderrthreshold", "2", Klog, "klog: severity that goes to standard error"),
    alsologtostderrthreshold: Text = (LOG, "alsologtostderrthreshold", "0", Klog, "klog: severity that also goes to standard error"),
    legacy_stderr_threshold_behavior: Bool = (LOG, "legacy_stderr_threshold_behavior", "true", Klog, "klog: legacy handling of stderrthreshold"),
    one_output: Bool = (LOG, "one_output", "false", Klog, "klog: write each line once"),
    skip_headers: Bool = (LOG, "skip_headers", "false", Klog, "klog: omit line headers"),
    skip_log_headers: Bool = (LOG, "skip_log_headers", "false", Klog, "klog: omit log file headers"),
    add_dir_header: Bool = (LOG, "add_dir_header", "false", Klog, "klog: include the directory in line headers"),
    vmodule: Text = (LOG, "vmodule", "", Klog, "klog: verbosity per module; use env WEIR_LOG"),
}
