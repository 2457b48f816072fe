//! What the controller publishes about service links.

use anyhow::Result;
use crds::service_link::{ExportedPort, VIP_PREFIX};
use crds::{Vip, keys};
use ipnet::IpNet;

use super::{Cluster, MetaExt};

pub(crate) struct ServiceLink {
    pub(crate) vpc: String,
    pub(crate) node: String,
    /// Its addresses in the default VPC.
    pub(crate) addresses: Vec<String>,
    pub(crate) ports: Vec<ExportedPort>,
}

impl ServiceLink {
    fn of(Vip { metadata, status, .. }: Vip) -> Option<Self> {
        Some(Self {
            vpc: metadata.name().strip_prefix(VIP_PREFIX)?.into(),
            node: metadata.annotation(keys::SERVICE_LINK_NODE)?.into(),
            addresses: [status.v4_ip, status.v6_ip].into_iter().filter(|ip| !ip.is_empty()).collect(),
            ports: serde_json::from_str(metadata.annotation(keys::SERVICE_LINK_PORTS)?).ok()?,
        })
    }
}

impl Cluster {
    pub(crate) fn service_link(&self, vpc: &str) -> Result<Option<ServiceLink>> {
        if vpc.is_empty() {
            return Ok(None);
        }
        Ok(self.find("", &format!("{VIP_PREFIX}{vpc}"))?.filter(is_link).and_then(ServiceLink::of))
    }

    pub(crate) fn service_links(&self) -> Result<Vec<ServiceLink>> {
        let vips = self.select_all("labelSelector", keys::SERVICE_LINK_LABEL)?;
        Ok(vips.into_iter().filter_map(ServiceLink::of).collect())
    }
}

fn is_link(vip: &Vip) -> bool {
    vip.metadata.label(keys::SERVICE_LINK_LABEL).is_some()
}

/// The ranges that links use unless their Subnet has others.
pub(crate) fn default_ranges() -> impl Iterator<Item = IpNet> {
    ["100.65.0.0/16", "fd00:100:65::/112"].into_iter().flat_map(str::parse)
}

pub(crate) fn overlap_warning(in_use: &[IpNet]) -> Option<String> {
    default_ranges().find_map(|range| {
        let network = in_use.iter().find(|network| crds::net::overlap(&range, network))?;
        Some(format!(
            "{network} overlaps {range}, the default of service links; before you use them, create the Subnet {} with \
             another range",
            crds::service_link::SUBNET
        ))
    })
}
