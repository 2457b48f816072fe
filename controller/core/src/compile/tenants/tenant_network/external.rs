//! A network's connection to the external network of its class.

use std::sync::Arc;

use crds::names;

use super::{Network, class, link};
use crate::compile::build::report::{Outcome, pending, problem};
use crate::compile::external::nat;
use crate::compile::tenants::quota;
use crate::compile::view::View;
use crate::compile::vpc::external;

/// The external subnet, if the network asks for it and may have it.
pub(super) fn uplink(view: &dyn View, network: &Network<'_>) -> Outcome<Option<Arc<str>>> {
    let (spec, meta) = (&network.object.spec, &network.object.meta);
    if !spec.external && !spec.nat_outgoing {
        return Ok(None);
    }
    if let Some(connected) = network.vpc.as_ref().and_then(|vpc| vpc.spec.extra_external_subnets.first()) {
        return Ok(Some(connected.as_str().into()));
    }
    let has_external =
        view.stores().class(&meta.namespace).is_some_and(|it| !it.spec.external_subnet.is_empty());
    if !has_external && !spec.external && link::leads_outside(view, network) {
        return Ok(None);
    }
    let class = class::of(view, &meta.namespace)?;
    if class.spec.external_subnet.is_empty() {
        return problem(
            class::NOT_ALLOWED,
            format!("TenantNetworkClass {} has no external network", class.meta.name),
        );
    }
    class::check_cidrs(view, class, network.nets)?;
    quota::eip(view, class, meta)?;
    Ok(Some(class.spec.external_subnet.as_str().into()))
}

/// The addresses of the router's port, once it is connected.
pub(super) fn addresses(view: &dyn View, network: &Network<'_>, subnet: &str) -> Outcome<String> {
    if let Some(obstacle) = external::obstacle(view, &network.name.as_str().into(), &subnet.into()) {
        return problem("ExternalNetworkNotReady", obstacle);
    }
    let port = view.ovn_eip(&names::router_port(&network.name, subnet));
    match port
        .and_then(|port| port.lease.clone())
        .filter(|_| nat::connected(view, &network.name, subnet).is_ok())
    {
        Some(allocation) => Ok(allocation.joined(",")),
        None => pending(format!("connecting to Subnet {subnet}")),
    }
}
