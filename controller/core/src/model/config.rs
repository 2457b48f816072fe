//! The core's configuration.

use std::net::IpAddr;
use std::sync::Arc;

use super::isolation::Isolation;

/// The validated flags and environment variables.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// `--cluster-router`.
    pub cluster_router: Arc<str>,
    /// `--node-switch` and its CIDR (dual string) and gateway (dual, maybe empty).
    pub node_switch: Arc<str>,
    pub node_switch_cidr: Arc<str>,
    pub node_switch_gateway: Arc<str>,
    /// `--default-ls`, CIDR, gateway, excludes.
    pub default_ls: Arc<str>,
    pub default_cidr: Arc<str>,
    pub default_gateway: Arc<str>,
    pub default_exclude_ips: Arc<str>,
    /// `--default-gateway-check`.
    pub default_gateway_check: bool,
    /// `--external-gateway-switch`: the external network of `enableExternal`.
    pub external_gateway_switch: Arc<str>,
    /// `--external-gateway-net` and `--external-gateway-vlanid`: the physical network of
    /// that switch where its Subnet names no Vlan.
    pub external_gateway_net: Arc<str>,
    pub external_gateway_vlan: u16,
    /// `--external-gateway-config-ns`.
    pub external_gateway_config_ns: Arc<str>,
    /// `--enable-eip-snat`.
    pub enable_eip_snat: bool,
    /// The controller's namespace, which holds its settings and most generated workloads.
    pub namespace: Arc<str>,
    /// `--image`: the image of gateway pods.
    pub image: Arc<str>,
    /// `--bfd-min-tx`, `--bfd-min-rx`, in milliseconds, and `--detect-mult`.
    pub bfd_min_tx: u32,
    pub bfd_min_rx: u32,
    pub bfd_detect_mult: u32,
    /// `--service-cluster-ip-range` (dual string).
    pub service_cluster_ip_range: Arc<str>,
    /// `--network-type`.
    pub network_type: Arc<str>,
    /// `--pod-nic-type`.
    pub pod_nic_type: Arc<str>,
    /// `--enable-lb`.
    pub enable_lb: bool,
    /// Names of the default VPC's load balancers: TCP, UDP and SCTP, without and with session affinity.
    pub cluster_load_balancers: [[Arc<str>; 3]; 2],
    /// `--enable-ovn-lb-prefer-local`.
    pub lb_prefer_local: bool,
    /// `--enable-np`.
    pub enable_np: bool,
    /// `--np-enforcement=lax`.
    pub np_lax: bool,
    pub underlay: DefaultUnderlay,
    /// `--enable-ecmp`.
    pub enable_ecmp: bool,
    /// `--keep-vm-ip`: a VM's ports are named after the VM and outlive its pods.
    pub keep_vm_ip: bool,
    /// `--ls-dnat-mod-dl-dst`, `--ls-ct-skip-dst-lport-ips`.
    pub ls_dnat_mod_dl_dst: bool,
    pub ls_ct_skip_dst_lport_ips: bool,
    /// `--node-local-dns-ip`, comma list, may be empty.
    pub node_local_dns_ip: Arc<str>,
    /// `NB_Global options:northd-backoff-interval-ms`.
    pub northd_backoff_ms: u32,
    /// `--datapath-type`: whether the datapath is OVS's userspace one. `None` selects rows that suit both.
    pub userspace: Option<bool>,
    /// `--enable-ovn-ipsec`.
    pub encrypted: bool,
    /// `--flow-based-tunnels`: the nodes have one tunnel port for all peers, and so no BFD between them.
    pub flow_based_tunnels: bool,
    /// `--non-primary-cni-mode`: another plugin gives pods their default interface.
    pub secondary: bool,
    /// `--previous-pod-cidrs`: the ranges of the plugin from which the cluster is switching.
    pub previous_pod_cidrs: Vec<ipnet::IpNet>,
    /// `--overlay-mtu`: the MTU of overlay pods, unless the nodes derive it.
    pub mtu: Option<u16>,
    /// `--service-shards`: how many load balancers share the default VPC's plain TCP Services. 0 is none.
    pub service_shards: u8,
    /// `--service-shards=auto`: the number of Services decides instead.
    pub automatic_shards: bool,
    /// `--enable-lb-svc`: a Service's annotation `attachmentprovider` selects its pool.
    pub provider_pools: bool,
    /// `--enable-flow-records`: connections that no rule decides about are recorded too.
    pub flows: bool,
    /// `--flow-sample-percent`: the share of allowed connections that are recorded, unless all are.
    pub sample_percent: Option<u8>,
    /// `WEIR_IMAGE_PULL_SECRETS`: the Secrets that generated pods name, each in its own namespace.
    pub pull_secrets: Vec<String>,
    /// `WEIR_CLUSTER_DNS`: the DNS servers that the kubelets give to pods.
    pub nameservers: Vec<IpAddr>,
    /// `--probe-source-ips`.
    pub probe_sources: Vec<IpAddr>,
    /// What namespaces may use.
    pub isolation: Isolation,
    /// Seed of generated names and MACs: random in production, fixed in tests.
    pub seed: u64,
    /// This controller's version, for `NB_Global external_ids:kube-ovn-version`.
    pub version: Arc<str>,
}

/// The physical network of the default subnet with `--network-type=vlan`.
#[derive(Clone, Debug, Default)]
pub struct DefaultUnderlay {
    /// `--default-provider-name`, also the provider of any Vlan that names none.
    pub provider: Arc<str>,
    /// `--default-interface-name`.
    pub interface: Arc<str>,
    /// `--default-exchange-link-name`.
    pub exchange_link_name: bool,
    /// `--default-vlan-name`.
    pub vlan: Arc<str>,
    /// `--default-vlan-id`.
    pub vlan_id: u16,
    /// `--default-logical-gateway`.
    pub logical_gateway: bool,
    /// `--default-u2o-interconnection`.
    pub u2o: bool,
}
