//! The settings that keep tenants apart: the controller's, and those of a namespace.

use std::sync::Arc;

use crds::keys;

use super::watched::{Meta, StringMap};

/// Event reason: a pod or Service uses a network that does not admit its namespace.
pub(crate) const NOT_ADMITTED: &str = "NamespaceNotAdmitted";
/// Event reason: something has no effect, or is missing, in a restricted namespace.
pub(crate) const RESTRICTED: &str = "RestrictedNamespace";
/// Event reason: an object needs too many flows.
pub(crate) const OVER_BUDGET: &str = "FlowBudgetExceeded";
/// Event reason: a change waits because its namespace has made too many.
pub(crate) const DELAYED: &str = "ChangeDelayed";

/// The label that sets a namespace's Pod Security level.
pub(crate) const POD_SECURITY: &str = "pod-security.kubernetes.io/enforce";

/// Whether a namespace's labels keep its pods off the host network.
pub(crate) fn has_pod_security(labels: &StringMap) -> bool {
    labels.get(POD_SECURITY).is_some_and(|level| matches!(&**level, "baseline" | "restricted"))
}

/// The controller's settings. A limit of 0 is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Isolation {
    /// `--admission-policies`: the cluster has the chart's ValidatingAdmissionPolicies.
    pub admission_policies: bool,
    /// `--flow-budget`.
    pub flow_budget: u64,
    /// `--namespace-flow-budget`.
    pub namespace_flow_budget: u64,
    /// `--tenant-flow-budget`.
    pub tenant_flow_budget: u64,
    /// `--namespace-change-rate`.
    pub namespace_change_rate: u64,
    /// `--pod-conntrack-limit`.
    pub conntrack_limit: u32,
    /// `--control-plane-rate`. It is 0 by default, because the meters need `Copp` rows, which the caller writes.
    pub control_plane_rate: u32,
}

impl Default for Isolation {
    fn default() -> Self {
        Self {
            admission_policies: true,
            flow_budget: 60_000,
            namespace_flow_budget: 80_000,
            tenant_flow_budget: 8000,
            namespace_change_rate: 2000,
            conntrack_limit: 0,
            control_plane_rate: 0,
        }
    }
}

/// What a namespace's labels and annotations say about its pods.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Profile {
    /// Its labels, if it is restricted.
    pub(crate) restricted: Option<StringMap>,
    /// The key of a label or annotation that was meant to restrict it, and does not.
    pub(crate) misspelt: Option<Arc<str>>,
    pub(crate) conntrack_limit: Option<Arc<str>>,
    /// Its NetworkPolicies are in audit mode; an error if the annotation is invalid.
    pub(crate) audit: Option<Result<bool, ()>>,
}

impl Profile {
    pub(crate) fn of(meta: &Meta) -> Self {
        let level = meta.labels.get(keys::ISOLATION_LABEL).map(|level| &**level);
        let mut entries = meta.labels.iter().chain(meta.annotations.iter());
        let misspelt =
            entries.find(|(key, value)| level.is_none() && keys::resembles_restriction(key, value));

        Self {
            misspelt: misspelt.map(|(key, _)| key.clone()),
            restricted: keys::is_restricted(level).then(|| meta.labels.clone()),
            conntrack_limit: meta.annotations.get(keys::CONNTRACK_LIMIT).cloned(),
            audit: super::port_options::flag(&meta.annotations, keys::AUDIT).map(|flag| flag.map_err(drop)),
        }
    }
}
