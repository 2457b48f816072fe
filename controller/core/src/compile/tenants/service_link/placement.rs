//! Chooses the node that carries a link. A move ends the link's connections, so it stays while its node works.

use std::sync::Arc;

use crds::ServiceLink;

use super::{Link, address};
use crate::compile::build::report::{Outcome, Problem, problem};
use crate::compile::lookup::cluster;
use crate::compile::view::View;
use crate::model::labels::Labels;
use crate::model::strings::digest;
use crate::model::watched::Node;

pub(super) struct Host {
    pub(super) node: Arc<str>,
    pub(super) chassis: Arc<str>,
    works: bool,
    central: bool,
    selected: bool,
}

impl Host {
    /// Why the link is on a node that its selector does not match.
    pub(super) fn problem(&self) -> Option<Problem> {
        if self.selected {
            return None;
        }
        let message =
            format!("no working node matches serviceLink.nodeSelector, so the link stays on {}", self.node);
        problem::<()>("NotFound", message).err()
    }
}

/// Checks the selector of a class.
pub(super) fn check(view: &dyn View, settings: &ServiceLink) -> Outcome {
    let Some(selector) = settings.node_selector.as_ref().map(Labels::from) else { return Ok(()) };
    if view.stores().list::<Node>().any(|node| selector.matches(&node.meta.labels)) {
        return Ok(());
    }
    problem("NotFound", "no node matches serviceLink.nodeSelector")
}

pub(super) fn choose(link: &Link<'_>) -> Outcome<Host> {
    let view = link.view;
    let selector = link.settings.node_selector.as_ref().map(Labels::from).unwrap_or_default();
    let current = address::node(view, link.vpc);
    let candidate = |name: &Arc<str>| {
        let stored = view.stores().named::<Node>(name)?;
        let labels = &stored.meta.labels;
        let selected = selector.matches(labels);
        let node = view.node(name).filter(|_| selected || current == Some(name))?;
        Some(Host {
            node: name.clone(),
            chassis: node.chassis.clone()?,
            works: cluster::can_carry_traffic(view, stored) && !node.silent,
            central: cluster::runs_controllers(labels),
            selected,
        })
    };

    if let Some(host) = current.and_then(candidate).filter(|host| host.works && host.selected) {
        return Ok(host);
    }
    // Each VPC has its own order of the nodes, which spreads the links.
    let rank = |host: &Host| {
        (
            !host.works,
            !host.selected,
            current != Some(&host.node),
            host.central,
            digest(&(link.name(), &host.node)),
        )
    };
    match view.node_names().iter().filter_map(candidate).min_by_key(rank) {
        Some(host) => Ok(host),
        None => problem("NotFound", "no node that runs Weir matches serviceLink.nodeSelector"),
    }
}
