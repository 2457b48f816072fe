//! The ports and switches of a VPC's router.

use crds::names;
use crds::scale::ROUTERS_WITHOUT_BROADCASTS;

use crate::compile::balancer;
use crate::compile::view::View;
use crate::model::compiled::{Kind, RowKey};
use crate::model::links::Link;

pub(in crate::compile) fn has_port(view: &dyn View, vpc: &str, subnet: &str) -> bool {
    view.ovn_eip(&names::router_port(vpc, subnet)).is_some_and(|port| port.row)
}

/// The switches that translate a VPC's EIPs for their own pods. An external subnet must not: the router would
/// take the replies to outside clients for new connections.
pub(in crate::compile) fn inner_switches(view: &dyn View, vpc: &str) -> Vec<RowKey> {
    let mut switches = balancer::switches(view, vpc);
    switches.retain(|switch| !has_port(view, vpc, &switch.key));
    switches
}

/// The number of routers on an external network, up to that at which its broadcasts are limited.
pub(in crate::compile) fn count_until_limited(view: &dyn View, subnet: &str) -> usize {
    let routers = view.stores().linked_objects(Kind::OvnEip, Link::RouterIn(subnet.into()));
    routers.take(ROUTERS_WITHOUT_BROADCASTS).count()
}
