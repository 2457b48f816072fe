//! The ranges of ClusterIPs.

use std::collections::BTreeSet;

use ipnet::IpNet;

use crate::compile::view::View;
use crate::model::watched::Parsed;

/// Those of the ServiceCIDR objects and of `--service-cluster-ip-range`.
pub(in crate::compile) fn cidrs(view: &dyn View) -> BTreeSet<IpNet> {
    let flag = crds::net::parse_dual_cidrs(&view.config().service_cluster_ip_range).unwrap_or_default();
    let objects = view.stores().list::<Parsed<Vec<IpNet>>>();
    objects.flat_map(|cidr| cidr.spec.iter().copied()).chain(flag.iter()).collect()
}
