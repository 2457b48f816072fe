//! Which datapath of Open vSwitch a lab uses.

use std::path::Path;

use anyhow::{Result, bail};
use serde::{Deserialize, Serialize};

use crate::run::succeeds;

/// A datapath, named as in the chart's value `networking.datapath`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub enum Datapath {
    /// It needs no kernel module.
    #[default]
    #[serde(rename = "netdev")]
    #[value(alias = "netdev")]
    Userspace,
    /// The chart's default.
    #[serde(rename = "system")]
    #[value(alias = "system")]
    Kernel,
}

impl Datapath {
    /// Its name in Open vSwitch and in the chart.
    pub fn name(self) -> &'static str {
        match self {
            Self::Userspace => "netdev",
            Self::Kernel => "system",
        }
    }

    /// The one that `WEIR_DATAPATH` names, or else the kernel's if it has the modules.
    pub(crate) fn for_new_lab() -> Result<Self> {
        let has = |module: &str| {
            Path::new("/sys/module").join(module).exists() || succeeds("modprobe", ["--quiet", module])
        };

        match std::env::var("WEIR_DATAPATH").unwrap_or_default().as_str() {
            "system" => Ok(Self::Kernel),
            "netdev" => Ok(Self::Userspace),
            "" if has("openvswitch") && has("geneve") => Ok(Self::Kernel),
            "" => Ok(Self::Userspace),
            other => bail!("WEIR_DATAPATH is system or netdev, not {other}"),
        }
    }
}
