//! The order of a migration and of its rollback.

use serde::{Deserialize, Serialize};

use super::order::Order;

/// The steps of a migration, in order. Each can be repeated after an interruption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    PrepareNodes,
    CloseDatabases,
    RemoveRelease,
    RemoveLeftovers,
    StopController,
    StopDatabases,
    ApplyDefinitions,
    StartDatabases,
    StartController,
    SwitchNodes,
    ReplaceDatabases,
    RequireTls,
    CleanUp,
}

/// The steps of a migration, with their titles.
pub(super) fn steps(order: &Order) -> Vec<(Step, &'static str)> {
    let nodes_first = matches!(order, Order::NodesFirst { .. });
    let start_central = "Starting Weir's ovn-central";

    let mut steps = vec![
        (Step::PrepareNodes, "Pulling Weir's image on every node"),
        (Step::CloseDatabases, "Closing the databases to outside hosts"),
        (Step::RemoveRelease, "Removing Helm's records of the old release"),
        (Step::RemoveLeftovers, "Removing the webhook, pinger, monitor and ovn-ic-controller"),
        (Step::StopController, "Stopping Kube-OVN's controller"),
        (Step::StopDatabases, "Stopping ovn-central and copying its files"),
        (Step::ApplyDefinitions, "Replacing CRDs, RBAC and Services"),
        (Step::StartDatabases, if nodes_first { "Restarting Kube-OVN's ovn-central" } else { start_central }),
        (Step::StartController, "Starting Weir's controller"),
        (Step::SwitchNodes, "Switching the nodes"),
    ];
    if nodes_first {
        steps.push((Step::ReplaceDatabases, start_central));
    }
    steps.push((Step::RequireTls, "Waiting for the databases to require TLS"));
    steps.push((Step::CleanUp, "Cleaning up"));
    steps
}

/// The steps of a rollback, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Undo {
    CheckCopies,
    StopController,
    RestoreDatabases,
    RestoreDefinitions,
    StartDatabases,
    StartController,
    SwitchNodes,
    RestoreLeftovers,
    RestoreRelease,
    OpenDatabases,
    CleanUp,
}

/// Each is needed once the migration has begun the step beside it.
const UNDO: [(Undo, Step, &str); 11] = [
    (Undo::CheckCopies, Step::StartDatabases, "Checking the copies of the database files"),
    (Undo::StopController, Step::StartController, "Stopping Weir's controller and removing its finalizers"),
    (Undo::RestoreDatabases, Step::StartDatabases, "Stopping ovn-central and restoring its files"),
    (Undo::RestoreDefinitions, Step::ApplyDefinitions, "Restoring CRDs, RBAC and Services"),
    (Undo::StartDatabases, Step::StopDatabases, "Starting Kube-OVN's ovn-central"),
    (Undo::StartController, Step::StopController, "Starting Kube-OVN's controller"),
    (Undo::SwitchNodes, Step::SwitchNodes, "Switching the nodes back"),
    (Undo::RestoreLeftovers, Step::RemoveLeftovers, "Restoring the webhook, pinger and monitor"),
    (Undo::RestoreRelease, Step::RemoveRelease, "Restoring Helm's records of the old release"),
    (Undo::OpenDatabases, Step::CloseDatabases, "Opening the databases as before"),
    (Undo::CleanUp, Step::PrepareNodes, "Cleaning up"),
];

/// The rollback of a migration that has begun `reached`.
pub(super) fn undo(reached: Step) -> Vec<(Undo, &'static str)> {
    UNDO.into_iter().filter(|(_, after, _)| *after <= reached).map(|(undo, _, title)| (undo, title)).collect()
}
