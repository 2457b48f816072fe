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

/// The controller's settings. A limit of 0 is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Isolation {
    /// `--vpc-namespaces`; `None` uses the mode recorded on the default Vpc.
    pub vpc_namespaces: Option<VpcMode>,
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
            vpc_namespaces: None,
            flow_budget: 60_000,
            namespace_flow_budget: 80_000,
            tenant_flow_budget: 0,
            namespace_change_rate: 2000,
            conntrack_limit: 0,
            control_plane_rate: 0,
        }
    }
}

/// What happens to a namespace that uses a Vpc whose `namespaces` does not list it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum VpcMode {
    /// It is refused.
    Enforce,
    /// It gets a warning.
    Warn,
}

impl VpcMode {
    /// A name in any letter case.
    pub fn parse(text: &str) -> Option<Self> {
        [Self::Enforce, Self::Warn].into_iter().find(|mode| mode.name().eq_ignore_ascii_case(text.trim()))
    }

    pub(crate) fn name(self) -> &'static str {
        if self == Self::Warn { "warn" } else { "enforce" }
    }
}

/// What a namespace's labels and annotations say about its pods.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Profile {
    /// Its labels, if it is restricted.
    pub(crate) restricted: Option<StringMap>,
    pub(crate) conntrack_limit: Option<Arc<str>>,
    /// Its NetworkPolicies are in audit mode; an error if the annotation is invalid.
    pub(crate) audit: Option<Result<bool, ()>>,
}

impl Profile {
    pub(crate) fn of(meta: &Meta) -> Self {
        let level = meta.labels.get(keys::ISOLATION_LABEL).map(|level| &**level);
        Self {
            restricted: keys::is_restricted(level).then(|| meta.labels.clone()),
            conntrack_limit: meta.annotations.get(keys::CONNTRACK_LIMIT).cloned(),
            audit: super::port_options::flag(&meta.annotations, keys::AUDIT).map(|flag| flag.map_err(drop)),
        }
    }
}
