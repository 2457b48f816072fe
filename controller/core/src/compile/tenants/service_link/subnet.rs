//! The Subnet of the default VPC in which each link has its addresses. The first link creates it.

use crds::net::Family;
use crds::service_link::SUBNET;
use ipnet::IpNet;
use serde_json::json;

use super::filters;
use crate::compile::build::report::{self, Outcome, invalid, pending};
use crate::compile::build::{acl, rows};
use crate::compile::external::steering;
use crate::compile::view::View;
use crate::model::compiled::{Facts, Fields, Gate, Kind, KubeFact, ObjectRef, RowKey, Table};

/// The common name of the address sets of all links.
pub(super) const ALL_LINKS: &str = "weir_link_addresses";

/// The unit of [`crate::model::projected::SharedUnit::LinkSubnet`].
pub(in crate::compile) fn compile(view: &dyn View, facts: &mut Facts) {
    create(view, facts);
    filters::address_sets(ALL_LINKS, facts);
    if check(view).is_err() {
        return;
    }
    // A neighbor request for an unused address would be flooded to every link.
    let router = RowKey::new(Table::LogicalRouter, view.config().cluster_router.clone());
    for net in steering::cidrs(view, SUBNET) {
        let family = Family::of(&net.addr());
        let field = acl::ip(family);
        let used = format!("{field}.dst == ${}", rows::address_set(ALL_LINKS, family).key);
        filters::policy(&router, filters::ALLOW, &used, facts);
        filters::policy(&router, filters::DROP, &format!("{field}.dst == {net}"), facts);
    }
}

/// Its CIDRs, or those that it will get: one for each family of the join subnet.
pub(in crate::compile) fn cidrs(view: &dyn View) -> Vec<IpNet> {
    if view.subnet(SUBNET).is_some() {
        return steering::cidrs(view, SUBNET);
    }
    let join = steering::cidrs(view, &view.config().node_switch);
    let defaults =
        join.iter().map(|net| if net.addr().is_ipv4() { "100.65.0.0/16" } else { "fd00:100:65::/112" });
    defaults.filter_map(rows::parse_net).collect()
}

fn create(view: &dyn View, facts: &mut Facts) {
    let cidrs = Vec::from_iter(cidrs(view).iter().map(IpNet::to_string));
    if cidrs.is_empty() {
        return;
    }
    let body = json!({
        "apiVersion": crds::API_VERSION,
        "kind": "Subnet",
        "metadata": { "name": SUBNET },
        "spec": {
            "vpc": view.config().cluster_router,
            "cidrBlock": cidrs.join(","),
            "natOutgoing": true,
            "enableLb": false,
            "disableInterConnection": true,
        },
    });
    let object = ObjectRef::cluster(Kind::Subnet, SUBNET);
    facts.kube.push(KubeFact { object, uid: None, gate: Gate::Now, fields: Fields::Created(body) });
}

/// Checks that links can use it.
pub(super) fn check(view: &dyn View) -> Outcome {
    if view.subnet(SUBNET).is_none() {
        return pending(format!("creating Subnet {SUBNET}"));
    }
    let subnet = report::subnet(view, SUBNET)?;
    if *subnet.spec.vpc != *view.config().cluster_router || !subnet.spec.vlan.is_empty() || !subnet.is_ovn() {
        return invalid(format!("Subnet {SUBNET} must be an overlay subnet of the default VPC"));
    }
    Ok(())
}
