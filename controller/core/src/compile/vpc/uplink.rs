//! Lets only translated addresses cross the link between a TenantNetwork's router and the external network.
//!
//! The Vpc's unit states these ACLs, so that they commit with its port and routes, and outlive a deleted TenantNetwork.

use crds::{VpcSpec, names};

use crate::compile::build::{acl, rows};
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Kind, RowKey, Table};

/// Their tier and priority, ahead of all policies.
const RANK: (i64, i64) = (0, 32_000);

/// Drops the addresses of everything behind the router: its subnets, its peers, and the links to them.
pub(super) fn guard(view: &dyn View, router: &str, spec: &VpcSpec, external: &str, facts: &mut Facts) {
    if view.stores().tenant_of(Kind::Vpc, router).is_none() {
        return;
    }
    let subnets = view.vpc_subnets(router);
    let own = subnets.iter().flat_map(|subnet| steering::cidrs(view, subnet));
    let routed = spec.static_routes.iter().map(|route| route.cidr.as_str());
    let links = spec.vpc_peerings.iter().flat_map(|peering| peering.local_connect_ip.split(','));
    let beyond = routed.chain(links).filter_map(rows::parse_net).filter(|net| net.prefix_len() > 0);
    let switch = RowKey::new(Table::LogicalSwitch, external);
    let port = names::switch_port(external, router);
    for net in own.chain(beyond).map(|net| net.trunc()) {
        let ip = rows::ip_field(&net.addr());
        let inbound = format!("outport == {port:?} && {ip}.dst == {net}");
        let outbound = format!("inport == {port:?} && {ip}.src == {net}");
        acl::row(&switch, "to-lport", RANK, &inbound, "drop").add(facts);
        acl::row(&switch, "from-lport", RANK, &outbound, "drop").add(facts);
    }
}
