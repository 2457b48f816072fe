//! NetworkPolicies and cluster-wide policies.

pub(crate) mod admin_policy;
pub(crate) mod audit;
pub(crate) mod domain_names;
pub(crate) mod peer_sets;
pub(crate) mod policy;
pub(crate) mod policy_gaps;
