//! The view of a NetworkPolicy.

use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;

use super::Protocol;
use crate::model::labels::Labels;
use crate::model::selector::PodSelector;

/// A NetworkPolicy with its annotations parsed.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicySpec {
    pub(crate) uid: Arc<str>,
    pub(crate) subject: PodSelector,
    /// `None` if the policy does not isolate this direction.
    pub(crate) ingress: Option<Box<[PolicyRule]>>,
    pub(crate) egress: Option<Box<[PolicyRule]>>,
    /// `None` leaves it to `--np-enforcement`.
    pub(crate) lax: Option<bool>,
    pub(crate) audit: bool,
    pub(crate) log_drops: bool,
    pub(crate) log_allows: bool,
    /// Log lines per second; 0 leaves it to `--control-plane-rate`.
    pub(crate) log_rate: u32,
    /// What could not be parsed, and what applies instead.
    pub(crate) problems: Vec<String>,
}

/// Traffic with any of the peers on any of the ports. An empty list matches everything.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PolicyRule {
    pub(crate) peers: Box<[Peer]>,
    pub(crate) ports: Box<[(Protocol, Ports)]>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Peer {
    Pods(PodSelector),
    Cidrs(Vec<IpNet>),
    /// An `ipBlock` with its sorted exceptions. One of them can leave over a hundred CIDRs, so they are subtracted
    /// only within the budget.
    Block(IpNet, Box<[IpNet]>),
    Nodes(Labels),
    Domains(Vec<DomainName>),
}

impl Peer {
    /// Whether it consists of CIDRs, and they contain the address.
    pub(crate) fn has_address(&self, ip: IpAddr) -> bool {
        match self {
            Self::Cidrs(nets) => nets.iter().any(|net| net.contains(&ip)),
            Self::Block(net, except) => net.contains(&ip) && !except.iter().any(|net| net.contains(&ip)),
            Self::Pods(_) | Self::Nodes(_) | Self::Domains(_) => false,
        }
    }
}

/// A domain name in a cluster-wide policy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DomainName {
    /// In lower case and with a final dot. It may start with `*.`.
    pub(crate) pattern: String,
    /// The DNSNameResolver with its addresses.
    pub(crate) resolver: String,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Ports {
    All,
    Range(u16, u16),
    Named(Arc<str>),
}

impl PolicySpec {
    /// All rules, those of ingress with the subject.
    pub(crate) fn rules(&self) -> impl Iterator<Item = (&PolicyRule, Option<&PodSelector>)> {
        let ingress = self.ingress.iter().flatten().map(|rule| (rule, Some(&self.subject)));
        ingress.chain(self.egress.iter().flatten().map(|rule| (rule, None)))
    }
}

impl PolicyRule {
    /// The selectors whose address sets the rule refers to. An ingress rule resolves port names on `subject`.
    pub(crate) fn address_selectors(&self, subject: Option<&PodSelector>) -> Vec<PodSelector> {
        let mut selectors: Vec<_> = self.pods().cloned().collect();
        for (protocol, ports) in &self.ports {
            let Ports::Named(name) = ports else { continue };
            let destinations = subject.map_or_else(|| self.destinations(), |subject| vec![subject.clone()]);
            selectors.extend(destinations.iter().map(|pods| pods.with_port(name, *protocol)));
        }
        selectors
    }

    /// The peers that are selectors.
    pub(crate) fn pods(&self) -> impl Iterator<Item = &PodSelector> {
        self.peers.iter().filter_map(|peer| match peer {
            Peer::Pods(pods) => Some(pods),
            Peer::Cidrs(_) | Peer::Block(..) | Peer::Nodes(_) | Peer::Domains(_) => None,
        })
    }

    /// The pods on which an egress rule resolves port names. A CIDR may contain any pod.
    pub(crate) fn destinations(&self) -> Vec<PodSelector> {
        if self.only_pods() { self.pods().cloned().collect() } else { vec![PodSelector::all()] }
    }

    /// The rule has peers, and all are selectors.
    pub(crate) fn only_pods(&self) -> bool {
        !self.peers.is_empty() && self.pods().count() == self.peers.len()
    }
}
