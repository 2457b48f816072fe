//! How many addresses Subnets and IPPools have left.

use crds::{Count, IpPool, Subnet};
use serde::Serialize;

use crate::cluster::MetaExt;

/// The addresses of one family in a Subnet or IPPool. IPv6 counts can exceed any integer.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Usage {
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) family: &'static str,
    pub(crate) used: f64,
    pub(crate) available: f64,
}

impl Usage {
    /// From 0 to 1.
    pub(crate) fn fraction(&self) -> f64 {
        if self.available == 0.0 { 1.0 } else { self.used / (self.used + self.available) }
    }
}

/// The fullest first.
pub(super) fn of(subnets: &[Subnet], pools: &[IpPool]) -> Vec<Usage> {
    let mut all = Vec::new();
    let mut add = |kind: &str, name: String, family, used: Count, available: Count, always: bool| {
        let (used, available) = (used.get() as f64, available.get() as f64);
        if used + available > 0.0 || always {
            all.push(Usage { kind: kind.to_owned(), name, family, used, available });
        }
    };
    for Subnet { metadata, spec, status } in subnets {
        // A subnet whose addresses are all excluded has neither used nor available ones.
        let ready = status.conditions.iter().any(|it| it.r#type == "Ready" && it.status == "True");
        let [v4, v6] = ['.', ':'].map(|separator| ready && spec.cidr_block.contains(separator));
        add("Subnet", metadata.full_name(), "IPv4", status.v4_using_ips, status.v4_available_ips, v4);
        add("Subnet", metadata.full_name(), "IPv6", status.v6_using_ips, status.v6_available_ips, v6);
    }
    for IpPool { metadata, status, .. } in pools {
        add("IPPool", metadata.full_name(), "IPv4", status.v4_using_ips, status.v4_available_ips, false);
        add("IPPool", metadata.full_name(), "IPv6", status.v6_using_ips, status.v6_available_ips, false);
    }
    all.sort_by(|a, b| b.fraction().total_cmp(&a.fraction()));
    all
}
