//! Chooses the node that carries a link. A move ends the link's connections, so it stays while its node works.

use std::sync::Arc;

use super::{Link, address};
use crate::compile::report::{Outcome, problem};
use crate::model::labels::Labels;
use crate::model::strings::digest;
use crate::model::watched::Node;

/// The usual labels of the nodes that run controllers. A controller that fails together with a link cannot move it.
const CENTRAL: [&str; 2] = ["kube-ovn/role", "node-role.kubernetes.io/control-plane"];

pub(super) struct Host {
    pub(super) node: Arc<str>,
    pub(super) chassis: Arc<str>,
    works: bool,
    central: bool,
}

pub(super) fn choose(link: &Link<'_>) -> Outcome<Host> {
    let view = link.view;
    let selector = link.settings.node_selector.as_ref().map(Labels::from).unwrap_or_default();
    let candidate = |name: &Arc<str>| {
        let labels = &view.stores().named::<Node>(name)?.meta.labels;
        let node = view.node(name).filter(|_| selector.matches(labels))?;
        Some(Host {
            node: name.clone(),
            chassis: node.chassis.clone()?,
            works: node.ready && !node.silent,
            central: CENTRAL.iter().any(|label| labels.contains_key(label)),
        })
    };
    let current = address::node(view, link.vpc);
    if let Some(host) = current.and_then(candidate).filter(|host| host.works) {
        return Ok(host);
    }
    // Each VPC has its own order of the nodes, which spreads the links.
    let rank = |host: &Host| {
        (!host.works, current != Some(&host.node), host.central, digest(&(link.name(), &host.node)))
    };
    match view.node_names().iter().filter_map(candidate).min_by_key(rank) {
        Some(host) => Ok(host),
        None => problem("NotFound", "no node that runs Weir matches serviceLink.nodeSelector"),
    }
}
