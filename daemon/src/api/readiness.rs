//! Whether the daemon can serve an ADD, and what is missing if not.

use std::sync::Arc;

use tokio::sync::watch;

use crate::kube::{Cluster, Unknown};
use crate::node::init::{NodeStatus, StepError};
use crate::node::ovn::daemons::Daemons;
use crate::ovs::{BR_INT, Ovs};

/// Checks everything that an ADD needs. Cheap to clone.
#[derive(Clone)]
pub struct Readiness {
    /// Watches.
    pub cluster: Arc<Cluster>,
    /// OVS.
    pub ovs: Ovs,
    /// The node's initialisation status.
    pub node: watch::Receiver<NodeStatus>,
    /// Liveness of ovs-vswitchd and ovn-controller.
    pub daemons: watch::Receiver<Daemons>,
    /// The host's routes and firewall were applied once.
    pub host_applied: watch::Receiver<bool>,
}

impl Readiness {
    /// What is missing; empty when ready. An unreachable join gateway only affects the node's condition.
    pub fn missing(&self) -> Vec<StepError> {
        let mut missing = Vec::new();
        if !self.ovs.view().is_connected() {
            missing.push(StepError::new(
                "ovs",
                "no connection to the local OVS database: ovsdb-server is down or still starting",
                "is the ovs-ovn pod running on this node?",
            ));
        } else if self.ovs.view().bridge(BR_INT).is_none() {
            missing.push(StepError::new(
                "br-int",
                "OVS has no bridge br-int",
                "ovn-controller creates it; check that the ovs-ovn pod is running on this node",
            ));
        }
        missing.extend(self.daemons.borrow().missing());
        missing.extend(unloaded(&self.cluster.unknown()));
        let node = self.node.borrow();
        if node.missing.is_empty() && !node.ready {
            missing.push(StepError::new("node", "initialisation has not run yet", ""));
        }
        missing.extend(node.missing.values().filter(|step| step.step != "ovs").cloned());
        if !*self.host_applied.borrow() {
            missing.push(StepError::new(
                "host",
                "routes and firewall are not applied yet",
                "check the kube-ovn-cni log",
            ));
        }
        missing
    }

    /// Waits until the daemon is ready. Returns `false` if a task that it depends on has ended.
    pub async fn ready(&self) -> bool {
        let mut objects = self.cluster.objects();
        let (mut views, mut node, mut host) =
            (self.ovs.subscribe(), self.node.clone(), self.host_applied.clone());
        let mut daemons = self.daemons.clone();
        loop {
            objects.mark_unchanged();
            if self.missing().is_empty() {
                return true;
            }
            let goes_on = tokio::select! {
                goes_on = objects.changed() => goes_on,
                changed = views.changed() => changed.is_ok(),
                changed = node.changed() => changed.is_ok(),
                changed = host.changed() => changed.is_ok(),
                changed = daemons.changed() => changed.is_ok(),
            };
            if !goes_on {
                return false;
            }
        }
    }
}

/// The kinds that are not listed yet, with a remedy for refused ones.
fn unloaded(unknown: &[Unknown]) -> Option<StepError> {
    let named = |kind: &Unknown| match kind.refused {
        Some(code) => format!("{} (the API server refuses it: {code})", kind.kind),
        None => kind.kind.to_owned(),
    };
    let names: Vec<String> = unknown.iter().map(named).collect();
    let refused: Vec<&str> =
        unknown.iter().filter(|kind| kind.refused.is_some()).map(|kind| kind.kind).collect();
    let remedy = match refused.is_empty() {
        true => "check the API server and the daemon's permissions".to_owned(),
        false => permit(&refused),
    };
    (!names.is_empty())
        .then(|| StepError::new("watches", format!("not loaded yet: {}", names.join(", ")), remedy))
}

/// The remedy for forbidden kinds.
pub(crate) fn permit(kinds: &[&str]) -> String {
    let resources = kinds.iter().map(|kind| if *kind == "own-node" { "nodes" } else { kind });
    let resources = resources.collect::<Vec<_>>().join(", ");
    format!("allow the daemon's ClusterRole (system:kube-ovn-cni) to get, list and watch {resources}")
}
