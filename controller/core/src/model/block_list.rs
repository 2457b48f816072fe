//! A rule whose `ipBlock` has many exceptions.
//!
//! Subtracting a scattered address leaves about 20 CIDRs in IPv4. It is far cheaper to drop the exceptions as an address
//! set and then allow the whole CIDR, below all other rules. Two such rules would drop what the other allows, so a
//! namespace has only one for each direction.
//!
//! The exceptions form address sets of up to 1,024, named `weir_blocked_*`, which are dropped at priority 1998. The
//! rule's CIDR is allowed at 1997, and all policies of the namespace isolate at 1996.

use ipnet::IpNet;

use super::compiled::BLOCKED_SET;
use super::strings::digest;
use super::watched::{Peer, PolicyRule};

/// Fewer exceptions are subtracted.
const LEAST: usize = 64;
/// The most exceptions in one address set, because ovn-controller compares every pair of them.
pub(crate) const SET_SIZE: usize = 1024;

/// The longest block of each family in a rule.
pub(crate) struct BlockList<'a> {
    rule: &'a PolicyRule,
    /// Each block's place among the rule's peers, its CIDR and its exceptions.
    blocks: Vec<(usize, IpNet, &'a [IpNet])>,
}

impl<'a> BlockList<'a> {
    pub(crate) fn of(rule: &'a PolicyRule) -> Option<Self> {
        let long = rule.peers.iter().enumerate().filter_map(|(place, peer)| match peer {
            Peer::Block(cidr, except) if except.len() >= LEAST => Some((place, *cidr, &**except)),
            _ => None,
        });
        let longest = |ipv4| {
            long.clone()
                .filter(|(_, cidr, _)| cidr.addr().is_ipv4() == ipv4)
                .max_by_key(|(.., except)| except.len())
        };
        let blocks: Vec<_> = [true, false].into_iter().filter_map(longest).collect();
        (!blocks.is_empty()).then_some(Self { rule, blocks })
    }

    pub(crate) fn exceptions(&self) -> impl Iterator<Item = &IpNet> {
        self.blocks.iter().flat_map(|(.., except)| *except)
    }

    /// The rule with only these blocks, and without their exceptions.
    pub(crate) fn whole(&self) -> PolicyRule {
        let cidrs = self.blocks.iter().map(|(_, cidr, _)| *cidr).collect();
        PolicyRule { peers: [Peer::Cidrs(cidrs)].into(), ports: self.rule.ports.clone() }
    }

    /// The rule with only its other peers, if it has any.
    pub(crate) fn rest(&self) -> Option<PolicyRule> {
        let peers = self.rule.peers.iter().enumerate();
        let others = peers.filter(|(place, _)| self.blocks.iter().all(|(own, ..)| own != place));
        let peers: Box<[Peer]> = others.map(|(_, peer)| peer.clone()).collect();
        (!peers.is_empty()).then(|| PolicyRule { peers, ports: self.rule.ports.clone() })
    }

    /// The common name of the address sets of the first exceptions. It has the number of sets, so that a list that is
    /// over its budget but in force cannot grow by another.
    pub(crate) fn sets(&self, namespace: &str, policy: &str, ingress: bool) -> String {
        let size = self.exceptions().count().div_ceil(SET_SIZE);
        format!("{BLOCKED_SET}{}_{size}", digest(&(namespace, policy, ingress)))
    }
}
