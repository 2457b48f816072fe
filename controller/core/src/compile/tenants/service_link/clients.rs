//! The clients in the default VPC that may reach exported Services.

use std::sync::Arc;

use crds::ExportClients;

use super::{filters, settings};
use crate::compile::build::acl::Addresses;
use crate::compile::build::report::{Outcome, invalid};
use crate::compile::build::rows;
use crate::compile::external::steering;
use crate::compile::lookup::pods;
use crate::compile::view::View;
use crate::model::compiled::{Facts, LINK_SET};
use crate::model::projected::SharedUnit;
use crate::model::strings::digest;

fn sets(namespace: &str) -> String {
    format!("{LINK_SET}clients_{}", digest(&namespace))
}

/// Asks for the address sets of a namespace's pods, and returns their common name.
pub(in crate::compile) fn need_sets(namespace: &str, facts: &mut Facts) -> String {
    rows::need(facts, SharedUnit::LinkClients(namespace.into()));
    sets(namespace)
}

pub(super) fn check(clients: &ExportClients) -> Outcome {
    if let Some(name) = clients.namespaces.iter().find(|name| !settings::is_label(name.trim())) {
        return invalid(format!("serviceLink.exportTo.namespaces: {name:?} is not the name of a namespace"));
    }
    match clients.cidrs.iter().find(|text| rows::parse_net(text).is_none()) {
        Some(text) => invalid(format!("serviceLink.exportTo.cidrs: {text:?} is not a CIDR")),
        None => Ok(()),
    }
}

/// The addresses of the clients of a link or a routed class.
pub(in crate::compile) fn addresses(
    view: &dyn View,
    clients: &ExportClients,
    facts: &mut Facts,
) -> Addresses {
    let mut addresses = Addresses::default();
    addresses.sets.extend(clients.namespaces.iter().map(|name| need_sets(name.trim(), facts)));
    addresses.cidrs.extend(clients.cidrs.iter().filter_map(|text| rows::parse_net(text)));
    if clients.host_network {
        // The daemons give a node's own connections its join address, and keep forwarded ones from getting it.
        addresses.cidrs.extend(steering::cidrs(view, &view.config().node_switch));
    }
    addresses
}

/// The unit of [`SharedUnit::LinkClients`]. An address in another VPC could be anyone's in the default VPC.
pub(in crate::compile) fn compile(view: &dyn View, namespace: &Arc<str>, facts: &mut Facts) {
    let sets = sets(namespace);
    filters::address_sets(&sets, facts);
    for pod in view.stores().pods_in(namespace) {
        let addresses = pods::addresses_in(view, namespace, &pod, &view.config().cluster_router);
        facts.entries.extend(addresses.into_iter().map(|ip| rows::address(&sets, ip)));
    }
}
