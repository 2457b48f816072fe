//! The released form of a part of [`Config`].

use crate::model::config::Config;
use crate::pipeline::Core;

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

impl From<&Config> for Datapath {
    fn from(config: &Config) -> Self {
        let Config { userspace, encrypted, secondary, mtu, service_shards, provider_pools, flows, .. } =
            *config;
        Self { userspace, encrypted, secondary, mtu, service_shards, provider_pools, flows }
    }
}

impl From<Datapath> for Config {
    fn from(datapath: Datapath) -> Self {
        let Datapath { userspace, encrypted, secondary, mtu, service_shards, provider_pools, flows } =
            datapath;
        Self {
            userspace,
            encrypted,
            secondary,
            mtu,
            service_shards,
            provider_pools,
            flows,
            ..Self::default()
        }
    }
}

impl Core {
    /// Describes the nodes' datapath to a core from [`Core::new`], before the first input.
    #[must_use]
    pub fn with_datapath(mut self, datapath: Datapath) -> Self {
        self.world.config = Config { base: self.world.config.base.clone(), ..datapath.into() }.into();
        self.world.stores_mut().config = self.world.config.clone();
        self
    }
}
