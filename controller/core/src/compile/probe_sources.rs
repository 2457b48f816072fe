//! `--probe-source-ips`: the addresses that a service mesh gives the kubelet's probes, as Istio's ambient mode does.
//!
//! Every node uses the same ones. Only TCP is admitted, and replies go to the pod's own node, so no other host can
//! complete a connection from them.

use std::net::IpAddr;

use crds::names;

use super::build::acl::Direction;
use super::build::rows::{self, DEFAULT_TIER, RULE_OWNER};
use super::policy::NODE;
use crate::compile::view::View;
use crate::model::compiled::{Facts, RowKey, Table};
use crate::model::projected::Allocation;

/// Matches the probes from one of the addresses.
pub(super) fn matching(source: &IpAddr) -> String {
    format!("{}.src == {source} && tcp", rows::ip_field(source))
}

pub(super) fn admit(view: &dyn View, node: &str, join: &Allocation, facts: &mut Facts) {
    let config = view.config();
    for source in &config.probe_sources {
        let Some(hop) = join.ips().find(|hop| hop.is_ipv4() == source.is_ipv4()) else { continue };
        let group = RowKey::new(Table::PortGroup, names::node_group(node));

        let probes = Direction::Ingress.of_group(&group, &matching(source));
        Direction::Ingress.acl(&group, (DEFAULT_TIER, NODE), &probes, "allow-related").add(facts);
        let forged = Direction::Egress.of_group(&group, &matching(source));
        Direction::Egress.acl(&group, (0, NODE), &forged, "drop").add(facts);

        let replies = format!("{} && tcp", rows::local_dns_match(&group.key, source));
        rows::policy(facts, &config.cluster_router, rows::TO_NODE, &replies, Some(hop), &[RULE_OWNER]);
    }
}
