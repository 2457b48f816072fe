//! The core's configuration.

use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;

use super::io;

/// The validated flags. A new flag becomes a field here.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Config {
    /// The remaining flags, to which this type dereferences.
    pub base: Arc<io::Config>,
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
    /// `--enable-stateless-pods`: traffic between pods that no rule concerns is not tracked.
    pub stateless_pods: bool,
    /// `WEIR_IMAGE_PULL_SECRETS`: the Secrets that generated pods name, each in its own namespace.
    pub pull_secrets: Vec<String>,
    /// `WEIR_CLUSTER_DNS`: the DNS servers that the kubelets give to pods.
    pub nameservers: Vec<IpAddr>,
    /// `--probe-source-ips`.
    pub probe_sources: Vec<IpAddr>,
}

impl Deref for Config {
    type Target = io::Config;

    fn deref(&self) -> &io::Config {
        &self.base
    }
}

impl From<io::Config> for Config {
    fn from(base: io::Config) -> Self {
        Self { base: Arc::new(base), ..Self::default() }
    }
}
