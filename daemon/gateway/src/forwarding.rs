//! The pod's sysctls. A privileged init container writes them, and the agent checks them.

use anyhow::{Context, Result, ensure};
use crds::gateway::Config;
use crds::gateway::networks::{self, MAX_NETWORKS};
use host::sys::{read_sysctl, write_sysctl};
use ipnet::IpNet;

use crate::config::{external_interface, internal_interface};

const IPV4: &str = "ipv4/ip_forward";
const IPV6: &str = "ipv6/conf/all/forwarding";

/// The families that the pod forwards.
#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub(crate) enum Forwarding {
    None,
    Ipv4,
    Dual,
}

impl Forwarding {
    pub(crate) fn of(config: &Config) -> Self {
        let mut addresses =
            config.eips.iter().map(IpNet::addr).chain(config.external_gateways.iter().copied());
        if addresses.any(|address| address.is_ipv6()) { Self::Dual } else { Self::Ipv4 }
    }

    pub(crate) fn apply(self) -> Result<()> {
        for (name, value) in self.settings() {
            let path = format!("net/{name}");
            write_sysctl(&path, value).with_context(|| format!("cannot set {path}"))?;
            ensure!(
                read_sysctl(&path).map_or(self == Self::None, |found| found == value),
                "cannot set {path} to {value}; the init container must be privileged, Multus must have added the interface, and the kernel must have the family"
            );
        }
        Ok(())
    }

    fn settings(self) -> Vec<(String, &'static str)> {
        if self == Self::None {
            return vec![(IPV4.into(), "0"), (IPV6.into(), "0")];
        }
        let further = (0..MAX_NETWORKS).map(networks::interface);
        let present =
            further.filter(|link| read_sysctl(&format!("net/ipv4/conf/{link}/rp_filter")).is_some());
        let external: Vec<String> = [external_interface().to_owned()].into_iter().chain(present).collect();
        let mut settings = vec![(IPV4.to_owned(), "1")];
        for link in
            ["all", "default", internal_interface()].into_iter().chain(external.iter().map(String::as_str))
        {
            // The way back to a VPC source is known only to marked packets.
            settings.push((format!("ipv4/conf/{link}/rp_filter"), "0"));
        }
        for link in &external {
            // Addresses of the VPC must not show in ARP on a network that tenants share.
            settings.push((format!("ipv4/conf/{link}/arp_ignore"), "1"));
            settings.push((format!("ipv4/conf/{link}/arp_announce"), "2"));
            if self == Self::Dual {
                settings.push((format!("ipv6/conf/{link}/disable_ipv6"), "0"));
            }
        }
        if self == Self::Dual {
            settings.push((IPV6.to_owned(), "1"));
        }
        settings
    }
}

pub(crate) fn enable_accounting() -> Result<()> {
    const ACCOUNTING: &str = "net/netfilter/nf_conntrack_acct";
    write_sysctl(ACCOUNTING, "1")?;
    ensure!(read_sysctl(ACCOUNTING).is_some_and(|value| value == "1"), "failed to set {ACCOUNTING}");
    Ok(())
}
