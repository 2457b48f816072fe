//! The files of the gateway's ConfigMap that the agent applies.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use crds::bgp::{self, Routing};
use crds::gateway::bfd::{self, Group};
use crds::gateway::networks::{self, Network};
use crds::gateway::{CONFIG_KEY, Config};

use crate::config;

/// The parsed files.
pub(crate) struct Settings {
    pub(crate) config: Config,
    pub(crate) routing: Option<Routing>,
    pub(crate) bfd: Option<Group>,
    pub(crate) networks: Vec<Network>,
}

/// The contents of the files. Only the first must exist.
#[derive(PartialEq)]
pub(crate) struct Files {
    directory: PathBuf,
    config: Vec<u8>,
    routing: Option<Vec<u8>>,
    bfd: Option<Vec<u8>>,
    networks: Option<Vec<u8>>,
}

pub(crate) fn unusable(directory: &Path, name: &str) -> String {
    format!("cannot use {}", directory.join(name).display())
}

impl Files {
    pub(crate) fn read(directory: &Path) -> Result<Self> {
        let optional = |name: &str| match std::fs::read(directory.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(Some).with_context(|| unusable(directory, name)),
        };
        Ok(Self {
            directory: directory.to_owned(),
            config: std::fs::read(directory.join(CONFIG_KEY))
                .with_context(|| unusable(directory, CONFIG_KEY))?,
            routing: optional(bgp::CONFIG_KEY)?,
            bfd: optional(bfd::CONFIG_KEY)?,
            networks: optional(networks::CONFIG_KEY)?,
        })
    }

    pub(crate) fn parse(&self) -> Result<Settings> {
        let unusable = |name| unusable(&self.directory, name);
        let routing = self.routing.as_deref().map(config::parse_routing).transpose();
        let bfd = self.bfd.as_deref().map(serde_json::from_slice).transpose();
        let networks = self.networks.as_deref().map(serde_json::from_slice).transpose();
        Ok(Settings {
            config: config::parse(&self.config).with_context(|| unusable(CONFIG_KEY))?,
            routing: routing.with_context(|| unusable(bgp::CONFIG_KEY))?,
            bfd: bfd.with_context(|| unusable(bfd::CONFIG_KEY))?,
            networks: networks.with_context(|| unusable(networks::CONFIG_KEY))?.unwrap_or_default(),
        })
    }
}
