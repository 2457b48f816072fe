//! How the nodes forward packets, as far as OVN's rows depend on it.

/// The controller's settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Datapath {
    /// `OVS_DATAPATH_TYPE`: whether it is OVS's userspace one. `None` selects rows that suit both.
    pub userspace: Option<bool>,
    /// `--enable-ovn-ipsec`.
    pub encrypted: bool,
    /// `--non-primary-cni-mode`: another plugin gives pods their default interface.
    pub secondary: bool,
    /// `OVERLAY_MTU`: the MTU of overlay pods, unless the nodes derive it.
    pub mtu: Option<u16>,
    /// `--service-shards`: how many load balancers share the default VPC's plain TCP Services. 0 is none.
    pub service_shards: u8,
    /// `--enable-lb-svc`: a Service's annotation `attachmentprovider` selects its pool.
    pub provider_pools: bool,
    /// `WEIR_FLOWS`: connections that no rule decides about are recorded too.
    pub flows: bool,
}
