//! The common view of AdminNetworkPolicy, BaselineAdminNetworkPolicy and ClusterNetworkPolicy.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{DomainName, Meta, Payload, Peer, PolicyRule};
use crate::model::compiled::Kind;
use crate::model::selector::PodSelector;

/// How many ranks the rules of one direction can have.
pub(crate) const RANKS: u16 = 32;

/// A policy of any of the three kinds.
#[derive(Clone, Debug, PartialEq)]
pub struct AdminPolicy {
    /// Metadata.
    pub meta: Meta,
    pub(crate) spec: AdminSpec,
    pub(crate) conditions: Vec<crds::Condition>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AdminSpec {
    /// It applies after NetworkPolicies, not before them.
    pub(crate) baseline: bool,
    /// The lowest comes first.
    pub(crate) priority: u16,
    pub(crate) subject: PodSelector,
    pub(crate) ingress: Vec<AdminRule>,
    pub(crate) egress: Vec<AdminRule>,
    pub(crate) audit: bool,
    pub(crate) logged: Vec<Action>,
    /// Log lines per second; 0 leaves it to `--control-plane-rate`.
    pub(crate) log_rate: u32,
    /// What cannot be enforced as written, and what applies instead.
    pub(crate) problems: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AdminRule {
    /// Its place in the spec.
    pub(crate) index: usize,
    /// Its precedence, below [`RANKS`]. The lowest comes first.
    pub(crate) rank: u16,
    pub(crate) action: Action,
    pub(crate) traffic: PolicyRule,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Allow,
    Deny,
    Pass,
}

impl Kind {
    /// The key of a cluster-wide policy's kind in external_ids and in generated names.
    pub(crate) fn short_name(self) -> &'static str {
        match self {
            Self::AdminNetworkPolicy => "anp",
            Self::BaselineAdminNetworkPolicy => "banp",
            _ => "cnp",
        }
    }
}

impl AdminSpec {
    pub(crate) fn domain_names(&self) -> BTreeSet<&DomainName> {
        let peers = self.egress.iter().flat_map(|rule| &rule.traffic.peers);
        peers.flat_map(|peer| if let Peer::Domains(names) = peer { &names[..] } else { &[] }).collect()
    }

    /// The selectors whose address sets the rules refer to.
    pub(crate) fn address_selectors(&self) -> Vec<PodSelector> {
        let ingress = self.ingress.iter().map(|rule| rule.traffic.address_selectors(Some(&self.subject)));
        let egress = self.egress.iter().map(|rule| rule.traffic.address_selectors(None));
        ingress.chain(egress).flatten().collect()
    }
}

impl Payload for AdminPolicy {
    fn meta(&self) -> &Meta {
        &self.meta
    }

    fn same_input(&self, other: &Self) -> bool {
        self.spec == other.spec
    }

    fn content(&self) -> [Option<Value>; 2] {
        [None, Some(json!({ "conditions": self.conditions }))]
    }
}
