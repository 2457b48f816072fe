//! NIC settings that change while it is in a userspace datapath bridge.
//!
//! There the kernel still receives the NIC's traffic and would deliver each packet twice. A strict reverse-path
//! filter stops IPv4, since all routes point to the bridge, and IPv6 is disabled on the NIC. Checksum offload must
//! be off too ([`crate::host::sys::EthtoolSocket`]). The kernel datapath needs none of this.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::host::hostnet::HostNet;
use crate::host::sys::{read_sysctl, write_sysctl};

/// The sysctls (family, name, value) of a bridged NIC.
const WANTED: [(&str, &str, &str); 2] = [("ipv4", "rp_filter", "1"), ("ipv6", "disable_ipv6", "1")];

fn path(family: &str, device: &str, name: &str) -> String {
    format!("net/{family}/conf/{device}/{name}")
}

/// A NIC's original settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Kernel settings, `<family>/<name>`.
    #[serde(default)]
    pub(crate) sysctls: BTreeMap<String, String>,
    /// The NIC computed checksums.
    #[serde(default)]
    pub(crate) tx_checksum: bool,
    /// NetworkManager managed it.
    #[serde(default)]
    pub(crate) managed: bool,
}

impl Settings {
    /// Reads a NIC's current settings.
    pub(super) async fn of(host: &HostNet, device: &str) -> Self {
        let name = device.to_owned();
        let read = move || {
            let values = WANTED.iter().filter_map(|(family, key, _)| {
                Some((format!("{family}/{key}"), read_sysctl(&path(family, &name, key))?))
            });
            values.collect::<BTreeMap<String, String>>()
        };
        // Sysctls that cannot be read are never changed.
        let sysctls = host.namespace.run_async(read).await.unwrap_or_default();
        Self { sysctls, tx_checksum: host.ethtool.tx_checksum(device).unwrap_or(false), managed: false }
    }

    async fn set(host: &HostNet, device: &str, values: Vec<(String, String)>) -> std::io::Result<()> {
        let name = device.to_owned();
        let write = move || {
            for (key, value) in values {
                if let Some((family, key)) = key.split_once('/') {
                    write_sysctl(&path(family, &name, key), &value)?;
                }
            }
            Ok(())
        };
        host.namespace.run_async(write).await.and_then(|result| result)
    }

    /// Isolates a bridged NIC from the host stack. IPv6 is disabled only if `ipv6`, so that a NIC without it can
    /// still be configured.
    pub(super) async fn silence(&self, host: &HostNet, device: &str, ipv6: bool) -> std::io::Result<()> {
        let known = |family: &str, key: &str| self.sysctls.contains_key(&format!("{family}/{key}"));
        let values =
            WANTED.iter().filter(|(family, key, _)| known(family, key) && (ipv6 || *family == "ipv4"));
        let values = values.map(|(family, key, value)| (format!("{family}/{key}"), (*value).to_owned()));
        Self::set(host, device, values.collect()).await
    }

    /// Whether IPv6 was re-enabled, which suggests that addresses are about to be added.
    pub(super) async fn is_ipv6_on(&self, host: &HostNet, device: &str) -> bool {
        let file = path("ipv6", device, "disable_ipv6");
        let now = host.namespace.run_async(move || read_sysctl(&file)).await;
        self.sysctls.contains_key("ipv6/disable_ipv6") && now.is_ok_and(|now| now.as_deref() == Some("0"))
    }

    /// Restores the original sysctls, enabling IPv6 if `ipv6`.
    pub(super) async fn restore(&self, host: &HostNet, device: &str, ipv6: bool) -> std::io::Result<()> {
        let mut values: BTreeMap<String, String> = self.sysctls.clone();
        if ipv6 {
            values.insert("ipv6/disable_ipv6".to_owned(), "0".to_owned());
        }
        Self::set(host, device, values.into_iter().collect()).await
    }

    /// Restores checksum offload. Call it after detaching the NIC.
    pub(super) fn restore_offload(&self, host: &HostNet, device: &str) -> std::io::Result<()> {
        if self.tx_checksum && !host.ethtool.tx_checksum(device)? {
            host.ethtool.set_tx_checksum(device, true)?;
        }
        Ok(())
    }
}
